// The framing of messages, the status and the timeout are part of this module's interface.
@_exported public import MartletGRPC
internal import MartletGzip

extension MessageReader {
    /// The complete message, decompressed if need be.
    /// - Parameters:
    ///   - encoding: the `grpc-encoding` of the headers.
    ///   - limit: the most bytes that decompression may give.
    package consuming func message(encoding: MessageEncoding, limit: Int) throws(GRPCStatus) -> [UInt8] {
        switch format {
        case 0:
            return bytes
        case 1:
            guard encoding == .gzip else {
                throw GRPCStatus(
                    code: GRPCStatus.internal, message: "grpc: compressed flag set with identity or empty encoding")
            }
            do throws(Gzip.Failure) {
                return try Gzip.decompress(bytes, limit: limit)
            } catch {
                switch error {
                case .tooLarge(let size):
                    throw .messageTooLarge(size, limit: limit)
                case .corrupt(let reason):
                    throw GRPCStatus(
                        code: GRPCStatus.internal, message: "grpc: failed to decompress the received message: \(reason)"
                    )
                }
            }
        default:
            throw .unexpectedFormat(format)
        }
    }
}

/// The compression format of the gRPC messages that have their compressed flag set.
package enum MessageEncoding {
    case identity
    case gzip
}

/// A response message, ready to be sent. It is compressed if the request was, and if compression is worth the event
/// loop's time. gRPC lets a server leave any message uncompressed.
struct OutgoingPayload {
    /// The message sizes, in bytes, that are compressed. Smaller messages gain nothing, and a larger one would delay
    /// the loop's other calls by over 100 ms.
    private static let compressedSizes: ClosedRange<Int> = 256...(4 << 20)

    let bytes: ArraySlice<UInt8>
    let isCompressed: Bool

    init(_ message: ArraySlice<UInt8>, encoding: MessageEncoding) {
        isCompressed = encoding == .gzip && Self.compressedSizes.contains(message.count)
        bytes = isCompressed ? Gzip.compress(Array(message), isFast: true)[...] : message
    }
}
