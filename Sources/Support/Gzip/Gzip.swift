internal import CMartletZlib

/// Compresses and decompresses the gzip format (RFC 1952) with zlib, for data that is in memory as a whole.
/// ``Inflater`` decompresses data that arrives in pieces.
package enum Gzip {
    package enum Failure: Error {
        /// The decompressed data exceeds the caller's size limit. The value is the size that the gzip trailer states,
        /// but at least the limit plus one.
        case tooLarge(Int)
        case corrupt(String)
    }

    private static let chunkBytes: Int = 16 << 10
    /// zlib's `windowBits` parameter: 15 selects the largest history buffer, and adding 16 selects the gzip wrapper.
    static let windowBits: Int32 = 15 + 16

    /// - Throws: ``Failure/tooLarge(_:)`` as soon as more than `limit` bytes come out.
    package static func decompress(_ input: [UInt8], limit: Int) throws(Failure) -> [UInt8] {
        let inflater = Inflater(outputBytes: chunkBytes)
        var output: [UInt8] = []
        var consumed = 0
        while true {
            let step = inflater.step(input[consumed...])
            consumed += step.consumed
            if output.count + step.output.count > limit { throw .tooLarge(max(trailerSize(input), limit + 1)) }
            output.append(contentsOf: step.output)
            switch step.outcome {
            case .advanced:
                continue
            case .memberEnded:
                if consumed == input.count { return output }
                // A gzip file may consist of several concatenated gzip streams. Start to read the next one.
                inflater.reset()
            case .needsInput:
                throw .corrupt("unexpected EOF")
            case .corrupt:
                throw .corrupt(output.isEmpty && consumed <= 10 ? "gzip: invalid header" : "gzip: corrupt input")
            }
        }
    }

    /// Returns `input` compressed as a single gzip stream.
    package static func compress(_ input: [UInt8], isFast: Bool = false) -> [UInt8] {
        var stream = z_stream()
        let started = deflateInit2_(
            &stream, isFast ? Z_BEST_SPEED : Z_DEFAULT_COMPRESSION, Z_DEFLATED, windowBits, 8, Z_DEFAULT_STRATEGY,
            ZLIB_VERSION,
            Int32(MemoryLayout<z_stream>.size))
        precondition(started == Z_OK, "zlib: out of memory")
        defer { deflateEnd(&stream) }
        var output = [UInt8](repeating: 0, count: Int(deflateBound(&stream, UInt(input.count))) + 18)
        // SAFETY: both pointers are used only inside the closures, and zlib gets their sizes. `deflateBound` makes the
        // output large enough for a single call.
        let count = input.withUnsafeBufferPointer { source in
            output.withUnsafeMutableBufferPointer { target in
                stream.next_in = UnsafeMutablePointer(mutating: source.baseAddress)
                stream.avail_in = UInt32(source.count)
                stream.next_out = target.baseAddress
                stream.avail_out = UInt32(target.count)
                let result = deflate(&stream, Z_FINISH)
                precondition(result == Z_STREAM_END, "deflateBound was too small")
                return target.count - Int(stream.avail_out)
            }
        }
        return Array(output[..<count])
    }

    /// Returns the uncompressed size that is stated in the last four bytes of gzip data (ISIZE, little-endian). For
    /// concatenated gzip streams, that size covers only the last one.
    private static func trailerSize(_ input: [UInt8]) -> Int {
        guard input.count >= 18 else { return 0 }
        return input.suffix(4).reversed().reduce(0) { $0 << 8 | Int($1) }
    }
}
