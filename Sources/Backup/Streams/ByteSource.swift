internal import MartletPlatformLinux
internal import Platform

/// A stream of bytes that is read once, from start to end, by calling `next` until it returns nothing. A call may
/// block.
package protocol ByteSource: AnyObject {
    /// Returns the next piece of the stream, or an empty array at the end.
    func next() throws -> [UInt8]
}

/// The error for input that does not follow its format.
package struct MalformedBytes: Error, CustomStringConvertible {
    package static let cutShort: MalformedBytes = MalformedBytes("it is cut short")

    package let description: String

    package init(_ description: String) { self.description = description }
}

/// A source that reads a local file.
package final class FileSource: ByteSource {
    private static let pieceBytes: Int64 = 1 << 20

    package let size: Int64
    private let file: any DiskFile
    private var offset: Int64 = 0

    package init(_ path: String) throws {
        file = try LinuxDisk().open(path, .read)
        size = try file.size()
    }

    package func next() throws -> [UInt8] {
        // The first piece is small, because many readers want only the file's header.
        let count: Int = Int(min(size - offset, offset == 0 ? 4096 : Self.pieceBytes))
        let piece: [UInt8] = count > 0 ? try file.read(at: offset, count: count) : []
        offset += Int64(piece.count)
        return piece
    }
}

/// Buffers another source, so that a reader can look ahead and take exact numbers of bytes.
package final class BufferedSource: ByteSource {
    private let source: (any ByteSource)?
    private var held: ArraySlice<UInt8> = []
    private var hasEnded: Bool = false

    package init(_ source: any ByteSource) { self.source = source }

    package init(holding bytes: [UInt8]) {
        source = nil
        held = bytes[...]
    }

    /// Returns the next `count` bytes without consuming them. It returns fewer only at the end of the stream.
    package func peek(_ count: Int) throws -> [UInt8] {
        try fill(count)
        return Array(held.prefix(count))
    }

    /// Consumes and returns the next `count` bytes. It returns fewer only at the end of the stream.
    package func take(_ count: Int) throws -> [UInt8] {
        let bytes: [UInt8] = try peek(count)
        held = held.dropFirst(bytes.count)
        return bytes
    }

    package func next() throws -> [UInt8] {
        if held.isEmpty { return hasEnded ? [] : try source?.next() ?? [] }
        return try take(held.count)
    }

    private func fill(_ count: Int) throws {
        guard held.count < count, !hasEnded else { return }
        var bytes: [UInt8] = Array(held)
        defer { held = bytes[...] }
        while bytes.count < count, !hasEnded {
            let piece: [UInt8] = try source?.next() ?? []
            hasEnded = piece.isEmpty
            bytes += piece
        }
    }
}
