internal import Base
internal import Dispatch
package import Logging
internal import MartletDialing
internal import NIOCore
internal import NIOSSL
internal import Synchronization

/// Applies a revocation list to connections for as long as they are open.
///
/// `admit` checks a connection at the end of its handshake. While any admitted connection is open, the list's file is
/// looked at every second, and the connections that a changed list revokes are closed. A file that cannot be read
/// closes none, because the previous list stays in force for them. Usable from any thread.
package final class RevocationWatch: Sendable {
    private struct Connection: Sendable {
        let channel: any Channel
        let certificates: [NIOSSLCertificate]
        let verifier: ChainVerifier?
        /// The last list against which the certificates were checked.
        var checked: RevocationList
    }

    private struct State {
        var connections: [ObjectIdentifier: Connection] = [:]
        var isPolling: Bool = false
    }

    private static let pollSeconds: Int = 1

    package let list: Reloading<RevocationList>
    private let logger: Logger
    private let state: Mutex<State> = Mutex(State())
    /// The queue on which the list is polled, because reading a long one takes seconds.
    private let queue: DispatchQueue = DispatchQueue(label: "revocation")

    package init(_ list: Reloading<RevocationList>, logger: Logger) {
        self.list = list
        self.logger = logger
    }

    /// Checks a peer's certificates against the present list, and closes `channel` if a later list revokes one.
    /// - Parameter certificates: the peer's own certificate, followed by the intermediates that it has sent.
    /// - Returns: a future that fails if a certificate is revoked, or if the list cannot be read.
    func admit(
        _ channel: any Channel, showing certificates: [NIOSSLCertificate], verifiedBy verifier: ChainVerifier?
    ) -> EventLoopFuture<Void> {
        list.current(on: channel.eventLoop).flatMapThrowing { present in
            let connection = Connection(
                channel: channel, certificates: certificates, verifier: verifier, checked: present)
            if let refusal = Self.refusal(of: connection, by: present) { throw refusal }
            self.watch(connection)
        }
    }

    private static func refusal(of connection: Connection, by list: RevocationList) -> TLSHandshakeError? {
        list.firstRevoked(of: connection.certificates, verifiedBy: connection.verifier).map {
            TLSHandshakeError("transport: certificate serial \(Hexadecimal.text($0.serialNumber)) revoked")
        }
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
        let present: RevocationList = list.latest()
        let unchecked: [Connection] = state.withLock { $0.connections.values.filter { $0.checked !== present } }
        for connection in unchecked { check(connection, against: present) }
        schedulePoll()
    }

    private func check(_ connection: Connection, against present: RevocationList) {
        let id = ObjectIdentifier(connection.channel)
        guard let refusal = Self.refusal(of: connection, by: present) else {
            return state.withLock { $0.connections[id]?.checked = present }
        }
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
