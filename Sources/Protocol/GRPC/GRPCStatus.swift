internal import Base

/// The outcome of a failed call: a gRPC status code and a human-readable message.
///
/// The codes are those of <https://grpc.github.io/grpc/core/md_doc_statuscodes.html>.
public struct GRPCStatus: Error, Equatable, Sendable, CustomStringConvertible {
    /// The gRPC status code, from 0 to 16. Other values are passed on unchanged.
    public var code: UInt8
    public var message: String

    public init(code: UInt8, message: String) {
        self.code = code
        self.message = message
    }

    @inlinable public static var ok: UInt8 { 0 }
    @inlinable public static var cancelled: UInt8 { 1 }
    @inlinable public static var unknown: UInt8 { 2 }
    @inlinable public static var invalidArgument: UInt8 { 3 }
    @inlinable public static var deadlineExceeded: UInt8 { 4 }
    @inlinable public static var permissionDenied: UInt8 { 7 }
    @inlinable public static var resourceExhausted: UInt8 { 8 }
    @inlinable public static var unimplemented: UInt8 { 12 }
    @inlinable public static var `internal`: UInt8 { 13 }
    @inlinable public static var unavailable: UInt8 { 14 }
    @inlinable public static var unauthenticated: UInt8 { 16 }

    package static let success = GRPCStatus(code: ok, message: "")

    public var description: String { "grpc status \(code): \(message)" }
}

/// Encodes and decodes the `grpc-message` header: UTF-8 in which `%` and all bytes but printable ASCII are
/// percent-encoded.
package enum PercentEncoding {
    package static func encode(_ message: String) -> [UInt8] {
        let utf8 = message.utf8
        var result: [UInt8] = []
        result.reserveCapacity(utf8.count)
        for byte in utf8 {
            if byte >= 0x20 && byte <= 0x7e && byte != UInt8(ascii: "%") {
                result.append(byte)
            } else {
                result.append(UInt8(ascii: "%"))
                result.append(digit(byte >> 4))
                result.append(digit(byte & 15))
            }
        }
        return result
    }

    /// Decodes a header value. Invalid escapes are left unchanged, as the gRPC specification requires.
    package static func decode(_ bytes: [UInt8]) -> String {
        String(decoding: PercentDecoder(bytes).lenient(), as: UTF8.self)
    }

    private static func digit(_ nibble: UInt8) -> UInt8 {
        nibble < 10 ? UInt8(ascii: "0") + nibble : UInt8(ascii: "A") + nibble - 10
    }
}
