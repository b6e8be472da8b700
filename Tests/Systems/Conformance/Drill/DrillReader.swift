import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import SwiftProtobuf
import Synchronization

/// The slow reader of a row. It takes responses of 3 MB at a megabyte a second. Each is one value read many times, so
/// that the store stays small.
final class DrillReader: Sendable {
    private static let key: Data = Data("slow-reader".utf8)
    private static let value: Data = Data(repeating: 118, count: 30_000)
    private static let copies: Int = 100
    /// Parts of the errors with which a server cuts a response off. A fault of the member gives others.
    private static let cuts: [String] = ["compacted", "no room"]

    private let state: Mutex<(whole: Int, violations: [String])> = Mutex((0, []))

    /// The first reading is quick, so that a row need not wait for it.
    var hasRead: Bool { state.withLock { $0.whole > 0 } }

    func judge() throws {
        if let violation = state.withLock({ $0.violations.first }) {
            throw Drill.Failed(description: "the slow reader: \(violation)")
        }
    }

    /// - Returns: the text of the call's status.
    func read(at client: UnaryClient) async -> String {
        let get = Etcdserverpb_RequestOp.with { ($0.requestRange.key, $0.requestRange.serializable) = (Self.key, true) }
        let txn = Etcdserverpb_TxnRequest.with { $0.success = Array(repeating: get, count: Self.copies) }
        if !hasRead {
            let put = Etcdserverpb_PutRequest.with { ($0.key, $0.value) = (Self.key, Self.value) }
            _ = try? await client.call("/etcdserverpb.KV/Put", put.serializedBytes(), timeout: .seconds(8))
        }
        var pace: Task<Void, any Error>?
        defer { pace?.cancel() }
        let status = await client.follow("/etcdserverpb.KV/Txn") { stream in
            stream.setPaused(hasRead)
            if let bytes: [UInt8] = try? txn.serializedBytes() { stream.send(bytes) }
            stream.halfClose()
            pace = Task {
                while true {
                    try await Task.sleep(for: .seconds(1))
                    stream.setPaused(false)
                    stream.setPaused(true)
                }
            }
        } receive: { [self] bytes in
            let lists =
                (try? Etcdserverpb_TxnResponse(serializedBytes: bytes))?.responses.map(\.responseRange.kvs) ?? []
            state.withLock { state in
                // A restored or a new member may lack the key.
                if lists.count != Self.copies || lists.contains(where: { $0 != lists[0] }) {
                    state.violations.append("a wrong response of \(bytes.count) bytes")
                } else if lists[0].first?.value == Self.value {
                    state.whole += 1
                }
            }
        }
        if Self.cuts.contains(where: status.contains) { state.withLock { $0.violations.append(status) } }
        return status
    }
}
