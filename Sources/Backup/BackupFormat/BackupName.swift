internal import Base

/// Records that the wall clock of the backup's host jumped, so that a restore to a time can allow for the jump. Times
/// are milliseconds since 1970.
package struct ClockStep: Hashable, Sendable, CustomStringConvertible {
    /// The number of this clock jump. Each unbroken recording of a cluster counts its jumps from 1.
    package let number: Int
    /// The last revision that the backup received before the clock jumped.
    package let revision: Int64
    package let from: Int64
    package let to: Int64

    package var description: String {
        "the backup's clock stepped from \(RFC3339.text(milliseconds: from)) to \(RFC3339.text(milliseconds: to)) "
            + "after revision \(revision)"
    }
}

/// The running checksum of everything that a backup has recorded (the chain checksum), before and after one file. These
/// pairs put the files in order: a file follows the one whose `after` equals its `before`.
package struct ChainLink: Hashable, Sendable {
    package let before: UInt64
    package let after: UInt64

    package init(before: UInt64, after: UInt64) {
        self.before = before
        self.after = after
    }

    /// Mixes numbers into the running checksum `chain`. Each number takes one round of SplitMix64, which is a
    /// bijection, so different checksums stay different.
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

    /// Mixes a snapshot's last bytes and its time into the running checksum `chain`, and returns the new checksum.
    /// - Parameter tail: the snapshot's last bytes, which are part of its SHA-256.
    package static func extend(_ chain: UInt64, bySnapshotEnding tail: [UInt8], of time: Int64) -> UInt64 {
        extend(chain, by: UInt64(bigEndianBytes: tail.suffix(8)), UInt64(time))
    }
}

/// The parsed name of a backup file. The name holds the file's kind, revisions, time and running checksums, so a
/// directory listing is enough to tell which file follows which. Format: docs/formats/backup.md.
package struct BackupName: Hashable, Sendable, CustomStringConvertible {
    package enum Kind: UInt64, Sendable { case snapshot = 1, changes, mark, step }

    package static let encrypted: String = ".age"

    package let kind: Kind
    /// The first revision in a file of recorded writes. For other kinds of file it equals `revision`.
    package let firstRevision: Int64
    package var revision: Int64
    /// The time at which the backup received the file's last revision, or a snapshot's first bytes. It is 0 for files
    /// of recorded writes in the old backup formats 1 and 2.
    package var time: Int64
    /// For a file that records a jump of the wall clock, the number of that jump. For a snapshot, the number of jumps
    /// before it.
    package let steps: Int
    /// For a file that records a jump of the wall clock: the time that the clock would have shown without the jump.
    package let steppedFrom: Int64
    /// The backup's running checksum before and after the file, or nil in backup formats 1 and 2, which have none.
    package let link: ChainLink?

    /// Creates a file name. An argument is ignored if it is not part of the name for this kind of file.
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

    /// Returns the directory name for the history (one unbroken recording of a cluster) that began at `start`.
    package static func history(_ start: Int64) -> String { "history-\(text(time: start))" }

    package var description: String { stem + ".zst" }

    package var step: ClockStep? {
        kind == .step ? ClockStep(number: steps, revision: revision, from: steppedFrom, to: time) : nil
    }

    package var revisionBefore: Int64 { kind == .changes ? firstRevision - 1 : revision }

    package func holds(_ wanted: Int64) -> Bool { kind == .changes && firstRevision <= wanted && wanted <= revision }

    /// Whether this snapshot is older than `other`. Both must come from one gapless sequence of backup files.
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

    /// Formats a time for a file name, without colons, which some file systems and object stores refuse.
    private static func text(time: Int64) -> String {
        let marks: [UInt8] = Array("-:.".utf8)
        return String(decoding: RFC3339.text(milliseconds: time).utf8.filter { !marks.contains($0) }, as: UTF8.self)
    }
}

extension BackupHeader {
    /// The file name that belongs to this header, or nil if the header's first revision is above its last.
    package var name: BackupName? {
        guard firstRevision <= position.revision else { return nil }
        return BackupName(
            kind, firstRevision...position.revision, time: position.time, steps: position.steps,
            steppedFrom: steppedFrom, link: chainBefore.map { ChainLink(before: $0, after: position.chain) })
    }
}
