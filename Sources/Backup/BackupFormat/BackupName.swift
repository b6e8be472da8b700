internal import Base

/// The clock of the backup's host was set. Times are milliseconds since 1970.
package struct ClockStep: Hashable, Sendable, CustomStringConvertible {
    /// The step's number within its history, from 1.
    package let number: Int
    /// The last revision that the backup received before the step.
    package let revision: Int64
    package let from: Int64
    package let to: Int64

    package var description: String {
        "the backup's clock stepped from \(RFC3339.text(milliseconds: from)) to \(RFC3339.text(milliseconds: to)) "
            + "after revision \(revision)"
    }
}

/// A history's running checksum before and after a file. A file follows the one whose `after` is its `before`.
package struct ChainLink: Hashable, Sendable {
    package let before: UInt64
    package let after: UInt64

    package init(before: UInt64, after: UInt64) {
        self.before = before
        self.after = after
    }

    /// Adds numbers to a chain checksum. Each round is SplitMix64's, a bijection, so different chains stay different.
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

    /// Adds a snapshot to a chain checksum, which gives the checksum after its mark file.
    /// - Parameter tail: the snapshot's last bytes, which are part of its SHA-256.
    package static func extend(_ chain: UInt64, bySnapshotEnding tail: [UInt8], of time: Int64) -> UInt64 {
        extend(chain, by: UInt64(bigEndianBytes: tail.suffix(8)), UInt64(time))
    }
}

/// The name of a file in a history's directory. Format: docs/formats/backup.md.
package struct BackupName: Hashable, Sendable, CustomStringConvertible {
    package enum Kind: UInt64, Sendable { case snapshot = 1, changes, mark, step }

    package static let encrypted: String = ".age"

    package let kind: Kind
    /// The first revision of a change file. For other files it equals `revision`.
    package let firstRevision: Int64
    package var revision: Int64
    /// When the backup received the last revision, or a snapshot's first bytes; 0 for changes of formats 1 and 2.
    package var time: Int64
    /// A clock-step file's number; for a snapshot, the number of clock steps before it.
    package let steps: Int
    /// For a clock-step file: the time that the clock would have shown without the step.
    package let steppedFrom: Int64
    /// Nil in formats 1 and 2.
    package let link: ChainLink?

    /// Ignores the arguments that the names of this kind of file do not contain.
    package init(
        _ kind: Kind, _ revisions: ClosedRange<Int64>, time: Int64, steps: Int = 0, steppedFrom: Int64 = 0,
        link: ChainLink?
    ) {
        self.kind = kind
        self.link = link
        revision = revisions.upperBound
        firstRevision = kind == .changes ? revisions.lowerBound : revisions.upperBound
        self.time = kind == .changes && link == nil ? 0 : time
        self.steps = kind == .snapshot || kind == .step ? steps : 0
        self.steppedFrom = kind == .step ? steppedFrom : 0
    }

    /// The name of a history's directory.
    package static func history(_ start: Int64) -> String { "history-\(text(time: start))" }

    package var description: String { stem + ".zst" }

    package var step: ClockStep? {
        kind == .step ? ClockStep(number: steps, revision: revision, from: steppedFrom, to: time) : nil
    }

    package var revisionBefore: Int64 { kind == .changes ? firstRevision - 1 : revision }

    package func holds(_ wanted: Int64) -> Bool { kind == .changes && firstRevision <= wanted && wanted <= revision }

    /// Whether this snapshot is older than another of the same timeline.
    package func precedes(_ other: BackupName) -> Bool {
        (revision, steps, time) < (other.revision, other.steps, other.time)
    }

    private var stem: String {
        let last = Self.padded(revision)
        let at = Self.text(time: time)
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

    /// A time for a file name. It has no colons, which some file systems and object stores refuse.
    private static func text(time: Int64) -> String {
        let marks: [UInt8] = Array("-:.".utf8)
        return String(decoding: RFC3339.text(milliseconds: time).utf8.filter { !marks.contains($0) }, as: UTF8.self)
    }
}

extension BackupHeader {
    /// The file name that belongs to this header. Nil if its first revision is above its last.
    package var name: BackupName? {
        guard firstRevision <= position.revision else { return nil }
        return BackupName(
            kind, firstRevision...position.revision, time: position.time, steps: position.steps,
            steppedFrom: steppedFrom, link: chainBefore.map { ChainLink(before: $0, after: position.chain) })
    }
}
