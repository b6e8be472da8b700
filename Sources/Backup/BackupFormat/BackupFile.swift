internal import Base
internal import MartletOperations
internal import MartletStreams
package import Platform

/// Reads one file of a backup, which consists of a header and compressed, checksummed content. The initializer decodes
/// the header, and `read` streams the content. Format: docs/formats/backup.md.
package struct BackupFile {
    package let header: BackupHeader
    let path: String
    private let input: BufferedSource

    package init(_ path: String) throws {
        try self.init(Self.asDamage(of: path) { try FileSource(path) }, path: path, identities: [])
    }

    init(_ source: any ByteSource, path: String, identities: [AgeIdentity]) throws {
        self.path = path
        (input, header) = try Self.asDamage(of: path) {
            var input: BufferedSource = BufferedSource(source)
            if path.hasSuffix(BackupName.encrypted) {
                guard !identities.isEmpty else {
                    throw OperationError("\(path) is encrypted: name the file of its key with --identity")
                }
                input = BufferedSource(try AgeDecryption(input, with: identities))
            }
            let length: Int = try BackupHeader.length(of: input.peek(BackupHeader.leastBytes))
            return (input, try BackupHeader(decoding: input.peek(length), path: path))
        }
    }

    /// Passes the uncompressed content to `take` in pieces. Call this method only once per opened file.
    /// - Throws: `BackupDamage`, possibly only after the last piece, or any error that `take` throws.
    package func read(_ take: ([UInt8]) throws -> Void) throws {
        var left: Int64 = header.contentBytes
        var refusal: (any Error)?
        var tail: [UInt8] = []
        do {
            try Self.asDamage(of: path) {
                try Packing.unpack(input, with: []) { piece in
                    guard piece.count <= left else { throw damage("its content is longer than its header says") }
                    left -= Int64(piece.count)
                    tail = Array((tail + piece.suffix(8)).suffix(8))
                    do { try take(piece) } catch {
                        refusal = error
                        throw error
                    }
                }
            }
        } catch {
            // An error of `take`, such as a full disk, must not be reported as damage of this file.
            throw refusal ?? error
        }
        guard left == 0 else { throw damage("it is cut short") }
        guard header.kind == .snapshot, let before = header.chainBefore else { return }
        guard ChainLink.extend(before, bySnapshotEnding: tail, of: header.position.time) == header.position.chain else {
            throw damage("its content is not what its link names")
        }
    }

    package func damage(_ reason: String) -> BackupDamage { BackupDamage(path: path, reason: reason) }

    private static func asDamage<Value>(of path: String, _ body: () throws -> Value) throws -> Value {
        do { return try body() } catch let error as MalformedBytes {
            throw BackupDamage(path: path, reason: error.description)
        } catch let error as DiskError {
            throw BackupDamage(error, of: path)
        }
    }
}

extension BackupDamage {
    /// Creates the error for a file that cannot be opened or read. Unless the file is missing, it may be intact and
    /// become readable later.
    package init(_ error: DiskError, of path: String) {
        let isMissing = error.reason == .notFound
        self.init(path: path, reason: error.reason.text, isMissing: isMissing, isUnavailable: !isMissing)
    }
}
