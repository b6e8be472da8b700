internal import Glibc
internal import NIOCore

/// Reserves a free TCP port: the kernel assigns it to no other socket while this object lives. A ``Listener`` can still
/// bind the port, because both sockets have `SO_REUSEADDR` and the reserving socket never listens.
package final class PortReservation: Sendable {
    package let port: Int
    private let descriptor: CInt

    /// - Parameter wanted: the port to reserve, or 0 for any free port.
    package init(host: String, port wanted: Int = 0) throws {
        let address: SocketAddress = try SocketAddress(ipAddress: Listener.address(of: host), port: wanted)
        let descriptor: CInt = socket(address.protocol.rawValue, CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
        var isOn: CInt = 1
        // The buffer is large enough for a socket address of any family.
        var bound: [UInt16] = Array(repeating: 0, count: 64)
        var length: socklen_t = 128
        // SAFETY: each pointer is used within its call, with the size of what it points to.
        let isBound: Bool =
            setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isOn, socklen_t(MemoryLayout<CInt>.size)) == 0
            && address.withSockAddr { bind(descriptor, $0, socklen_t($1)) } == 0
            && bound.withUnsafeMutableBytes {
                getsockname(descriptor, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), &length)
            } == 0
        guard isBound else {
            let error: IOError = IOError(errnoCode: errno, reason: "bind")
            close(descriptor)
            throw error
        }
        self.descriptor = descriptor
        // In a socket address, the port is the 16-bit field after the family.
        port = Int(UInt16(bigEndian: bound[1]))
    }

    /// Returns whether another socket listens on the port. Other errors are ignored here, and surface when a listener
    /// is bound.
    package static func isTaken(host: String, port: Int) -> Bool {
        do { _ = try PortReservation(host: host, port: port) } catch {
            return (error as? IOError)?.errnoCode == EADDRINUSE
        }
        return false
    }

    deinit { close(descriptor) }
}
