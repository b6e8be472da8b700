internal import CMartletZstd

/// Compresses a stream into one Zstandard frame (RFC 8878) with a checksum. Call `process` for each piece, with
/// `isLast` for the final one.
package final class ZstdCompression {
    // SAFETY: the library's context, which `deinit` frees.
    private let context: OpaquePointer? = ZSTD_createCCtx()
    private var output: [UInt8] = Array(repeating: 0, count: ZSTD_CStreamOutSize())

    /// Creates a compressor.
    /// - Parameter threads: the number of worker threads. With 0, or if the library was built without threads, the
    ///   caller's thread compresses.
    package init(threads: Int32) {
        precondition(context != nil, "zstd: out of memory")
        ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, 1)
        ZSTD_CCtx_setParameter(context, ZSTD_c_checksumFlag, 1)
        ZSTD_CCtx_setParameter(context, ZSTD_c_nbWorkers, threads)
    }

    deinit { ZSTD_freeCCtx(context) }

    package func process(_ input: [UInt8], isLast: Bool = false, emit: ([UInt8]) throws -> Void) throws {
        var consumed: Int = 0
        while true {
            let (left, written): (Int, Int) = try step(input, &consumed, &output) {
                ZSTD_compressStream2(context, &$0, &$1, isLast ? ZSTD_e_end : ZSTD_e_continue)
            }
            if written > 0 { try emit(Array(output[..<written])) }
            if isLast ? left == 0 : consumed == input.count { return }
        }
    }
}

/// Decompresses Zstandard frames, and ignores skippable frames.
final class ZstdDecompression: Decompression {
    private(set) var hasEnded: Bool = false
    // SAFETY: the library's context, which `deinit` frees.
    private let context: OpaquePointer? = ZSTD_createDCtx()
    private var output: [UInt8] = Array(repeating: 0, count: ZSTD_DStreamOutSize())

    init() { precondition(context != nil, "zstd: out of memory") }

    deinit { ZSTD_freeDCtx(context) }

    func process(_ input: [UInt8], emit: ([UInt8]) throws -> Void) throws {
        var consumed: Int = 0
        while true {
            let (hint, written): (Int, Int) = try step(input, &consumed, &output) {
                ZSTD_decompressStream(context, &$0, &$1)
            }
            hasEnded = hint == 0
            if written > 0 { try emit(Array(output[..<written])) }
            if consumed == input.count, hasEnded || written < output.count { return }
        }
    }
}

private func step(
    _ input: [UInt8], _ consumed: inout Int, _ output: inout [UInt8],
    _ call: (inout ZSTD_outBuffer, inout ZSTD_inBuffer) -> Int
) throws -> (result: Int, written: Int) {
    // SAFETY: both pointers are used only inside the closures, and the library gets the counts of what they point at.
    let (result, written): (Int, Int) = input.withUnsafeBytes { source in
        output.withUnsafeMutableBytes { target in
            var from: ZSTD_inBuffer = ZSTD_inBuffer(src: source.baseAddress, size: source.count, pos: consumed)
            var to: ZSTD_outBuffer = ZSTD_outBuffer(dst: target.baseAddress, size: target.count, pos: 0)
            let result: Int = call(&to, &from)
            consumed = from.pos
            return (result, to.pos)
        }
    }
    guard ZSTD_isError(result) == 0 else { throw MalformedBytes("zstd: " + String(cString: ZSTD_getErrorName(result))) }
    return (result, written)
}
