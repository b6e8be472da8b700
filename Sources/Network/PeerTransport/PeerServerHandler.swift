internal import Base
internal import Logging
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMemberCore
internal import MartletMembership
internal import MartletRaftProto
internal import NIOCore
internal import NIOHTTP1
internal import RaftCore

/// Serves one HTTP/1.1 connection from a peer, one request at a time. A request for a raft stream takes the connection
/// over for good. Used on its event loop only.
final class PeerServerHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private let core: TransportCore
    private let endpoints: PeerEndpoints
    private let bodyEncoder: ChunkedBodyEncoder
    private let servesDatabase: Bool
    private var state = State.idle
    /// Whether the peer may send more requests over this connection.
    private var keepsAlive = true
    /// The number of requests that have begun on this connection.
    private var requests: UInt64 = 0
    /// True while this member is working on a response that may take long, such as a hash or the check of a snapshot.
    /// The read timeout does not close the connection then.
    private var isAwaited: Bool = false

    private enum State {
        case idle
        /// The request has been refused and answered, so the rest of it is dropped.
        case refused
        case post(PeerIntroduction, ByteBuffer)
        case snapshot(SnapshotReceiver)
        case request(PeerRoute, HTTPRequestHead, [UInt8])
        /// A member has requested the database, and the transfer has not begun yet.
        case awaitingDatabase(MemberID)
        case database(DatabaseResponse)
        case stream(OutgoingStream, Peer)
    }

    /// - Parameters:
    ///   - bodyEncoder: the encoder in the channel's pipeline, for a response that becomes a stream.
    ///   - servesDatabase: whether the peer may fetch the database.
    init(_ core: TransportCore, _ endpoints: PeerEndpoints, bodyEncoder: ChunkedBodyEncoder, servesDatabase: Bool) {
        self.core = core
        self.endpoints = endpoints
        self.bodyEncoder = bodyEncoder
        self.servesDatabase = servesDatabase
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            requests += 1
            core.idleConnections.markBusy(context.channel)
            do throws(PeerRefusal) { try begin(head, context) } catch { refuse(error, context) }
            if case .request = state { core.idleConnections.awaitsRequest(context.channel) }
        case .body(var body): received(&body, context)
        case .end: ended(context)
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if case .stream(let stream, _) = state, context.channel.isWritable { stream.writable() }
        if case .database(let response) = state { response.writable() }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        switch state {
        case .stream(let stream, let peer): peer.detach(stream)
        case .snapshot(let receiver): receiver.abort()
        case .database(let response): response.close()
        case .post(_, let buffer): core.incoming.release(buffer.readableBytes)
        case .idle, .refused, .request, .awaitingDatabase: break
        }
        state = .idle
        isAwaited = false
        context.fireChannelInactive()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        // Ignore the read timeout on a raft stream, because the peer only reads there. `OutgoingStream` detects a peer
        // that has stopped reading.
        if event is IdleStateHandler.IdleStateEvent, case .stream = state { return }
        if event is IdleStateHandler.IdleStateEvent, case .database(let response) = state, response.hasProgressed() {
            return
        }
        if event is IdleStateHandler.IdleStateEvent, !isAwaited { context.close(promise: nil) }
        if event as? ChannelEvent == .inputClosed { isAwaited = false }
        // A half-close by the peer ends a raft stream. After other requests, the peer still waits for the response.
        if event as? ChannelEvent == .inputClosed, case .stream = state { context.close(promise: nil) }
    }

    /// Closes the connection when the peer has disconnected or sent invalid HTTP.
    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    // MARK: Requests

    private func begin(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) throws(PeerRefusal) {
        keepsAlive = head.isKeepAlive
        guard core.admission?.admits(context.channel) ?? true else {
            keepsAlive = false
            // A member that was removed while it was down has no other way to learn of that.
            if case .stream(_, let from)? = try? PeerRoute(uri: head.uri), core.removedMembers.contains(from) {
                throw .removedMember
            }
            throw .notMemberCertificate
        }
        let route = try PeerRoute(uri: head.uri)
        if let method = route.method, head.method.rawValue != method {
            throw .methodNotAllowed(allow: method)
        }
        // Refuse requests from browsers. With DNS rebinding a web page can send any header to this port, but it cannot
        // omit `Origin` and `Accept-Language`. No member sends either.
        if head.headers.contains(name: "Origin") || route.isGuarded && head.headers.contains(name: "Accept-Language") {
            throw .forbidden("this port serves members, not web pages")
        }
        let identity = IdentityHeader(in: head.headers)
        if let identity { core.identities.note(identity) }
        let isForeign = identity.map(core.identities.isForeign) ?? false
        guard route.isGuarded else {
            // A probe is answered all the same, because the response tells its sender about the mismatch.
            if isForeign, route != .probing { throw .identityMismatch }
            state = .request(route, head, [])
            return
        }
        let introduction = PeerIntroduction { head.headers.first(name: $0) }
        if case .stream = route {
            core.foreignCalls.check(introduction, identity, host: head.headers.first(name: "Host"))
        }
        // This refusal precedes that of a removed member, which would make the caller give up its data.
        if isForeign { throw .identityMismatch }
        do throws(PeerRefusal) { try introduction.check(for: core.identity) } catch {
            core.logger.warning(
                "rejected request from remote peer",
                metadata: [
                    "remote-peer-id": "\(head.headers.first(name: PeerHeader.from) ?? "")",
                    "remote-peer-cluster-id": "\(introduction.clusterID ?? "")", "error": "\(error.text)",
                ])
            throw error
        }
        if identity == nil, let from = introduction.from { core.identities.forget(from) }
        switch route {
        case .stream(let kind, let from):
            try attach(kind, from, introduction, takesCalls: head.headers.first(name: PeerHeader.calls) == "1", context)
        case .database: try beginDatabase(introduction)
        case .snapshot:
            core.remember(introduction)
            beginSnapshot(context)
        default:
            core.remember(introduction)
            state = .post(introduction, ByteBuffer())
        }
    }

    private func attach(
        _ kind: StreamKind, _ from: MemberID, _ introduction: PeerIntroduction, takesCalls: Bool,
        _ context: ChannelHandlerContext
    ) throws(PeerRefusal) {
        if core.removedMembers.contains(from) { throw .removedMember }
        guard let peer = core.peer(from) else {
            core.remember(introduction)
            throw .senderNotFound
        }
        guard introduction.to == core.identity.localID.description else {
            peer.expectsAnotherMember(introduction.to ?? "")
            throw .toFieldMismatch
        }
        var headers = core.identity.clusterHeaders
        headers.add(contentsOf: [
            (PeerHeader.version, core.identity.version.description), ("Transfer-Encoding", "chunked"),
            (PeerHeader.calls, "1"),
        ])
        let head = HTTPResponseHead(version: .http1_1, status: .ok, headers: headers)
        context.writeAndFlush(wrapOutboundOut(.head(head)), promise: nil)
        let stream = OutgoingStream(kind, takesCalls: takesCalls, channel: context.channel, bodyEncoder: bodyEncoder)
        state = .stream(stream, peer)
        core.admission?.noteStream(on: context.channel)
        peer.attach(stream)
    }

    private func beginDatabase(_ introduction: PeerIntroduction) throws(PeerRefusal) {
        guard let from = introduction.from, core.peer(from) != nil else { throw .senderNotFound }
        // A member's ID is not secret: without certificates, any client could claim it and get the database.
        guard servesDatabase else {
            core.logger.warning(
                "refused to send the database to a member without a verified certificate",
                metadata: ["remote-peer-id": "\(from)", "flag": "--insecure-database-transfer"])
            throw .forbidden(
                "the database is given over TLS with verified certificates only, or with --insecure-database-transfer")
        }
        state = .awaitingDatabase(from)
    }

    private func beginSnapshot(_ context: ChannelHandlerContext) {
        let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
        context.channel.widenForDatabase()
        let receiver = SnapshotReceiver(core) { bound.value.channel.pauseReading($0) }
        state = .snapshot(receiver)
    }

    private func received(_ body: inout ByteBuffer, _ context: ChannelHandlerContext) {
        switch state {
        case .idle, .refused, .stream, .awaitingDatabase, .database: break
        case .post(let introduction, var buffer):
            state = .refused
            guard buffer.readableBytes + body.readableBytes <= PeerLimits.messageBytes,
                core.incoming.reserve(body.readableBytes)
            else {
                core.incoming.release(buffer.readableBytes)
                return refuse(.badRequest("error reading raft message"), context)
            }
            buffer.writeBuffer(&body)
            state = .post(introduction, buffer)
        case .snapshot(let receiver): receiver.received(&body)
        case .request(let route, let head, var bytes):
            state = .refused
            guard bytes.count + body.readableBytes <= PeerLimits.requestBytes else {
                return refuse(.tooLarge, context)
            }
            bytes.append(contentsOf: body.readableBytesView)
            state = .request(route, head, bytes)
        }
    }

    private func ended(_ context: ChannelHandlerContext) {
        switch state {
        case .idle, .stream, .database: break
        case .awaitingDatabase(let member):
            let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
            endpoints.database { [weak self] in self?.sendDatabase($0, to: member, bound.value) }
        case .refused: state = .idle
        case .post(let introduction, var buffer):
            state = .idle
            core.incoming.release(buffer.readableBytes)
            accept(&buffer, from: introduction.from, context)
        case .snapshot(let receiver):
            isAwaited = true
            let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
            receiver.end { [weak self] result in
                guard let self else { return }
                state = .idle
                switch result {
                case .success(let message):
                    core.receiveSnapshot(message)
                    respond(PeerResponse(204, clusterID: core.identity.clusterID), bound.value)
                case .failure(let refusal): refuse(refusal, bound.value)
                }
            }
        case .request(let route, let head, let body):
            state = .idle
            isAwaited = true
            core.idleConnections.markBusy(context.channel)
            let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
            endpoints.serve(
                route, head, body: body, isAwaited: { [weak self] in self?.isAwaited ?? false },
                respond: { [weak self] in self?.respond($0, bound.value) })
        }
    }

    private func accept(_ buffer: inout ByteBuffer, from sender: MemberID?, _ context: ChannelHandlerContext) {
        let message: Message
        let bytes = buffer.readableBytes
        do throws(StreamError) { message = try Message(reading: bytes, from: &buffer) } catch {
            core.record(of: sender).value.receiveFailures += 1
            return refuse(.badRequest("error unmarshalling raft message"), context)
        }
        if let refusal = core.refusal(of: message) { return refuse(refusal, context) }
        if message.type == .snapshot {
            return refuse(.badRequest("a snapshot without its database; post both to /raft/snapshot"), context)
        }
        core.record(of: message.from).value.receivedBytes += UInt64(bytes)
        core.receive(message)
        respond(PeerResponse(204, clusterID: core.identity.clusterID), context)
    }

    private func sendDatabase(
        _ database: Result<BackendSnapshot, EtcdError>, to member: MemberID, _ context: ChannelHandlerContext
    ) {
        switch database {
        case .failure(let error): refuse(.failed(error.message), context)
        case .success(let copy):
            guard case .awaitingDatabase = state, context.channel.isActive else { return copy.copy.close() }
            guard core.databaseResponses < PeerLimits.databases else {
                copy.copy.close()
                return refuse(.failed(EtcdError.tooManyRequests.message), context)
            }
            let response = DatabaseResponse(copy, to: member, over: context.channel, core: core)
            state = .database(response)
            response.start()
        }
    }

    // MARK: Responses

    private func refuse(_ refusal: PeerRefusal, _ context: ChannelHandlerContext) {
        state = .refused
        respond(PeerResponse(refusal, clusterID: core.identity.clusterID), context)
    }

    private func respond(_ response: PeerResponse, _ context: ChannelHandlerContext) {
        isAwaited = false
        guard context.channel.isActive else { return }
        var headers = HTTPHeaders(response.headers)
        if response.status != 204 { headers.add(name: "Content-Length", value: String(response.body.count)) }
        let closes = response.status == 500 || !keepsAlive
        if closes { headers.add(name: "Connection", value: "close") }
        let head = HTTPResponseHead(
            version: .http1_1, status: HTTPResponseStatus(statusCode: response.status), headers: headers)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if !response.body.isEmpty {
            context.write(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(bytes: response.body)))), promise: nil)
        }
        let channel = context.channel
        let request = requests
        context.writeAndFlush(wrapOutboundOut(.end(nil))).assumeIsolated().whenComplete { [weak self] _ in
            if closes { return channel.close(promise: nil) }
            // The connection is idle now, unless the next request has begun while this response was being written.
            if let self, requests == request { core.idleConnections.answered(channel) }
        }
    }
}
