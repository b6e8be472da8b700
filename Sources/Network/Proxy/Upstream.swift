package import Base
internal import Logging
internal import MartletConnections
internal import MartletEtcdProto
internal import MartletHTTP2
package import MartletTLS
internal import NIOCore
internal import SwiftProtobuf
internal import Synchronization

/// The members behind a proxy, for all its event loops.
package final class Endpoints: Sendable {
    private let list: Mutex<[ServerURL]>
    /// For those with `https`.
    let tls: ClientTLS

    package init(_ urls: [ServerURL], tls: ClientTLS) {
        precondition(!urls.isEmpty, "a proxy without endpoints")
        list = Mutex(urls)
        self.tls = tls
    }

    var all: [ServerURL] { list.withLock { $0 } }

    /// - Returns: whether the list has changed.
    func replace(with urls: [ServerURL]) -> Bool {
        !urls.isEmpty && list.withLock { exchange(&$0, with: urls) != urls }
    }

    func connect(to url: ServerURL, _ settings: ClientConfiguration, on loop: any EventLoop) -> EventLoopFuture<
        GRPCClientConnection
    > {
        var secured: ClientConfiguration = settings
        if url.isSecure { secured.secure = { [tls] in try tls.install(on: $0, host: url.host) } }
        return (url.isSecure ? tls.ready(on: loop) : loop.makeSucceededVoidFuture()).flatMap { [secured] in
            url.isUnixSocket
                ? GRPCClientConnection.connect(unixPath: url.host, group: loop, configuration: secured)
                : GRPCClientConnection.connect(host: url.host, port: url.port, group: loop, configuration: secured)
        }
    }
}

/// The headers of a client's call that go on to the member.
struct Caller: Hashable {
    var token: String?
    var requiresLeader: Bool = false

    init(_ metadata: CallMetadata?) {
        token = metadata?.token ?? metadata?.authorization
        requiresLeader = metadata?.requiresLeader ?? false
    }

    var headers: [(name: String, value: String)] {
        (token.map { [("token", $0)] } ?? []) + (requiresLeader ? [("hasleader", "true")] : [])
    }
}

/// A call to a member, which may still wait for its connection. Its handler is not called after `cancel`.
final class UpstreamCall {
    fileprivate var stream: GRPCClientStream?
    fileprivate var handler: ((GRPCClientStream.Event) -> Void)?

    func send(_ message: [UInt8]) { stream?.send(message) }
    func setPaused(_ isPaused: Bool) { stream?.setPaused(isPaused) }
    var isOpen: Bool { stream != nil && handler != nil }

    func cancel() {
        handler = nil
        stream.take()?.cancel()
    }
}

/// One event loop's connection to a member. It moves on to the next endpoint when that one fails. Used on its loop.
final class Upstream {
    private typealias Link = (url: ServerURL, connection: GRPCClientConnection)
    private typealias Waiter = (
        call: UpstreamCall, end: NIODeadline, resume: (Result<GRPCClientConnection, GRPCStatus>) -> Void
    )

    /// The time for an endpoint to show that it serves, and the interval at which it is asked again.
    private static let patience: TimeAmount = .seconds(1)
    /// How long a call waits while no endpoint answers: a member that restarts is back by then.
    private static let longestWait: TimeAmount = .seconds(10)
    private static let retryInterval: TimeAmount = .milliseconds(200)

    let loop: any EventLoop
    private let endpoints: Endpoints
    private let settings: ClientConfiguration
    private let logger: Logger
    private var current: Link?
    /// One for each call of a client, whose number is limited.
    private var waiters: [Waiter] = []
    private var lastWarning: NIODeadline = .distantPast
    private var turn: Int = Int.random(in: 0..<1 << 16)

    init(_ endpoints: Endpoints, _ settings: ClientConfiguration, on loop: any EventLoop, logger: Logger) {
        self.endpoints = endpoints
        self.settings = settings
        self.loop = loop
        self.logger = logger
    }

    /// - Parameter endsRequests: false for a call that sends further messages.
    @discardableResult func open(
        _ path: String, _ message: [UInt8], headers: [(name: String, value: String)], deadline: NIODeadline? = nil,
        endsRequests: Bool = true, _ handler: @escaping (GRPCClientStream.Event) -> Void
    ) -> UpstreamCall {
        let call: UpstreamCall = UpstreamCall()
        call.handler = handler
        let bound: NIOLoopBound<UpstreamCall> = NIOLoopBound(call, eventLoop: loop)
        let deliver: @Sendable (GRPCClientStream.Event) -> Void = { [loop] event in
            guard case .ended = event else { return bound.value.handler?(event) ?? () }
            // Never before `open` has returned.
            loop.execute {
                bound.value.stream = nil
                bound.value.handler.take()?(event)
            }
        }
        withConnection(for: call, until: min(deadline ?? .distantFuture, .now() + Self.longestWait)) { result in
            guard call.handler != nil else { return }
            switch result {
            case .failure(let status): deliver(.ended(status))
            case .success(let connection):
                call.stream = connection.open(path: path, metadata: headers, deadline: deadline, deliver)
                call.stream?.send(message)
                if endsRequests { call.stream?.halfClose() }
            }
        }
        return call
    }

    /// A call with one response.
    @discardableResult func call<Response: Message>(
        _ method: String, _ request: some Message, as caller: Caller = Caller(nil),
        within time: TimeAmount = .seconds(10),
        _ finish: @escaping (Result<Response, GRPCStatus>) -> Void
    ) -> UpstreamCall {
        var response: Response?
        return open("/etcdserverpb.\(method)", request.bytes, headers: caller.headers, deadline: .now() + time) {
            event in
            switch event {
            case .message(let bytes): response = try? Response(serializedBytes: bytes)
            case .ended(let status):
                finish(
                    status.code != GRPCStatus.ok
                        ? .failure(status) : response.map { .success($0) } ?? .failure(.undecodable))
            }
        }
    }

    private func withConnection(
        for call: UpstreamCall, until end: NIODeadline,
        _ resume: @escaping (Result<GRPCClientConnection, GRPCStatus>) -> Void
    ) {
        if let current, current.connection.takesCalls { return resume(.success(current.connection)) }
        current = nil
        waiters.append((call, end, resume))
        if waiters.count == 1 { connect() }
    }

    /// Looks for an endpoint with a leader, and then for one that answers at all, for as long as calls wait.
    private func connect(requiresLeader: Bool = true) {
        search(among: endpoints.all, requiresLeader: requiresLeader) { [self] result in
            switch result {
            case .success(let link):
                adopt(link)
                for waiter in exchange(&waiters, with: []) { waiter.resume(.success(link.connection)) }
            case .failure where requiresLeader: connect(requiresLeader: false)
            case .failure(let status):
                let now: NIODeadline = .now()
                if now > lastWarning + Self.longestWait {
                    lastWarning = now
                    logger.warning("no endpoint answers", metadata: ["error": "\(status.message)"])
                }
                let over: [Waiter] = waiters.filter { $0.end <= now }
                waiters.removeAll { $0.end <= now || $0.call.handler == nil }
                if !waiters.isEmpty {
                    loop.assumeIsolated().scheduleTask(in: Self.retryInterval) { [self] in connect() }
                }
                let failure: GRPCStatus = GRPCStatus(
                    code: GRPCStatus.unavailable, message: "grpc-proxy: no endpoint answers: \(status.message)")
                for waiter in over { waiter.resume(.failure(failure)) }
            }
        }
    }

    private func adopt(_ link: Link) {
        logger.info("connected to an endpoint", metadata: ["endpoint": "\(link.url)"])
        current = link
        watch(link)
    }

    /// - Parameter urls: not empty.
    private func search(
        among urls: [ServerURL], requiresLeader: Bool, tried: Int = 0,
        _ finish: @escaping (Result<Link, GRPCStatus>) -> Void
    ) {
        turn += 1
        let url: ServerURL = urls[turn % urls.count]
        func next(_ reason: String) {
            logger.debug("an endpoint does not serve", metadata: ["endpoint": "\(url)", "error": "\(reason)"])
            if tried + 1 < urls.count {
                return search(among: urls, requiresLeader: requiresLeader, tried: tried + 1, finish)
            }
            finish(.failure(GRPCStatus(code: GRPCStatus.unavailable, message: "\(url): \(reason)")))
        }
        endpoints.connect(to: url, settings, on: loop).assumeIsolated().whenComplete { [self] result in
            switch result {
            case .failure(let error): next(NetworkErrorText.text(error))
            case .success(let connection):
                probe(connection, requiresLeader: requiresLeader) { fault in
                    guard let fault else { return finish(.success((url, connection))) }
                    _ = connection.close()
                    next(fault.message)
                }
            }
        }
    }

    /// A read without a key needs no user: a member that serves refuses it as invalid.
    private func probe(
        _ connection: GRPCClientConnection, requiresLeader: Bool, within time: TimeAmount = patience,
        _ finish: @escaping (GRPCStatus?) -> Void
    ) {
        connection.call(
            path: "/etcdserverpb.KV/Range", message: [], metadata: requiresLeader ? [("hasleader", "true")] : [],
            deadline: .now() + time
        ).assumeIsolated().whenComplete { result in
            guard case .failure(let status as GRPCStatus) = result, status.code != GRPCStatus.invalidArgument else {
                return finish(nil)
            }
            finish(status)
        }
    }

    /// Leaves a member that hangs or lacks a leader twice in a row, but only for one that has a leader: a move fails
    /// the open calls, and a quiet watch may find its revision compacted.
    private func watch(_ link: Link, hasFailed: Bool = false) {
        func isInUse() -> Bool { current?.connection === link.connection && link.connection.takesCalls }
        loop.assumeIsolated().scheduleTask(in: Self.patience) { [self] in
            guard isInUse() else { return }
            let others: [ServerURL] = endpoints.all.filter { $0 != link.url }
            guard !others.isEmpty else { return watch(link) }
            probe(link.connection, requiresLeader: true) { [self] fault in
                guard let fault, hasFailed else { return watch(link, hasFailed: fault != nil) }
                search(among: others, requiresLeader: true) { [self] result in
                    guard case .success(let other) = result else { return watch(link) }
                    // It may have found the leader at the same time as the other one.
                    probe(link.connection, requiresLeader: true, within: Self.retryInterval) { [self] lasting in
                        guard lasting != nil, isInUse() else {
                            _ = other.connection.close()
                            return watch(link)
                        }
                        logger.warning(
                            "leaving an endpoint", metadata: ["endpoint": "\(link.url)", "reason": "\(fault.message)"])
                        adopt(other)
                        _ = link.connection.close()
                    }
                }
            }
        }
    }
}

extension Message {
    /// Encoding fails only for a missing required field, which proto3 does not have.
    var bytes: [UInt8] { (try? serializedBytes()) ?? [] }
}

extension GRPCStatus {
    static let undecodable: GRPCStatus = GRPCStatus(
        code: `internal`, message: "grpc-proxy: a message cannot be decoded")

    var isLackOfLeader: Bool { message == "etcdserver: no leader" }
}
