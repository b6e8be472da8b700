package import NIOCore

/// Classifies the first message of a TLS client by whether it offers to resume a session. The format is in RFC 8446
/// sections 4.1.2, 4.2.11 and 5.1, and in RFC 5077.
package enum ClientHello: Equatable {
    /// The message has not arrived completely yet.
    case incomplete
    /// The client requests a new session.
    case new
    /// The client offers to resume a session, or the message cannot be parsed.
    case mayResume

    /// - Parameters:
    ///   - bytes: all bytes received from the client so far.
    ///   - allowsTLS13: whether the server supports TLS 1.3. If the client does too, its session ID is a dummy value
    ///     and does not ask for resumption.
    package init(_ bytes: ByteBuffer, allowsTLS13: Bool) {
        var records = bytes
        var message = ByteBuffer()
        var length: Int?
        while true {
            if length == nil, let header = message.readInteger(as: UInt32.self) {
                guard header >> 24 == Self.clientHello, header & 0xFF_FFFF <= Self.longest else {
                    self = .mayResume
                    return
                }
                length = Int(header & 0xFF_FFFF)
            }
            if let length, var body = message.readSlice(length: length) {
                self = Self.requestsNewSession(&body, allowsTLS13: allowsTLS13) == true ? .new : .mayResume
                return
            }
            guard let type = records.readInteger(as: UInt8.self) else { break }
            guard type == Self.handshakeRecord else {
                self = .mayResume
                return
            }
            // The record's version field is read and ignored.
            guard records.readInteger(as: UInt16.self) != nil, let size = records.readInteger(as: UInt16.self),
                var fragment = records.readSlice(length: Int(size))
            else { break }
            message.writeBuffer(&fragment)
        }
        self = bytes.readableBytes < TLSLimits.helloBytes ? .incomplete : .mayResume
    }

    private static let handshakeRecord: UInt8 = 22
    private static let clientHello: UInt32 = 1
    /// The longest message that BoringSSL accepts, in bytes.
    private static let longest: UInt32 = 16384
    private static let sessionTicket: UInt16 = 35
    private static let preSharedKey: UInt16 = 41
    private static let supportedVersions: UInt16 = 43
    private static let tls13: UInt16 = 0x0304

    /// Returns whether the body of a ClientHello asks for a new session, or nil if the body is malformed.
    private static func requestsNewSession(_ body: inout ByteBuffer, allowsTLS13: Bool) -> Bool? {
        // The body starts with the version and the random bytes, the session ID, the cipher suites and the compression
        // methods.
        guard body.readSlice(length: 2 + 32) != nil, let session = body.readLengthPrefixedSlice(as: UInt8.self),
            body.readLengthPrefixedSlice(as: UInt16.self) != nil, body.readLengthPrefixedSlice(as: UInt8.self) != nil
        else { return nil }
        var speaksTLS13 = false
        if body.readableBytes > 0 {
            guard var extensions = body.readLengthPrefixedSlice(as: UInt16.self), body.readableBytes == 0 else {
                return nil
            }
            while extensions.readableBytes > 0 {
                guard let type = extensions.readInteger(as: UInt16.self),
                    var value = extensions.readLengthPrefixedSlice(as: UInt16.self)
                else { return nil }
                switch type {
                case preSharedKey: return false
                // An empty session ticket only means that the client supports tickets.
                case sessionTicket where value.readableBytes > 0: return false
                case supportedVersions:
                    guard var versions = value.readLengthPrefixedSlice(as: UInt8.self) else { return nil }
                    while let version = versions.readInteger(as: UInt16.self) {
                        if version == tls13 { speaksTLS13 = true }
                    }
                default: break
                }
            }
        }
        return session.readableBytes == 0 || (speaksTLS13 && allowsTLS13)
    }
}
