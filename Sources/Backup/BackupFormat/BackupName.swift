internal import Base
internal import MartletBackend

/// The clock of the backup's host was set. Times are milliseconds since 1970.
package struct ClockStep: Hashable, Sendable, CustomStringConvertible {
    /// Counts those of a history from 1.
    package let number: Int
    /// The last one that arrived before it.
    package let revision: Int64
    package let from: Int64
    package let to: Int64

    package var description: String {
        "the backup's clock stepped from \(RFC3339.text(milliseconds: from)) to \(RFC3339.text(milliseconds: to)) "
            + "behind revision \(revision)"
    }
}

/// The chain checksum of a history before a file and after it. A file continues the one whose `after` is its `before`.
package struct ChainLink: Hashable, Sendable {
    package let before: UInt64
    package let after: UInt64

    package init(before: UInt64, after: UInt64) { (self.before, self.after) = (before, after) }

    /// The chain checksum behind `numbers`. Each round is SplitMix64's, a bijection: chains that differ stay different.
    package static func extend(_ chain: UInt64, by numbers: UInt64...) -> UInt64 {
        var value: UInt64 = chain
        for number in numbers {
            value = (value ^ number) &+ 0x9E37_79B9_7F4A_7C15
            value = (value ^ (value >> 30)) &* 0xBF58_476D_1CE4_E5B9
            value = (value ^ (value >> 27)) &* 0x94D0_49BB_1331_11EB
            value ^= value >> 31
        }
        return value
    }

    /// The chain checksum behind the mark of a snapshot.
    /// - Parameter tail: the last bytes of its content, which are of its SHA-256.
    package static func extend(_ chain: UInt64, bySnapshotEnding tail: [UInt8], of time: Int64) -> UInt64 {
        extend(chain, by: UInt64(bigEndianBytes: tail.suffix(8)), UInt64(time))
    }
}

/// The name of a file in a history's directory. Format: docs/formats/backup.md.
package struct BackupName: Hashable, Sendable, CustomStringConvertible {
    package enum Kind: UInt64, Sendable { case snapshot = 1, changes, mark, step }

    package static let encrypted: String = ".age"

    package let kind: Kind
    /// Differs from `revision` only for changes.
    package let firstRevision: Int64
    package var revision: Int64
    /// When its last revision, or the snapshot's first bytes, arrived; 0 for changes without a link.
    package var time: Int64
    /// Of a step: its number. Of a snapshot: that of the last step before it.
    package let steps: Int
    /// Of a step: the time that the clock would have shown.
    package let steppedFrom: Int64
    /// Nil before version 3.
    package let link: ChainLink?

    /// Drops what the names of its kind do not have.
    package init(
        _ kind: Kind, _ revisions: ClosedRange<Int64>, time: Int64, steps: Int = 0, steppedFrom: Int64 = 0,
        link: ChainLink?
    ) {
        (self.kind, self.link, revision) = (kind, link, revisions.upperBound)
        firstRevision = kind == .changes ? revisions.lowerBound : revisions.upperBound
        self.time = kind == .changes && link == nil ? 0 : time
        self.steps = kind == .snapshot || kind == .step ? steps : 0
        self.steppedFrom = kind == .step ? steppedFrom : 0
    }

    /// Nil for any name but that of `description`, its form in version 1, and their encrypted forms.
    package init?(_ name: some StringProtocol) {
        var parts: [String] = name.prefix { $0 != "." }.split(separator: "-").map { String($0) }
        var link: ChainLink?
        if parts.count > 4, let before = UInt64(parts[parts.count - 2], radix: 16),
            let after = UInt64(parts[parts.count - 1], radix: 16)
        {
            link = ChainLink(before: before, after: after)
            parts.removeLast(2)
        }
        guard let parsed = Self.parse(parts, link), case let stem = parsed.stem, name.hasPrefix(stem),
            [".zst", ".zst.age", ".gz", ".gz.age"].contains(String(name.dropFirst(stem.utf8.count)))
        else { return nil }
        self = parsed
    }

    private static func parse(_ parts: [String], _ link: ChainLink?) -> BackupName? {
        func revision(_ text: String) -> Int64? { Int64(text).flatMap { (1..<RowKey.mainLimit) ~= $0 ? $0 : nil } }
        func number(_ text: String) -> Int? { Int32(text).flatMap { $0 > 0 ? Int($0) : nil } }
        switch (parts.first, parts.count) {
        case ("snapshot", 3), ("snapshot", 4):
            guard let last = revision(parts[1]), let time = Self.time(parts[2]),
                let steps = parts.count == 3 ? 0 : number(parts[3])
            else { return nil }
            return BackupName(.snapshot, last...last, time: time, steps: steps, link: link)
        case ("changes", 3), ("changes", 4):
            guard let first = revision(parts[1]), let last = revision(parts[2]), first <= last,
                let time = parts.count == 3 ? 0 : Self.time(parts[3])
            else { return nil }
            return BackupName(.changes, first...last, time: time, link: link)
        case ("mark", 3):
            guard let last = revision(parts[1]), let time = Self.time(parts[2]), link != nil else { return nil }
            return BackupName(.mark, last...last, time: time, link: link)
        case ("step", 5):
            guard let steps = number(parts[1]), let last = revision(parts[2]), let from = Self.time(parts[3]),
                let to = Self.time(parts[4])
            else { return nil }
            return BackupName(.step, last...last, time: to, steps: steps, steppedFrom: from, link: link)
        default: return nil
        }
    }

    /// The name of a history's directory.
    package static func history(_ start: Int64) -> String { "history-\(text(time: start))" }

    /// The start of the history that a path begins with.
    package static func history(of path: String) -> Int64? {
        let folder: String = String(path.prefix { $0 != "/" })
        return time(String(folder.dropFirst("history-".count))).flatMap { history($0) == folder ? $0 : nil }
    }

    /// The file that a path `HISTORY/FILE` ends with.
    package static func file(of path: String) -> BackupName? { BackupName(path.drop { $0 != "/" }.dropFirst()) }

    package var description: String { stem + ".zst" }

    package var step: ClockStep? {
        kind == .step ? ClockStep(number: steps, revision: revision, from: steppedFrom, to: time) : nil
    }

    package func holds(_ wanted: Int64) -> Bool { kind == .changes && firstRevision <= wanted && wanted <= revision }

    /// The order of the snapshots of a line.
    package func precedes(_ other: BackupName) -> Bool {
        (revision, steps, time) < (other.revision, other.steps, other.time)
    }

    private var stem: String {
        let (last, at): (String, String) = (Self.padded(revision), Self.text(time: time))
        let chain: String = link.map { "-\(Hexadecimal.padded($0.before))-\(Hexadecimal.padded($0.after))" } ?? ""
        switch kind {
        case .snapshot: return "snapshot-\(last)-\(at)\(steps > 0 ? "-\(steps)" : "")\(chain).db"
        case .changes: return "changes-\(Self.padded(firstRevision))-\(last)\(link == nil ? "" : "-" + at)\(chain)"
        case .mark: return "mark-\(last)-\(at)\(chain)"
        case .step: return "step-\(steps)-\(last)-\(Self.text(time: steppedFrom))-\(at)\(chain)"
        }
    }

    private static func padded(_ revision: Int64) -> String {
        let digits: String = String(revision)
        return String(repeating: "0", count: max(0, 12 - digits.utf8.count)) + digits
    }

    /// Without the colons, which some file systems and object stores refuse.
    private static func text(time: Int64) -> String {
        let marks: [UInt8] = Array("-:.".utf8)
        return String(decoding: RFC3339.text(milliseconds: time).utf8.filter { !marks.contains($0) }, as: UTF8.self)
    }

    private static func time(_ text: String) -> Int64? {
        var full: [UInt8] = Array(text.utf8)
        guard full.count == 19 else { return nil }
        for (offset, mark) in zip([15, 13, 11, 6, 4], ".::--".utf8) { full.insert(mark, at: offset) }
        return RFC3339.milliseconds(of: String(decoding: full, as: UTF8.self))
            .flatMap { (0..<BackupHeader.timeLimit) ~= $0 ? $0 : nil }
    }
}

extension BackupHeader {
    /// Nil if its revisions are not in order.
    package var name: BackupName? {
        guard firstRevision <= position.revision else { return nil }
        return BackupName(
            kind, firstRevision...position.revision, time: position.time, steps: position.steps,
            steppedFrom: steppedFrom, link: chainBefore.map { ChainLink(before: $0, after: position.chain) })
    }
}
