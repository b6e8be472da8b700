internal import Glibc
package import NIOCore

extension Channel {
    /// NIO's sockets pass to the children of an embedding program, where they keep ports and connections open. Called
    /// on the channel's event loop.
    package func closeOnExec() {
        // SAFETY: the descriptor is used within the call, and stays NIO's.
        _ = try? pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) {
            fcntl($0, F_SETFD, FD_CLOEXEC)
        }
    }
}
