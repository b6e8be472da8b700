internal import MartletPlatformLinux
internal import Platform

/// The compression or encryption of a file, which is detected from the file's first bytes.
package enum Packing: String {
    case gzip, zstd, age

    static let magicBytes: Int = 19

    init?(of start: [UInt8]) {
        let isSkippable: Bool = start.dropFirst().starts(with: [0x2A, 0x4D, 0x18]) && start[0] >> 4 == 5
        if start.starts(with: [0x1F, 0x8B]) {
            self = .gzip
        } else if start.starts(with: [0x28, 0xB5, 0x2F, 0xFD]) || isSkippable {
            self = .zstd
        } else if start.starts(with: "age-encryption.org/".utf8) {
            self = .age
        } else {
            return nil
        }
    }

    package static func ofFile(_ path: String) throws -> Packing? {
        Packing(of: try LinuxDisk().open(path, .read).read(at: 0, count: magicBytes))
    }

    /// Passes a source's bytes to `take`, after decrypting and decompressing them if they are encrypted or compressed.
    /// - Throws: `MalformedBytes`, possibly only after the last piece.
    package static func unpack(_ source: any ByteSource, with identities: [AgeIdentity], take: ([UInt8]) throws -> Void)
        throws
    {
        var input: BufferedSource = BufferedSource(source)
        if Packing(of: try input.peek(magicBytes)) == .age {
            input = BufferedSource(try AgeDecryption(input, with: identities))
        }
        let stream: (any Decompression)? =
            switch Packing(of: try input.peek(magicBytes)) {
            case .gzip: GzipStream()
            case .zstd: ZstdDecompression()
            case .age, nil: nil
            }
        while case let piece = try input.next(), !piece.isEmpty {
            try stream?.process(piece, emit: take) ?? take(piece)
        }
        if stream?.hasEnded == false { throw MalformedBytes.cutShort }
    }
}

/// A streaming decompressor, which is given its input piece by piece.
protocol Decompression: AnyObject {
    /// Whether the input so far is a complete compressed stream, and its checksum has been verified.
    var hasEnded: Bool { get }
    /// Decompresses the next piece of input, and passes the output to `emit`.
    /// - Throws: `MalformedBytes`, or any error that `emit` throws.
    func process(_ input: [UInt8], emit: ([UInt8]) throws -> Void) throws
}
