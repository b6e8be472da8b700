internal import MartletPlatformLinux
internal import Platform

/// A compression or an encryption, which the first bytes of a file tell.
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

    /// Passes a source's bytes to `take`, decrypted and decompressed as far as they need it.
    /// - Throws: `MalformedBytes`, at the latest behind the last piece.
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

protocol Decompression: AnyObject {
    /// Whether the input so far is whole, and its checksum verified.
    var hasEnded: Bool { get }
    /// - Throws: `MalformedBytes`, and what `emit` throws.
    func process(_ input: [UInt8], emit: ([UInt8]) throws -> Void) throws
}
