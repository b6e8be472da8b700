internal import Foundation
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Converts an operation to an etcd request, and the response to a `Completion`.
extension KeyOperation {
    private var name: Data { Data(keyName.utf8) }

    /// The name of the operation's key in the store.
    package var keyName: String { "fault/\(key)" }

    /// Returns the operation's request as a serialised protobuf message.
    package func message() throws -> [UInt8] {
        switch action {
        case .get: try Etcdserverpb_RangeRequest.with { $0.key = name }.serializedBytes()
        case .put(let value): try Self.put(name, value).serializedBytes()
        case .delete:
            try Etcdserverpb_DeleteRangeRequest.with {
                $0.key = name
                $0.prevKv = true
            }.serializedBytes()
        case .compareAndSwap(let expected, let new):
            try Etcdserverpb_TxnRequest.with { request in
                request.compare = [
                    .with {
                        $0.key = name
                        if let expected {
                            $0.target = .value
                            $0.value = Data(String(expected).utf8)
                        } else {
                            $0.target = .version
                            $0.version = 0
                        }
                    }
                ]
                request.success = [.with { $0.requestPut = Self.put(name, new) }]
                request.failure = [.with { $0.requestRange.key = name }]
            }.serializedBytes()
        }
    }

    private static func put(_ name: Data, _ value: UInt64) -> Etcdserverpb_PutRequest {
        .with {
            $0.key = name
            $0.value = Data(String(value).utf8)
        }
    }

    /// Decodes the server's response to this operation.
    /// - Parameter time: when the response arrived, on the same clock as `KeyOperation.call`.
    package func completion(at time: Int64, _ bytes: [UInt8]) throws -> Completion {
        func seen(_ kv: Mvccpb_KeyValue?) -> SeenValue? {
            // The test's clients write only numbers. Map any other value to `.max`, so that the linearizability check
            // fails.
            kv.map { SeenValue(UInt64(String(decoding: $0.value, as: UTF8.self)) ?? .max, modRevision: $0.modRevision) }
        }
        switch action {
        case .get:
            let response = try Etcdserverpb_RangeResponse(serializedBytes: bytes)
            return Completion(time: time, answer: .read(seen(response.kvs.first)), revision: response.header.revision)
        case .put:
            let response = try Etcdserverpb_PutResponse(serializedBytes: bytes)
            return Completion(time: time, answer: .put, revision: response.header.revision)
        case .delete:
            let response = try Etcdserverpb_DeleteRangeResponse(serializedBytes: bytes)
            return Completion(
                time: time, answer: .deleted(seen(response.prevKvs.first)), revision: response.header.revision)
        case .compareAndSwap:
            let response = try Etcdserverpb_TxnResponse(serializedBytes: bytes)
            let found = seen(response.responses.first?.responseRange.kvs.first)
            return Completion(
                time: time, answer: response.succeeded ? .swapped : .refused(found),
                revision: response.header.revision)
        }
    }

    /// The value of the key after the operation, as far as the client knows it.
    package var valueAfter: UInt64? {
        switch completion?.answer {
        case .read(let seen), .refused(let seen): seen?.value
        case .put, .swapped: writtenValue
        case .deleted, nil: nil
        }
    }
}
