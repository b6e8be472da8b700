internal import Base
package import NIOCore

/// The user and the address that a call came from, for the audit log and the activity counters.
package struct CallOrigin {
    package enum User {
        case none
        case name(String)
        case bytes([UInt8])
        /// The user of one of etcd's "simple" auth tokens. The token is random text, so the member must look up the
        /// name.
        case holder(TokenHolder)

        /// Appends the user's name, or its first `limit` bytes.
        func append(to out: inout [UInt8], limit: Int) {
            switch self {
            case .none: break
            case .name(let name): out.append(contentsOf: name.utf8.prefix(limit))
            case .bytes(let name): out.append(contentsOf: name.prefix(limit))
            case .holder(let holder): out.append(contentsOf: holder.name.prefix(limit))
            }
        }
    }

    package var address: ClientAddress
    package var user: User

    package init(address: ClientAddress = ClientAddress(nil), user: User = .none) {
        self.address = address
        self.user = user
    }
}

/// A placeholder for the user of a simple token, whose name is filled in when the member reports it. Used on one event
/// loop only.
package final class TokenHolder {
    /// The user's name, which is empty until the member has reported it.
    var name: [UInt8] = []
    /// The earliest time to ask the member again who the token's user is. It is nil while a lookup is in flight, and
    /// once the name is known.
    var retry: NIODeadline? = .uptimeNanoseconds(0)
}

/// A client's IP address and port. The value holds no references, so it can outlive its connection and is cheap to
/// copy.
package struct ClientAddress: Equatable {
    static let byteCount: Int = 18
    private static let mappedIPv4: UInt128 = 0xFFFF << 32

    /// The IPv6 address, or the IPv4 address mapped into IPv6. It is 0 for a Unix socket.
    private var host: UInt128 = 0
    private var port: UInt16 = 0

    package init(_ address: SocketAddress?) {
        guard let address, let number = address.port else { return }
        port = UInt16(truncatingIfNeeded: number)
        let isIPv4: Bool = if case .v4 = address { true } else { false }
        // SAFETY: the loads lie within `sockaddr_in` and `sockaddr_in6`. NIO gives the host otherwise only as text.
        host = address.withSockAddr { socket, _ in
            let bytes: UnsafeRawPointer = UnsafeRawPointer(socket)
            return isIPv4
                ? Self.mappedIPv4 | UInt128(UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: 4, as: UInt32.self)))
                : UInt128(bigEndian: bytes.loadUnaligned(fromByteOffset: 8, as: UInt128.self))
        }
    }

    /// Decodes an address from the start of `bytes`, in the format of ``append(to:)``.
    init(bytes: [UInt8]) {
        port = UInt16(bytes[0]) << 8 | UInt16(bytes[1])
        host = bytes[2..<Self.byteCount].reduce(0) { $0 << 8 | UInt128($1) }
    }

    /// Appends the binary form of the address: the port in two bytes, then the host in 16.
    func append(to out: inout [UInt8]) {
        out.append(UInt8(port >> 8))
        out.append(UInt8(port & 0xFF))
        out.append(bigEndian: host)
    }

    /// The address as text, such as `127.0.0.1:40000`, `[::1]:40000` or `unix`. A port of 0 is left out.
    package var text: String {
        var out: [UInt8] = []
        appendText(to: &out)
        return String(decoding: out, as: UTF8.self)
    }

    func appendText(to out: inout [UInt8]) {
        if host == 0 { return out.append(literal: "unix") }
        if host >> 32 == Self.mappedIPv4 >> 32 {
            for index in 0..<4 {
                if index > 0 { out.append(UInt8(ascii: ".")) }
                out.append(decimal: UInt64(UInt8(truncatingIfNeeded: host >> (24 - 8 * index))))
            }
        } else {
            var bytes: [UInt8] = []
            append(to: &bytes)
            let address: SocketAddress? = try? SocketAddress(packedIPAddress: ByteBuffer(bytes: bytes[2...]), port: 0)
            out += "[\(address?.ipAddress ?? "")]".utf8
        }
        guard port != 0 else { return }
        out.append(UInt8(ascii: ":"))
        out.append(decimal: UInt64(port))
    }
}
