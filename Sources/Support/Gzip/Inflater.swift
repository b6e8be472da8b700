internal import CMartletZlib

/// Decompresses one gzip member (RFC 1952) at a time with zlib.
///
/// Call ``step(_:)`` with the input that is not consumed yet, until the member has ended. Then call ``reset()`` if
/// another member follows. The caller limits the output, and decides what truncation and trailing bytes mean.
package final class Inflater {
    /// The state of the member after a step.
    package enum Outcome: Equatable {
        /// The step has made progress, and the member continues.
        case advanced
        /// The member is complete, and its checksum is right.
        case memberEnded
        /// No progress is possible without more input.
        case needsInput
        /// The input is invalid. The value is zlib's reason.
        case corrupt(String)
    }

    /// The result of one call of ``Inflater/step(_:)``.
    package struct Step {
        package let outcome: Outcome
        /// The number of input bytes that the step has used.
        package let consumed: Int
        /// The decompressed bytes. They share the inflater's buffer, which is copied if they outlive the next step.
        package let output: ArraySlice<UInt8>
    }

    // SAFETY: zlib keeps the stream's address, so it is allocated; `deinit` frees it.
    private let stream: UnsafeMutablePointer<z_stream> = .allocate(capacity: 1)
    private var buffer: [UInt8]

    /// Creates an inflater whose steps each return at most `outputBytes` bytes.
    package init(outputBytes: Int) {
        buffer = Array(repeating: 0, count: outputBytes)
        stream.initialize(to: z_stream())
        let result: Int32 = inflateInit2_(stream, Gzip.windowBits, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        precondition(result == Z_OK, "zlib: out of memory")
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    /// Prepares the inflater for the next member.
    package func reset() {
        let result: Int32 = inflateReset(stream)
        precondition(result == Z_OK, "zlib: the stream is not initialised")
    }

    /// Decompresses until the input is used up, the output is full, the member ends or an error is found.
    package func step(_ input: ArraySlice<UInt8>) -> Step {
        let offered: UInt32 = UInt32(clamping: input.count)
        // SAFETY: both pointers are used only inside the closures, and zlib gets the counts of what they point at.
        let result: Int32 = input.withUnsafeBufferPointer { source in
            buffer.withUnsafeMutableBufferPointer { target in
                stream.pointee.next_in = UnsafeMutablePointer(mutating: source.baseAddress)
                stream.pointee.avail_in = offered
                stream.pointee.next_out = target.baseAddress
                stream.pointee.avail_out = UInt32(target.count)
                return inflate(stream, Z_NO_FLUSH)
            }
        }
        let outcome: Outcome =
            switch result {
            case Z_OK: .advanced
            case Z_STREAM_END: .memberEnded
            case Z_BUF_ERROR: .needsInput
            default: .corrupt(stream.pointee.msg.map { String(cString: $0) } ?? "zlib's error \(result)")
            }
        return Step(
            outcome: outcome, consumed: Int(offered - stream.pointee.avail_in),
            output: buffer.dropLast(Int(stream.pointee.avail_out)))
    }
}
