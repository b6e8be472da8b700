internal import Base
internal import FoundationEssentials
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import SwiftProtobuf

/// A connection to a member, and the calls that show what its clients would get. Used on the connection's event loop.
final class MemberProbe {
    /// The health service's response with that status.
    private static let notServing: [UInt8] = [0x08, 0x02]
    private static let range: [UInt8] = Etcdserverpb_RangeRequest.with {
        $0.key = Data("health".utf8)
        $0.countOnly = true
    }.bytes
    /// etcd ignores it, and Martlet names it in a refusal.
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

    /// Asks the health service, which needs no quorum and so proves none.
    /// - Parameter finish: gets a failure if the member does not answer, and false if it turns all clients away.
    func checkHealth(within time: TimeAmount, _ finish: @escaping (Result<Bool, GRPCStatus>) -> Void) {
        call("/grpc.health.v1.Health/Check", [], [], until: .now() + time) { result in
            switch result {
            case .success(let response): finish(.success(response != Self.notServing))
            case .failure(let status):
                finish(status.isTransient && !status.isRefusalOfLearner ? .failure(status) : .success(true))
            }
        }
    }

    /// A linearizable read: the member reaches a quorum, has applied what is committed, and takes clients.
    ///
    /// The proxy has no user. etcd misses one only after the quorum has confirmed the read, so its refusal is as good
    /// as a response. Martlet refuses at once, and audits that. It gets `AuthStatus` instead, which needs no user and
    /// is a linearizable read there; etcd would write that call to its log.
    /// - Parameter finish: gets nil if the member serves.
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

    /// - Parameter finish: gets nil if the member would have made the change.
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

/// A client's put, in the branch of a transaction that is never taken. It is authorized, checked for space and
/// committed like the put, and changes nothing.
struct TrialWrite {
    let caller: Caller
    let request: [UInt8]

    /// Nil unless the call puts a key.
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
