internal import Base
internal import FoundationEssentials
internal import MartletEtcdProto

// These methods write responses with keys in the output formats `simple` and `fields`.
extension Output {
    mutating func simple(_ entry: Mvccpb_KeyValue, withKey: Bool = true) {
        for data in (withKey ? [entry.key] : []) + [entry.value] {
            print(isHex ? "\(data.map { "\\x" + Hexadecimal.padded($0) }.joined())" : "\(data)")
        }
    }

    mutating func fields(_ entry: Mvccpb_KeyValue, prefix: String = "") {
        field(prefix + "Key", "\(quoted: entry.key)")
        field(prefix + "CreateRevision", "\(entry.createRevision)")
        field(prefix + "ModRevision", "\(entry.modRevision)")
        field(prefix + "Version", "\(entry.version)")
        field(prefix + "Value", "\(quoted: entry.value)")
        field(prefix + "Lease", lease: entry.lease)
    }

    mutating func simple(_ response: Etcdserverpb_ResponseOp.OneOf_Response?) {
        switch response {
        case .responseRange(let range): for entry in range.kvs { simple(entry) }
        case .responsePut(let put):
            print("OK")
            if put.hasPrevKv { simple(put.prevKv) }
        case .responseDeleteRange(let delete):
            print("\(delete.deleted)")
            for entry in delete.prevKvs { simple(entry) }
        case .responseTxn(let txn):
            print(txn.succeeded ? "SUCCESS" : "FAILURE")
            for step in txn.responses {
                print("")
                simple(step.response)
            }
        case nil: break
        }
    }

    mutating func fields(_ response: Etcdserverpb_ResponseOp.OneOf_Response?) {
        switch response {
        case .responseRange(let range):
            fields(range.header)
            for entry in range.kvs { fields(entry) }
            field("More", "\(range.more)")
            field("Count", "\(range.count)")
        case .responsePut(let put):
            fields(put.header)
            if put.hasPrevKv { fields(put.prevKv, prefix: "Prev") }
        case .responseDeleteRange(let delete):
            fields(delete.header)
            field("Deleted", "\(delete.deleted)")
            for entry in delete.prevKvs { fields(entry, prefix: "Prev") }
        case .responseTxn(let txn):
            fields(txn.header)
            field("Succeeded", "\(txn.succeeded)")
            for step in txn.responses { fields(step.response) }
        case nil: break
        }
    }
}

extension Printer {
    func show(_ range: Etcdserverpb_RangeResponse, withKeys: Bool = true) throws {
        try show(range, fields: { $0.fields(.responseRange(range)) }) { output in
            for entry in range.kvs { output.simple(entry, withKey: withKeys) }
        }
    }

    func show(_ response: Etcdserverpb_WatchResponse) throws {
        var kept: Etcdserverpb_WatchResponse = response
        kept.watchID = 0
        kept.cancelReason = ""
        try show(
            kept,
            json: GoJSON.object([
                "Header": GoJSON.value(of: response.header),
                "Events": GoJSON.list(response.events.map { try GoJSON.value(of: $0) }),
                "CompactRevision": GoJSON.number(response.compactRevision), "Canceled": .bool(response.canceled),
                "Created": .bool(response.created), "CancelReason": .string(response.cancelReason),
            ]),
            fields: { output in
                output.fields(response.header)
                for event in response.events {
                    output.field("Type", "\(event.typeName)")
                    if event.hasPrevKv { output.fields(event.prevKv, prefix: "Prev") }
                    output.fields(event.kv)
                }
            }
        ) { output in
            for event in response.events {
                output.print("\(event.typeName)")
                if event.hasPrevKv { output.simple(event.prevKv) }
                output.simple(event.kv)
            }
        }
    }
}

extension Mvccpb_Event {
    var typeName: String { type == .delete ? "DELETE" : "PUT" }
}
