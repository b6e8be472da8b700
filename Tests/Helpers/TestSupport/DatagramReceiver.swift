import Foundation

/// A Unix socket that receives datagrams, such as systemd's sockets for notifications and for the journal. NIO does not
/// read datagrams from senders without an address.
package final class DatagramReceiver: Sendable {
    private let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_NONBLOCK.rawValue), 0)

    /// - Parameter path: shorter than 108 bytes; the file must not exist.
    package init(at path: String) throws {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        guard path.utf8.count < MemoryLayout.size(ofValue: address.sun_path) else { throw POSIXError(.ENAMETOOLONG) }
        // SAFETY: the path is shorter than the field, whose last byte stays zero, and the kernel reads the address.
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        let result = withUnsafeBytes(of: &address) { bytes in
            bind(descriptor, bytes.assumingMemoryBound(to: sockaddr.self).baseAddress, socklen_t(bytes.count))
        }
        guard result == 0 else { throw POSIXError(POSIXErrorCode(rawValue: errno) ?? .EIO) }
    }

    deinit { close(descriptor) }

    /// The next datagram; nil if none arrives within ``patience``.
    package func next() async throws -> String? {
        var text = [UInt8](repeating: 0, count: 64 << 10)
        var count = 0
        let hasArrived = await becomesTrue {
            count = recv(descriptor, &text, 64 << 10, 0)
            return count > 0
        }
        return hasArrived ? String(decoding: text[..<count], as: UTF8.self) : nil
    }
}
