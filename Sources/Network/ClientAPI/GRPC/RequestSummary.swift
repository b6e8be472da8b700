internal import FoundationEssentials
internal import MartletEtcdProto
internal import SwiftProtobuf

/// The description of a call in the `request stats` log line. As in etcd, it has keys, ranges and counts, but never a
/// value.
package struct RequestSummary: Equatable {
    /// The maximum number of characters in ``content``.
    private static let contentLimit: Int = 4096

    /// The `request count` field of the log line, or −1 for a method that has no such count.
    package private(set) var requestCount: Int64 = -1
    package private(set) var responseCount: Int64 = -1
    package private(set) var content: String = ""

    /// - Parameter response: the encoded response. It is empty after an error, and if the response was sent in parts.
    package init(_ method: Method, request: [UInt8], response: ArraySlice<UInt8>) {
        func field(_ number: Int) -> Int64 { (try? WireMessage(Array(response)).signed(number)) ?? 0 }
        switch method {
        case .range:
            guard let range = try? Etcdserverpb_RangeRequest(serializedBytes: request) else { return }
            requestCount = 0
            responseCount = field(4)
            content = Self.text(range)
        case .put:
            guard let put = try? Etcdserverpb_PutRequest(serializedBytes: request) else { return }
            requestCount = 1
            responseCount = 0
            content = Self.text(put)
        case .deleteRange:
            guard let delete = try? Etcdserverpb_DeleteRangeRequest(serializedBytes: request) else { return }
            requestCount = 0
            responseCount = field(2)
            content = Self.text(delete)
        case .txn:
            guard let txn = try? Etcdserverpb_TxnRequest(serializedBytes: request) else { return }
            requestCount = Int64(field(2) != 0 ? txn.success.count : txn.failure.count)
            responseCount = 0
            content = Self.text(txn)
        default: return
        }
        if content.count > Self.contentLimit { content = content.prefix(Self.contentLimit) + "…" }
    }

    private static func line(_ message: some Message) -> String {
        var options: TextFormatEncodingOptions = TextFormatEncodingOptions()
        options.printUnknownFields = false
        // The text format puts each field on its own line and escapes newlines in keys, so splitting at newlines is
        // safe.
        return message.textFormatString(options: options).split(separator: "\n").map { field in
            field.replacing(": ", with: ":", maxReplacements: 1)
        }.joined(separator: " ")
    }

    private static func text(_ range: Etcdserverpb_RangeRequest) -> String { line(range) }
    private static func text(_ delete: Etcdserverpb_DeleteRangeRequest) -> String { line(delete) }

    private static func text(_ put: Etcdserverpb_PutRequest) -> String {
        var bare: Etcdserverpb_PutRequest = put
        bare.value = Data()
        return "\(line(bare)) value_size:\(put.value.count)"
    }

    private static func text(_ compare: Etcdserverpb_Compare) -> String {
        guard case .value(let value) = compare.targetUnion else { return line(compare) }
        var bare: Etcdserverpb_Compare = compare
        bare.targetUnion = nil
        return "\(line(bare)) value_size:\(value.count)"
    }

    private static func text(_ operation: Etcdserverpb_RequestOp) -> String {
        switch operation.request {
        case .requestRange(let range): "request_range:<\(text(range))>"
        case .requestPut(let put): "request_put:<\(text(put))>"
        case .requestDeleteRange(let delete): "request_delete_range:<\(text(delete))>"
        case .requestTxn(let txn): "request_txn:<\(text(txn))>"
        case nil: ""
        }
    }

    private static func text(_ txn: Etcdserverpb_TxnRequest) -> String {
        let lists: [[String]] = [txn.compare.map(text), txn.success.map(text), txn.failure.map(text)]
        return zip(["compare", "success", "failure"], lists).map { "\($0):<\($1.joined(separator: " "))>" }
            .joined(separator: " ")
    }
}
