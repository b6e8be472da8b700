internal import Glibc
package import NIOCore

extension Channel {
    /// Sets `FD_CLOEXEC` on the socket. Without it, the child processes of a program that embeds Martlet inherit NIO's
    /// sockets, and keep ports and connections open. Called on the channel's event loop.
    package func closeOnExec() {
        // SAFETY: the descriptor is used only within the call, and NIO still owns it.
        _ = try? pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) {
            fcntl($0, F_SETFD, FD_CLOEXEC)
        }
    }
}
