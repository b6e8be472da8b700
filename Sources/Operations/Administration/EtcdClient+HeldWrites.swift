internal import FoundationEssentials
internal import MartletClient
internal import MartletEtcdProto
internal import SwiftProtobuf

extension EtcdClient {
    /// The deadline of a write that a working cluster holds back.
    private static let longestHold: Duration = .seconds(24 * 3600)
    /// The time between two checks that the cluster works, while a write waits.
    private static let holdCheckInterval: Duration = .seconds(2)

    /// Commits a transaction that may wait much longer than the client's timeout, as it does for a tenant's write rate.
    /// Meanwhile linearizable reads, which have that timeout, tell such a wait from a cluster that is down.
    /// - Parameters:
    ///   - key: a key that the user may read.
    ///   - isWaiting: called after each read that succeeds while the transaction waits.
    func commitPatiently(
        _ request: Etcdserverpb_TxnRequest, checking key: Data, isWaiting: @escaping @Sendable () -> Void = {}
    ) async throws -> Etcdserverpb_TxnResponse {
        try await withThrowingTaskGroup(of: Etcdserverpb_TxnResponse.self) { group in
            group.addTask { try await withTimeout(Self.longestHold).call("KV/Txn", request, as: .change) }
            group.addTask {
                while true {
                    try await Task.sleep(for: Self.holdCheckInterval)
                    _ = try await range((key, Data())) { $0.countOnly = true }
                    isWaiting()
                }
            }
            defer { group.cancelAll() }
            guard let response = try await group.next() else { throw CancellationError() }
            return response
        }
    }
}
