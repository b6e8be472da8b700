internal import CMartletResolv
internal import Synchronization

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Musl
#endif

/// Applies the timeout of /etc/resolv.conf to one thread's queries over TCP, for which glibc has none. When the socket
/// is shut down, glibc goes on to the next server.
final class ResolverConnection: Sendable {
    // SAFETY: `state` is the thread's own, and is read only under the lock until that thread calls `detach`.
    private struct Watched: @unchecked Sendable {
        let state: res_state
        var socket: (inode: ino_t, since: ContinuousClock.Instant)?
    }

    private let watched: Mutex<Watched?>

    /// To be called on the thread that looks up.
    init() { watched = Mutex(Watched(state: martlet_resolver_state())) }

    func detach() { watched.withLock { $0 = nil } }

    /// - Returns: false once it is detached.
    func endIfSilent() -> Bool {
        watched.withLock { watched in
            guard let state = watched?.state else { return false }
            // glibc may close the descriptor meanwhile. The copy's inode shows whether it is the same socket as before.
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
