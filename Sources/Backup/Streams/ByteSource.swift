internal import MartletPlatformLinux
internal import Platform

/// Bytes that are read once, from the first to the last. A call may block.
package protocol ByteSource: AnyObject {
    /// The next piece; empty at the end.
    func next() throws -> [UInt8]
}

/// The bytes are not what their format demands.
package struct MalformedBytes: Error, CustomStringConvertible {
    package static let cutShort: MalformedBytes = MalformedBytes("it is cut short")

    package let description: String

    package init(_ description: String) { self.description = description }
}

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
        // Many readers want only a header.
        let count: Int = Int(min(size - offset, offset == 0 ? 4096 : Self.pieceBytes))
        let piece: [UInt8] = count > 0 ? try file.read(at: offset, count: count) : []
        offset += Int64(piece.count)
        return piece
    }
}

/// Gives another source's bytes in the amounts that a reader wants.
package final class BufferedSource: ByteSource {
    private let source: (any ByteSource)?
    private var held: ArraySlice<UInt8> = []
    private var hasEnded: Bool = false

    package init(_ source: any ByteSource) { self.source = source }

    package init(holding bytes: [UInt8]) {
        source = nil
        held = bytes[...]
    }

    /// Fewer only at the end. They stay to be read.
    package func peek(_ count: Int) throws -> [UInt8] {
        try fill(count)
        return Array(held.prefix(count))
    }

    /// Fewer only at the end.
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
