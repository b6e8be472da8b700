internal import Base
internal import FoundationEssentials
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import SwiftProtobuf

/// A connection to a member, with test calls that show whether the member would serve clients. It is used on the
/// connection's event loop.
final class MemberProbe {
    /// The encoded response of the gRPC health service with the status `NOT_SERVING`.
    private static let notServing: [UInt8] = [0x08, 0x02]
    private static let range: [UInt8] = Etcdserverpb_RangeRequest.with {
        $0.key = Data("health".utf8)
        $0.countOnly = true
    }.bytes
    /// A header with an invalid value, sent to find out whether a member runs Martlet or etcd. etcd ignores the header,
    /// while Martlet refuses the call with an error that names the header.
    private static let marker: (name: String, value: String) = ("martlet-max-staleness-ms", "probe")
    private static let missingUser: [EtcdError?] = [.userEmpty, .permissionDenied]

    let url: ServerURL
    let connection: GRPCClientConnection
    private var isMartlet: Bool = false

    init(_ url: ServerURL, _ connection: GRPCClientConnection) {
        self.url = url
        self.connection = connection
    }

    func close() { _ = connection.close() }

    /// Calls the gRPC health service, which needs no quorum and therefore does not prove that the member has one.
    /// - Parameter finish: receives a failure if the member does not answer, false if it refuses all clients, and true
    ///   otherwise.
    func checkHealth(within time: TimeAmount, _ finish: @escaping (Result<Bool, GRPCStatus>) -> Void) {
        call("/grpc.health.v1.Health/Check", [], [], until: .now() + time) { result in
            switch result {
            case .success(let response): finish(.success(response != Self.notServing))
            case .failure(let status):
                finish(status.isTransient && !status.isRefusalOfLearner ? .failure(status) : .success(true))
            }
        }
    }

    /// Makes a linearizable read, which shows that the member reaches a quorum, has applied the committed entries, and
    /// accepts clients.
    ///
    /// The proxy has no user of its own. An etcd member is probed with `Range`. It checks the user only after a quorum
    /// has confirmed the read, so an authentication error counts as success. A Martlet member would refuse that `Range`
    /// at once and audit the refusal, so it is probed with `AuthStatus`, which needs no user. `AuthStatus` is a
    /// linearizable read in Martlet, whereas etcd would write it to the raft log.
    /// - Parameter finish: receives the failure, or nil if the member serves.
    func read(within time: TimeAmount, _ finish: @escaping (GRPCStatus?) -> Void) {
        let end: NIODeadline = .now() + time
        let leader: (name: String, value: String) = ("hasleader", "true")
        guard !isMartlet else {
            return call("/etcdserverpb.Auth/AuthStatus", [], [leader], until: end) { finish($0.failure) }
        }
        call("/etcdserverpb.KV/Range", Self.range, [leader, Self.marker], until: end) { [self] result in
            guard let status = result.failure, !Self.missingUser.contains(status.answer) else { return finish(nil) }
            guard status.code == GRPCStatus.invalidArgument, status.message.contains(Self.marker.name) else {
                return finish(status)
            }
            isMartlet = true
            read(within: end - .now(), finish)
        }
    }

    /// Tests whether the member accepts writes, with a transaction that changes no key.
    /// - Parameter finish: receives the failure, or nil if the member would have accepted the write.
    func attempt(_ change: TrialWrite, within time: TimeAmount, _ finish: @escaping (GRPCStatus?) -> Void) {
        call("/etcdserverpb.KV/Txn", change.request, change.caller.headers, until: .now() + time) { finish($0.failure) }
    }

    private func call(
        _ path: String, _ message: [UInt8], _ headers: [(name: String, value: String)], until end: NIODeadline,
        _ finish: @escaping (Result<[UInt8], GRPCStatus>) -> Void
    ) {
        connection.call(path: path, message: message, metadata: headers, deadline: end).assumeIsolated()
            .whenComplete { finish($0.mapError { $0 as? GRPCStatus ?? .undecodable }) }
    }
}

/// A transaction that tests whether a member accepts a client's put, without changing any key. The put is in the branch
/// that is never taken, so the request is authorized, checked against the quota and committed like the real put.
struct TrialWrite {
    let caller: Caller
    let request: [UInt8]

    /// Creates a test transaction that imitates a client's `Put` or `Txn` request but changes no key. Returns nil if
    /// the request puts no key.
    init?(like message: [UInt8], to path: String, as caller: Caller) {
        func key(in txn: Etcdserverpb_TxnRequest?) -> Data? {
            ((txn?.success ?? []) + (txn?.failure ?? [])).lazy.map(\.requestPut.key).first { !$0.isEmpty }
        }
        let found: Data? =
            switch path {
            case "/etcdserverpb.KV/Put": try? Etcdserverpb_PutRequest(serializedBytes: message).key
            case "/etcdserverpb.KV/Txn": key(in: try? Etcdserverpb_TxnRequest(serializedBytes: message))
            default: nil
            }
        guard let found else { return nil }
        self.caller = caller
        request = Etcdserverpb_TxnRequest.with { $0.failure = [.with { $0.requestPut.key = found }] }.bytes
    }
}

extension Result {
    var failure: Failure? { if case .failure(let error) = self { error } else { nil } }
}
