package import Logging
internal import MartletDialing
package import NIOCore
internal import NIOSSL
internal import NIOTLS

/// A channel handler that follows NIOSSL's handler, and holds back all received data until the handshake is done and
/// the peer's certificate has passed the checks. It then removes itself. It is used only on its event loop.
package final class HandshakeGuard: ChannelDuplexHandler, RemovableChannelHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    package enum Side: Sendable {
        /// - Parameter endpoint: the kind of endpoint for the log: `client` or `peer`.
        case server(endpoint: String)
        case client
    }

    private enum State {
        case handshaking
        /// The peer's certificate is being checked. The payload is the data received meanwhile. That is at most one
        /// socket read, because no further read is requested.
        case checking([NIOAny])
        case open
        /// The peer was refused, and all further data is dropped while the connection closes.
        case refused
    }

    private let side: Side
    private let check: CertificateCheck?
    private let chain: VerifiedChain?
    private let logger: Logger
    private let verified: EventLoopPromise<Void>?
    private var state = State.handshaking
    private var wantsRead = false
    private var timer: Scheduled<Void>?

    /// - Parameters:
    ///   - chain: the verification of the peer's certificate chain, or nil if the chain is not verified.
    ///   - verified: succeeds when the peer has passed all checks, and fails when it is refused or disconnects.
    package init(
        side: Side, check: CertificateCheck?, chain: VerifiedChain? = nil, logger: Logger,
        verified: EventLoopPromise<Void>? = nil
    ) {
        self.verified = verified
        self.side = side
        self.check = check
        self.chain = chain
        self.logger = logger
    }

    package func handlerAdded(context: ChannelHandlerContext) {
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        timer = context.eventLoop.scheduleTask(in: .seconds(TLSLimits.handshakeSeconds)) {
            let (handler, context) = bound.value
            handler.fail("no TLS handshake in \(TLSLimits.handshakeSeconds) seconds", context)
        }
    }

    package func handlerRemoved(context: ChannelHandlerContext) {
        timer?.cancel()
        timer = nil
    }

    package func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case TLSUserEvent.handshakeCompleted = event, case .handshaking = state {
            begin(context)
        }
        context.fireUserInboundEventTriggered(event)
    }

    private func begin(_ context: ChannelHandlerContext) {
        let handler = try? context.pipeline.syncOperations.handler(type: NIOSSLHandler.self)
        guard let check else { return open(context, with: []) }
        guard let certificate = handler?.peerCertificate else { return fail("tls: no certificate to check", context) }
        // As a last safeguard, refuse a peer whose certificate chain was not verified. That could happen if a misread
        // ClientHello had let it resume a TLS session.
        if let chain, (try? chain.verdict?.get()) == nil { return fail("tls: a session was resumed", context) }
        state = .checking([])
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        check.run(certificate, chain, of: context.channel).whenComplete { result in
            let (handler, context) = bound.value
            guard case .checking(let waiting) = handler.state else { return }
            switch result {
            case .success: handler.open(context, with: waiting)
            case .failure(let error): handler.fail("\(error)", context)
            }
        }
    }

    private func open(_ context: ChannelHandlerContext, with waiting: [NIOAny]) {
        state = .open
        timer?.cancel()
        for data in waiting { context.fireChannelRead(data) }
        if !waiting.isEmpty { context.fireChannelReadComplete() }
        if wantsRead { context.read() }
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        verified?.succeed()
    }

    private func fail(_ reason: String, _ context: ChannelHandlerContext) {
        switch state {
        case .handshaking, .checking: state = .refused
        case .open, .refused: return
        }
        timer?.cancel()
        var fields: Logger.Metadata = [
            "remote-addr": "\(NetworkErrorText.text(context.remoteAddress))", "error": "\(reason)",
        ]
        var text = reason
        if let shown = chain?.certificates.first {
            let subject = Self.text(shown.subjectName)
            let issuer = Self.text(shown.issuerName)
            fields["subject"] = "\(subject)"
            fields["issuer"] = "\(issuer)"
            text += " (subject \"\(subject)\", issuer \"\(issuer)\")"
        }
        if case .server(let endpoint) = side {
            logger.warning("rejected connection on \(endpoint) endpoint", metadata: fields)
        }
        verified?.fail(TLSHandshakeError(text))
        context.fireErrorCaught(TLSHandshakeError(text))
        context.close(promise: nil)
    }

    /// Formats the parts of a distinguished name that tell certificates apart, such as `O=etcd,CN=member`.
    private static func text(_ name: [SSLCertificateName]) -> String {
        let labels: [(SSLCertificateNameType, String)] = [
            (.commonName, "CN"), (.organization, "O"), (.organizationalUnit, "OU"),
        ]
        return name.compactMap { part in labels.first { $0.0 == part.type }.map { "\($0.1)=\(part.value.prefix(128))" }
        }
        .prefix(8).joined(separator: ",")
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch state {
        case .checking(var waiting):
            state = .refused
            waiting.append(data)
            state = .checking(waiting)
        case .open: context.fireChannelRead(data)
        case .handshaking, .refused: break
        }
    }

    package func channelReadComplete(context: ChannelHandlerContext) {
        if case .open = state { context.fireChannelReadComplete() }
    }

    package func read(context: ChannelHandlerContext) {
        if case .checking = state {
            wantsRead = true
        } else {
            context.read()
        }
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if case .failure(let refusal) = chain?.verdict { return fail(refusal.description, context) }
        fail(HandshakeFailure.text(error), context)
    }

    package func channelInactive(context: ChannelHandlerContext) {
        switch state {
        case .handshaking, .checking:
            state = .refused
            timer?.cancel()
            verified?.fail(TLSHandshakeError("EOF"))
            // A disconnect during the handshake is not logged: port scanners and load balancers' health checks cause
            // it.
            context.fireErrorCaught(TLSHandshakeError("EOF"))
        case .open, .refused: break
        }
        context.fireChannelInactive()
    }
}

/// The reason why a TLS handshake failed or the peer's certificate was refused.
package struct TLSHandshakeError: Error, Equatable, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}

/// Translates BoringSSL's errors into the texts of etcd's log, where etcd has an equivalent.
package enum HandshakeFailure {
    /// Each pair has a substring to look for in BoringSSL's error, and the text to report for that error.
    private static let reasons = [
        ("WRONG_VERSION_NUMBER", "tls: first record does not look like a TLS handshake"),
        ("HTTP_REQUEST", "tls: first record does not look like a TLS handshake"),
        ("HTTPS_PROXY_REQUEST", "tls: first record does not look like a TLS handshake"),
        ("PEER_DID_NOT_RETURN_A_CERTIFICATE", "tls: client didn't provide a certificate"),
        ("CERTIFICATE_VERIFY_FAILED", "tls: failed to verify certificate"),
        ("UNSUPPORTED_PROTOCOL", "tls: client offered only unsupported versions"),
        ("NO_SHARED_CIPHER", "tls: no cipher suite supported by both client and server"),
        (
            "KEY_USAGE_BIT_INCORRECT",
            "tls: the certificate's key usage lacks digitalSignature; issue it again with that"
        ),
        ("ALERT_CERTIFICATE_UNKNOWN", "remote error: tls: unknown certificate"),
        ("UNKNOWN_CA", "remote error: tls: unknown certificate authority"),
        ("ALERT_BAD_CERTIFICATE", "remote error: tls: bad certificate"),
        ("ALERT_CERTIFICATE_EXPIRED", "remote error: tls: expired certificate"),
        ("ALERT_ILLEGAL_PARAMETER", "remote error: tls: illegal parameter"),
        ("CERTIFICATE_REQUIRED", "remote error: tls: certificate required"),
        ("EOF during handshake", "EOF"),
    ]

    package static func text(_ error: any Error) -> String {
        let text = "\(error)"
        return reasons.first { text.contains($0.0) }?.1 ?? NetworkErrorText.text(error)
    }

    /// Translates a TLS alert from the peer into a readable error. Returns nil for all other errors, which later
    /// handlers need to see unchanged.
    static func refusal(_ error: any Error) -> TLSHandshakeError? {
        guard error is BoringSSLError else { return nil }
        let reason = text(error)
        return reason.hasPrefix("remote error") ? TLSHandshakeError(reason) : nil
    }
}
