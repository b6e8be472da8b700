internal import CMartletResolv
internal import Synchronization

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Musl
#endif

/// Enforces the timeout of /etc/resolv.conf on one thread's DNS queries over TCP, where glibc applies no timeout. It
/// shuts down a socket that stays open too long, which makes glibc try the next server.
final class ResolverConnection: Sendable {
    // SAFETY: `state` belongs to the lookup thread. Other threads read it only under the lock, until `detach` is
    // called.
    private struct Watched: @unchecked Sendable {
        let state: res_state
        var socket: (inode: ino_t, since: ContinuousClock.Instant)?
    }

    private let watched: Mutex<Watched?>

    /// Captures the calling thread's resolver state, so it must be called on the thread that does the lookup.
    init() { watched = Mutex(Watched(state: martlet_resolver_state())) }

    func detach() { watched.withLock { $0 = nil } }

    /// Shuts down the resolver's TCP socket if the same socket has been open for longer than the timeout.
    /// - Returns: false once `detach` has been called.
    func endIfSilent() -> Bool {
        watched.withLock { watched in
            guard let state = watched?.state else { return false }
            // Duplicate the resolver's descriptor, because glibc may close it at any time. The duplicate's inode shows
            // whether this is the same socket as at the last check.
            let copy: Int32 = state.pointee._vcsock > 0 ? fcntl(state.pointee._vcsock, F_DUPFD_CLOEXEC, 0) : -1
            guard copy >= 0 else { return true }
            defer { close(copy) }
            var status: stat = stat()
            guard fstat(copy, &status) == 0 else { return true }
            if let socket = watched?.socket, socket.inode == status.st_ino {
                if .now - socket.since >= .seconds(max(1, state.pointee.retrans)) { shutdown(copy, Int32(SHUT_RDWR)) }
            } else {
                watched?.socket = (status.st_ino, .now)
            }
            return true
        }
    }
}
