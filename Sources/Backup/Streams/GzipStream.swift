internal import CMartletZlib

/// Decompresses a gzip file (RFC 1952) piece by piece with zlib. The file may have several gzip members.
final class GzipStream: Decompression {
    /// zlib's `windowBits` parameter: 15 selects the largest history buffer, and adding 16 selects the gzip wrapper.
    private static let windowBits: Int32 = 15 + 16

    private(set) var hasEnded: Bool = false
    // SAFETY: zlib keeps the stream's address, so it is allocated; `deinit` frees it.
    private let stream: UnsafeMutablePointer<z_stream> = .allocate(capacity: 1)
    private var output: [UInt8] = Array(repeating: 0, count: 128 << 10)

    init() {
        stream.initialize(to: z_stream())
        let result: Int32 = inflateInit2_(stream, Self.windowBits, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        precondition(result == Z_OK, "zlib: out of memory")
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    func process(_ input: [UInt8], emit: ([UInt8]) throws -> Void) throws {
        var consumed: Int = 0
        while !hasEnded || input.dropFirst(consumed).first == 0x1F {
            if hasEnded { inflateReset(stream) }
            // SAFETY: both pointers are used only inside the closures, and zlib gets the counts of what they point at.
            let (result, read, written): (Int32, Int, Int) = input[consumed...].withUnsafeBufferPointer { source in
                output.withUnsafeMutableBufferPointer { target in
                    let offered: UInt32 = UInt32(clamping: source.count)
                    stream.pointee.next_in = UnsafeMutablePointer(mutating: source.baseAddress)
                    stream.pointee.avail_in = offered
                    stream.pointee.next_out = target.baseAddress
                    stream.pointee.avail_out = UInt32(target.count)
                    let result: Int32 = inflate(stream, Z_NO_FLUSH)
                    return (
                        result, Int(offered - stream.pointee.avail_in), target.count - Int(stream.pointee.avail_out)
                    )
                }
            }
            guard [Z_OK, Z_STREAM_END, Z_BUF_ERROR].contains(result) else {
                throw MalformedBytes(stream.pointee.msg.map { String(cString: $0) } ?? "zlib's error \(result)")
            }
            consumed += read
            hasEnded = result == Z_STREAM_END
            if written > 0 { try emit(Array(output[..<written])) }
            if consumed == input.count, written < output.count { return }
        }
        guard consumed == input.count else { throw MalformedBytes("there are bytes behind its end") }
    }
}
