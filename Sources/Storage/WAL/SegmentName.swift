package import Base

/// The name of a segment: its sequence number and the index of the first entry that it may hold, as `%016x-%016x.wal`.
package struct SegmentName: Hashable, Comparable, Sendable, CustomStringConvertible {
    package var sequence: UInt64
    package var index: LogIndex

    package static func < (a: SegmentName, b: SegmentName) -> Bool {
        a.sequence != b.sequence ? a.sequence < b.sequence : a.index < b.index
    }

    package init(sequence: UInt64, index: LogIndex) {
        self.sequence = sequence
        self.index = index
    }

    /// Parses the file name of a segment. Returns nil if the name does not have the segment format.
    package init?(_ name: String) {
        let text = Array(name.utf8)
        guard text.count == 37, text[16] == UInt8(ascii: "-"), text[33...].elementsEqual(".wal".utf8),
            let sequence = Hexadecimal.bytes(text[0..<16]), let index = Hexadecimal.bytes(text[17..<33])
        else { return nil }
        self.init(sequence: UInt64(bigEndianBytes: sequence), index: LogIndex(UInt64(bigEndianBytes: index)))
    }

    package var description: String {
        "\(Hexadecimal.padded(sequence))-\(Hexadecimal.padded(index.rawValue)).wal"
    }
}

/// Returns the path of the file `name` in `directory`.
func join(_ directory: String, _ name: String) -> String {
    assert(!directory.isEmpty, "an empty path would be the root directory")
    return directory + "/" + name
}
