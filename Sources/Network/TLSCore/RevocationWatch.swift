internal import Base
internal import Dispatch
package import Logging
internal import MartletDialing
internal import NIOCore
internal import NIOSSL
internal import Synchronization

/// Applies a revocation list and the trusted authorities to connections for as long as they are open.
///
/// `admit` checks a connection at the end of its handshake. While any admitted connection is open, the files are looked
/// at every second. A connection is closed if a changed list revokes its certificate, or if a changed CA file no longer
/// has its authority. A file that cannot be read closes none, because the previous one stays in force for them. Usable
/// from any thread.
package final class RevocationWatch: Sendable {
    private struct Connection: Sendable {
        let channel: any Channel
        let certificates: [NIOSSLCertificate]
        /// The CA file, or nil if the certificates are not verified.
        let trust: Reloading<ChainVerifier>?
        /// The last authorities and the last list against which the certificates were checked.
        var verifier: ChainVerifier?
        var list: RevocationList?
    }

    private struct State {
        var connections: [ObjectIdentifier: Connection] = [:]
        var isPolling: Bool = false
    }

    private static let pollSeconds: Int = 1

    /// The revocation list, or nil if there is none.
    package let list: Reloading<RevocationList>?
    private let logger: Logger
    private let state: Mutex<State> = Mutex(State())
    /// The queue on which the list is polled, because reading a long one takes seconds.
    private let queue: DispatchQueue = DispatchQueue(label: "revocation")

    package init(_ list: Reloading<RevocationList>?, logger: Logger) {
        self.list = list
        self.logger = logger
    }

    /// Checks a peer's certificates against the present list, and closes `channel` if they are revoked later.
    /// - Parameter certificates: the peer's own certificate, followed by the intermediates that it has sent.
    /// - Returns: a future that fails if a certificate is revoked, or if the list cannot be read.
    func admit(
        _ channel: any Channel, showing certificates: [NIOSSLCertificate], verifiedAs chain: VerifiedChain?
    ) -> EventLoopFuture<Void> {
        let verified = Connection(
            channel: channel, certificates: certificates, trust: chain?.trust, verifier: chain?.verifier)
        guard let list else {
            watch(verified)
            return channel.eventLoop.makeSucceededVoidFuture()
        }
        return list.current(on: channel.eventLoop).flatMapThrowing { present in
            var connection: Connection = verified
            connection.list = present
            try Self.checkList(of: connection)
            self.watch(connection)
        }
    }

    private static func checkList(of connection: Connection) throws(TLSHandshakeError) {
        guard let revoked = connection.list?.firstRevoked(of: connection.certificates, verifiedBy: connection.verifier)
        else { return }
        throw TLSHandshakeError("transport: certificate serial \(Hexadecimal.text(revoked.serialNumber)) revoked")
    }

    private func watch(_ connection: Connection) {
        let id = ObjectIdentifier(connection.channel)
        let wasPolling: Bool = state.withLock { state in
            state.connections[id] = connection
            return exchange(&state.isPolling, with: true)
        }
        connection.channel.closeFuture.whenComplete { _ in self.state.withLock { $0.connections[id] = nil } }
        if !wasPolling { schedulePoll() }
    }

    private func schedulePoll() {
        queue.asyncAfter(deadline: .now() + .seconds(Self.pollSeconds)) { [weak self] in self?.poll() }
    }

    private func poll() {
        let isInUse: Bool = state.withLock { state in
            state.isPolling = !state.connections.isEmpty
            return state.isPolling
        }
        guard isInUse else { return }
        let present: RevocationList? = list?.latest()
        // A member's listener and its connections to peers each load the CA file for themselves.
        var verifiers: [ObjectIdentifier: ChainVerifier] = [:]
        for connection in state.withLock({ Array($0.connections.values) }) {
            var verifier: ChainVerifier?
            if let trust = connection.trust {
                verifier = verifiers[ObjectIdentifier(trust)] ?? trust.latest()
                verifiers[ObjectIdentifier(trust)] = verifier
            }
            if connection.list !== present || connection.verifier !== verifier { check(connection, present, verifier) }
        }
        schedulePoll()
    }

    private func check(_ former: Connection, _ list: RevocationList?, _ verifier: ChainVerifier?) {
        var connection: Connection = former
        connection.list = list
        connection.verifier = verifier
        do {
            // Dates are left out. Members whose certificates have expired may depend on their open connections, while
            // the operator adds a new authority.
            if verifier !== former.verifier { try verifier?.verify(connection.certificates, checksDates: false) }
            try Self.checkList(of: connection)
        } catch {
            return close(connection, because: error)
        }
        let id = ObjectIdentifier(connection.channel)
        state.withLock { [connection] state in
            if state.connections[id] != nil { state.connections[id] = connection }
        }
    }

    private func close(_ connection: Connection, because refusal: TLSHandshakeError) {
        let id = ObjectIdentifier(connection.channel)
        let address: String = NetworkErrorText.text(connection.channel.remoteAddress)
        let wasOpen: Bool = state.withLock { state in
            guard state.connections.removeValue(forKey: id) != nil else { return false }
            // The lock keeps the channel from reporting its end, so its event loop still runs and accepts this task.
            connection.channel.close(promise: nil)
            return true
        }
        guard wasOpen else { return }
        logger.warning(
            "closed a connection whose certificate has been revoked",
            metadata: ["remote-addr": "\(address)", "error": "\(refusal)"])
    }
}
