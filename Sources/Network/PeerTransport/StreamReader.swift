internal import Base
internal import Logging
internal import MartletConnections
internal import MartletMemberCore
internal import MartletMembership
internal import NIOCore
internal import NIOHTTP1
internal import RaftCore

/// Reads one raft stream from a peer. It dials the peer, checks the response, and decodes the messages. It dials again
/// whenever the stream is lost. Used on its event loop only.
final class StreamReader {
    private let kind: StreamKind
    private let core: TransportCore
    private weak var peer: Peer?
    /// The peer's metrics. The reader holds them itself, because a stream may still receive bytes after its peer has
    /// been removed.
    private let record: PeerMetrics
    private var dial = StreamDial()
    private var connection: Connection?

    init(_ kind: StreamKind, of peer: Peer, core: TransportCore) {
        self.kind = kind
        self.peer = peer
        record = peer.record
        self.core = core
    }

    var isAttached: Bool { dial.isAttached }

    /// Whether the stream is connected, and the peer has announced that it accepts forwarded client calls
    /// (``CallFrame``s).
    var takesCalls: Bool { isAttached && connection?.takesCalls == true }

    /// The URL and address to which the stream is connected, or nil while it is not connected.
    var target: PeerTarget? { isAttached ? connection?.target : nil }

    func start() { perform(dial.start()) }

    func stop() { perform(dial.stop()) }

    private func perform(_ action: StreamDial.Action) {
        switch action {
        case .nothing: break
        case .dial(let attempt): open(attempt)
        case .wait(let attempt):
            let bound = NIOLoopBound(self, eventLoop: core.eventLoop)
            core.eventLoop.scheduleTask(in: PeerLimits.redialInterval) {
                bound.value.perform(bound.value.dial.waited(attempt))
            }
        case .close: connection.take()?.hangUp()
        }
    }

    private func open(_ attempt: Int) {
        guard let peer else { return }
        let url = peer.urls.current ?? ""
        guard let address = PeerAddress(url: url) else {
            return lost(attempt, PeerFailure.noAddress(url))
        }
        let connection = Connection(attempt, self, url: url, host: address.host)
        self.connection = connection
        core.connector.connect(
            to: address, receiver: connection, silence: PeerLimits.streamSilence,
            bodyDecoder: connection.makeBodyDecoder()
        ) { result in
            switch result {
            case .failure(let error): connection.closed(error)
            case .success(let channel): connection.request(channel)
            }
        }
    }

    private func lost(_ attempt: Int, _ error: any Error) {
        let wasAttached = dial.isAttached
        let action = dial.lost(attempt)
        guard action != .nothing, let peer else { return }
        connection = nil
        if wasAttached {
            core.logger.warning("lost TCP streaming connection with remote peer", metadata: fields(error: error))
            if kind == .message { peer.tunnel.retryAll() }
        }
        peer.failed(
            "failed to \(wasAttached ? "read" : "dial") stream \(kind.rawValue): \(NetworkErrorText.text(error))")
        if let url = peer.urls.current, PeerFailure.isRefusal(error) { peer.refused(at: url) }
        if let failure = error as? PeerFailure, failure.isLasting { peer.refused(because: failure) }
        peer.urls.advance()
        perform(action)
    }

    private func fields(error: (any Error)? = nil) -> Logger.Metadata {
        var fields: Logger.Metadata = [
            "stream-reader-type": "\(kind.rawValue)", "local-member-id": "\(core.identity.localID)",
            "remote-peer-id": "\(record.value.id)",
        ]
        if let error { fields["error"] = "\(NetworkErrorText.text(error))" }
        return fields
    }

    // MARK: Responses

    /// Checks the head of the peer's response to the request for a stream, and returns whether the stream may be read.
    private func accept(_ head: HTTPResponseHead, _ attempt: Int) -> Bool {
        if head.status == .gone { core.removed(reportedBy: record.value.id) }
        guard head.status == .ok, mismatch(of: head) == nil else { return false }
        dial.accepted(attempt)
        core.identities.connected(record.value.id, sending: IdentityHeader(in: head.headers))
        core.identities.announce(to: record.value.id)
        core.logger.info("established TCP streaming connection with remote peer", metadata: fields())
        peer?.succeeded()
        if kind == .message { peer?.connections.keepOne() }
        return true
    }

    /// Returns why this member rejects a stream that the peer has opened: the peer has another cluster ID, or too old a
    /// version. Returns nil if neither is the case.
    private func mismatch(of head: HTTPResponseHead) -> PeerFailure? {
        let cluster = head.headers.first(name: PeerHeader.clusterID) ?? ""
        guard cluster == core.identity.clusterID.description else { return .otherCluster(cluster) }
        let text = head.headers.first(name: PeerHeader.version)
        guard let version = text.map({ SemanticVersion(ofPeer: $0) }) ?? .unnamed,
            !version.isOlder(than: core.identity.oldestVersion)
        else { return .oldVersion(text ?? "") }
        return nil
    }

    /// Returns why the stream was refused, either by the peer or by this member.
    private func refusal(_ head: HTTPResponseHead, _ text: [UInt8]) -> PeerFailure {
        if head.status == .ok, let mismatch = mismatch(of: head) { return mismatch }
        let text = String(decoding: text, as: UTF8.self).prefix { $0 != "\n" }
        return .status(Int(head.status.code), String(text))
    }

    /// One TCP connection that carries the raft stream. Each dial creates a new one.
    private final class Connection: ResponseReceiver {
        private let attempt: Int
        private let reader: StreamReader
        private let url: String
        private let host: String
        private var channel: (any Channel)?
        private weak var bodyDecoder: ChunkedBodyDecoder?
        private var head: HTTPResponseHead?
        private var isAccepted = false
        private var refusalText: [UInt8] = []
        private var decoder: StreamDecoder
        private var isHungUp = false
        private var failure: (any Error)?

        /// The number of bytes to keep of the response body when the peer refuses the stream.
        private static let refusalBytes = 256

        var takesCalls: Bool { head?.headers.first(name: PeerHeader.calls) == "1" }
        var target: PeerTarget { PeerTarget(url: url, address: channel?.remoteAddress) }

        init(_ attempt: Int, _ reader: StreamReader, url: String, host: String) {
            self.url = url
            self.attempt = attempt
            self.reader = reader
            self.host = host
            let appends = AppendFrameDecoder(from: reader.record.value.id, to: reader.core.identity.localID)
            decoder = StreamDecoder(appends: reader.kind == .append ? appends : nil)
        }

        /// Creates the channel handler that passes the stream's body to this object directly, bypassing NIO's HTTP
        /// handlers.
        func makeBodyDecoder() -> ChunkedBodyDecoder {
            let bodyDecoder = ChunkedBodyDecoder(self)
            self.bodyDecoder = bodyDecoder
            return bodyDecoder
        }

        func request(_ channel: any Channel) {
            if isHungUp { return channel.close(promise: nil) }
            self.channel = channel
            let identity = reader.core.identity
            var headers = identity.headers(host: host)
            headers.add(name: PeerHeader.to, value: reader.record.value.id.description)
            headers.add(name: PeerHeader.calls, value: "1")
            let head = HTTPRequestHead(
                version: .http1_1, method: .GET, uri: "/raft/stream/\(reader.kind.rawValue)/\(identity.localID)",
                headers: headers)
            channel.write(HTTPClientRequestPart.head(head), promise: nil)
            channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
        }

        func hangUp() {
            isHungUp = true
            channel?.close(promise: nil)
        }

        func received(_ head: HTTPResponseHead) {
            guard !isHungUp else { return }
            self.head = head
            isAccepted = reader.accept(head, attempt)
            if isAccepted && head.isChunked { bodyDecoder?.divert() }
        }

        func received(_ body: inout ByteBuffer) {
            guard isAccepted else {
                if refusalText.count < Self.refusalBytes { refusalText.append(contentsOf: body.readableBytesView) }
                return
            }
            guard !isHungUp, failure == nil else { return }
            reader.record.value.receivedBytes += UInt64(body.readableBytes)
            let core: TransportCore = reader.core
            do throws(StreamError) { try decoder.decode(&body) { core.receive($0) } } catch {
                reader.record.value.receiveFailures += 1
                failure = error
                channel?.close(promise: nil)
            }
        }

        func completed() {
            if !isAccepted, let head, failure == nil { failure = reader.refusal(head, refusalText) }
            channel?.close(promise: nil)
        }

        func closed(_ error: (any Error)?) {
            guard !isHungUp else { return }
            isHungUp = true
            if !isAccepted, let head, failure == nil { failure = reader.refusal(head, refusalText) }
            reader.lost(attempt, failure ?? error ?? PeerFailure.closed)
        }
    }
}
