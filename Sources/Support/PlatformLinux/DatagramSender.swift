internal import Glibc
public import Platform

/// Sends datagrams to one Unix socket, such as systemd's notification socket. Safe to use from several threads.
public final class DatagramSender: Sendable {
    private let descriptor: Int32
    private let address: sockaddr_un
    private let length: socklen_t

    /// - Parameter path: the socket's path, or `@` and a name for an abstract address.
    /// - Throws: if the socket has no receiver, or the path is too long for a socket.
    public init(to path: String) throws(DiskError) {
        // An abstract address begins with a zero byte.
        let name = (path.hasPrefix("@") ? [0] : Array(path.utf8.prefix(1))) + path.utf8.dropFirst()
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        guard !name.isEmpty, name.count < MemoryLayout.size(ofValue: address.sun_path) else {
            throw systemError(ENAMETOOLONG, "connect", path)
        }
        // SAFETY: the name is shorter than the field.
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: name) }
        self.address = address
        length = socklen_t(MemoryLayout.size(ofValue: address.sun_family) + name.count)
        descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { throw lastError("socket", path) }
        // The connection only checks that there is a receiver. Datagrams are sent to the address, so that the receiver
        // may restart.
        let probe = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        defer { close(probe) }
        // SAFETY: the kernel reads `length` bytes, which is at most the size of the address.
        let result = withUnsafeBytes(of: address) { [length] bytes in
            connect(probe, bytes.assumingMemoryBound(to: sockaddr.self).baseAddress, length)
        }
        // All properties are set, so `deinit` closes the descriptor.
        guard result == 0 else { throw lastError("connect", path) }
    }

    deinit { close(descriptor) }

    /// Sends a datagram without waiting.
    /// - Returns: false if the receiver has gone or is busy, or the datagram is larger than the socket's buffer.
    @discardableResult public func send(_ bytes: [UInt8]) -> Bool {
        // SAFETY: the kernel reads `length` bytes, which is at most the size of the address.
        withUnsafeBytes(of: address) { address in
            let address = address.assumingMemoryBound(to: sockaddr.self).baseAddress
            let flags = Int32(MSG_DONTWAIT | MSG_NOSIGNAL)
            return sendto(descriptor, bytes, bytes.count, flags, address, length) == bytes.count
        }
    }
}
