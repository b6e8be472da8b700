internal import Base
internal import MartletBackend

/// The names in a backup's directory. Format: docs/formats/backup.md.
package enum BackupName: Equatable, Sendable, CustomStringConvertible {
    case history(start: Int64)
    case snapshot(revision: Int64, time: Int64)
    case changes(ClosedRange<Int64>)

    /// Nil for any name that `description` does not give.
    package init?(_ name: String) {
        let parts: [Substring] = name.prefix { $0 != "." }.split(separator: "-")
        func revision(_ text: Substring) -> Int64? { Int64(text).flatMap { (1..<RowKey.mainLimit) ~= $0 ? $0 : nil } }
        switch (parts.first, parts.count) {
        case ("history", 2):
            guard let start = Self.time(parts[1]) else { return nil }
            self = .history(start: start)
        case ("snapshot", 3):
            guard let revision = revision(parts[1]), let time = Self.time(parts[2]) else { return nil }
            self = .snapshot(revision: revision, time: time)
        case ("changes", 3):
            guard let first = revision(parts[1]), let last = revision(parts[2]), first <= last else { return nil }
            self = .changes(first...last)
        default: return nil
        }
        guard description == name else { return nil }
    }

    package var description: String {
        switch self {
        case .history(let start): "history-\(Self.text(time: start))"
        case .snapshot(let revision, let time): "snapshot-\(Self.padded(revision))-\(Self.text(time: time)).db.gz"
        case .changes(let range): "changes-\(Self.padded(range.lowerBound))-\(Self.padded(range.upperBound)).gz"
        }
    }

    private static func padded(_ revision: Int64) -> String {
        let digits: String = String(revision)
        return String(repeating: "0", count: max(0, 12 - digits.utf8.count)) + digits
    }

    /// Without the colons, which some file systems and object stores refuse.
    private static func text(time: Int64) -> String { RFC3339.text(milliseconds: time).filter { !"-:.".contains($0) } }

    private static func time(_ text: Substring) -> Int64? {
        var full: [Character] = Array(text)
        guard full.count == 19 else { return nil }
        for (offset, mark): (Int, Character) in [(15, "."), (13, ":"), (11, ":"), (6, "-"), (4, "-")] {
            full.insert(mark, at: offset)
        }
        return RFC3339.milliseconds(of: String(full)).flatMap { (0..<BackupHeader.timeLimit) ~= $0 ? $0 : nil }
    }
}

extension BackupHeader {
    /// Nil if its revisions are not in order.
    var name: BackupName? {
        guard firstRevision <= position.revision else { return nil }
        return kind == .snapshot
            ? .snapshot(revision: position.revision, time: position.time) : .changes(firstRevision...position.revision)
    }
}
