internal import CMartletZlib

/// One gzip member (RFC 1952), compressed or decompressed by zlib in pieces.
final class GzipStream {
    enum Direction { case compressing, decompressing }

    struct Failure: Error { let reason: String }

    /// zlib's largest window; + 16 selects the gzip wrapper.
    private static let windowBits: Int32 = 15 + 16

    /// Whether the member's trailer has been written, or read and verified.
    private(set) var hasEnded: Bool = false
    private let direction: Direction
    // SAFETY: zlib keeps the stream's address, so it is allocated; `deinit` frees it.
    private let stream: UnsafeMutablePointer<z_stream> = .allocate(capacity: 1)
    private var output: [UInt8]

    /// - Parameter pieceBytes: the most that is emitted at once.
    init(_ direction: Direction, pieceBytes: Int) {
        self.direction = direction
        output = Array(repeating: 0, count: pieceBytes)
        stream.initialize(to: z_stream())
        let size: Int32 = Int32(MemoryLayout<z_stream>.size)
        let result: Int32 =
            direction == .compressing
            ? deflateInit2_(
                stream, Z_BEST_SPEED, Z_DEFLATED, Self.windowBits, 8, Z_DEFAULT_STRATEGY, ZLIB_VERSION, size)
            : inflateInit2_(stream, Self.windowBits, ZLIB_VERSION, size)
        precondition(result == Z_OK, "zlib: out of memory")
    }

    deinit {
        _ = direction == .compressing ? deflateEnd(stream) : inflateEnd(stream)
        stream.deallocate()
    }

    /// - Parameter isLast: ends the member that is being compressed.
    /// - Throws: `Failure` for input that is no gzip member, or goes on behind it; and what `emit` throws.
    func process(_ input: [UInt8], isLast: Bool = false, emit: ([UInt8]) throws -> Void) throws {
        var consumed: Int = 0
        while !hasEnded {
            // SAFETY: both pointers are used only inside the closures, and zlib gets the counts of what they point at.
            let (result, read, written): (Int32, Int, Int) = input[consumed...].withUnsafeBufferPointer { source in
                output.withUnsafeMutableBufferPointer { target in
                    let offered: UInt32 = UInt32(clamping: source.count)
                    stream.pointee.next_in = UnsafeMutablePointer(mutating: source.baseAddress)
                    stream.pointee.avail_in = offered
                    stream.pointee.next_out = target.baseAddress
                    stream.pointee.avail_out = UInt32(target.count)
                    let flush: Int32 = isLast && offered == source.count ? Z_FINISH : Z_NO_FLUSH
                    let result: Int32 = direction == .compressing ? deflate(stream, flush) : inflate(stream, Z_NO_FLUSH)
                    return (
                        result, Int(offered - stream.pointee.avail_in), target.count - Int(stream.pointee.avail_out)
                    )
                }
            }
            guard [Z_OK, Z_STREAM_END, Z_BUF_ERROR].contains(result) else {
                throw Failure(reason: stream.pointee.msg.map { String(cString: $0) } ?? "zlib's error \(result)")
            }
            consumed += read
            hasEnded = result == Z_STREAM_END
            if written > 0 { try emit(Array(output[..<written])) }
            if consumed == input.count, written < output.count, !isLast { return }
        }
        guard consumed == input.count else { throw Failure(reason: "there are bytes behind its end") }
    }
}
