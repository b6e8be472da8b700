package import MartletStreams

/// A file that a running backup replaces periodically, even while its cluster is idle or unreachable. It shows that the
/// backup is alive and how far it has recorded. All fields are in the file's name, so a listing shows them without a
/// decryption key. Format: docs/formats/backup.md.
package struct Heartbeat: Sendable {
    /// The milliseconds between two heartbeats. After `timeout` milliseconds without a heartbeat, a backup no longer
    /// counts as running.
    package static let interval: Int64 = 10_000
    package static let timeout: Int64 = 30_000

    package let history: Int64
    package var time: Int64
    /// Whether the backup has shut down cleanly, or has ended this recording and begun a new one.
    package var isFinal: Bool = false
    /// How far the files in the backup's local directory reach.
    package var position: BackupPosition
    /// The last time at which the cluster answered and the backup had all of the cluster's writes.
    package var confirmed: Int64 = 0
    /// The start time of the newest recording by another backup in the same remote store, or 0. A recording counts only
    /// if this backup's own cluster still answered after the recording was seen.
    package var witnessed: Int64 = 0
    /// The revision up to which the backup's files had been uploaded to the remote store.
    package var stored: Int64
    /// Identifies the oldest retained snapshot by the running checksum in its name, or is 0. Without this field, the
    /// loss of that snapshot would look like normal expiry.
    package var base: UInt64 = 0

    package init(history: Int64, at position: BackupPosition, time: Int64) {
        self.history = history
        self.position = position
        self.time = time
        stored = position.revision
    }

    package init?(path: String) {
        guard let history = BackupName.history(of: path) else { return nil }
        let fields = path.split(separator: "-").dropFirst(2).compactMap { UInt64($0, radix: 16) }
        guard fields.count >= 14 else { return nil }
        // A number that could overflow a sum is capped here. The comparison with `path` below then rejects the name.
        let signed = fields.map { Int64(min($0, 1 << 62)) }
        self.init(history: history, at: BackupPosition(), time: signed[0])
        isFinal = fields[1] == 1
        confirmed = signed[2]
        witnessed = signed[3]
        stored = signed[4]
        position.clusterID = fields[5]
        position.revision = signed[6]
        position.raftIndex = fields[7]
        position.chain = fields[8]
        position.checksums = fields[9] == 0 ? [] : [UInt32(clamping: fields[9])]
        position.users = UsersVersion(revision: fields[10] >> 1, isEnabled: fields[10] & 1 == 1)
        position.origin = BackupOrigin(history: signed[11], revision: signed[12], raftIndex: fields[13])
        base = fields.dropFirst(14).first ?? 0
        position.usersChecksum = UsersChecksum(rawValue: fields.dropFirst(15).first ?? 0)
        if fields.count > 17 { position.conflicts = signed[16]...max(signed[16], signed[17]) }
        guard self.path == path else { return nil }
    }

    /// The path of this heartbeat file. The prefix `alive` sorts before all other files, so a paged listing never
    /// returns a heartbeat that is newer than the listed files of writes.
    package var path: String {
        var fields = [time, isFinal ? 1 : 0, confirmed, witnessed, stored].map { (field: Int64) in UInt64(field) }
        fields += [position.clusterID, UInt64(position.revision), position.raftIndex, position.chain]
        fields += [UInt64(position.checksums.last ?? 0), position.users.ordinal] + position.origin.fields
        let conflicts = [UInt64(position.conflicts.lowerBound), UInt64(position.conflicts.upperBound)]
        fields += ([base, position.usersChecksum.rawValue] + conflicts).reversed().drop { $0 == 0 }.reversed()
        return "\(BackupName.history(history))/alive-" + fields.map { String($0, radix: 16) }.joined(separator: "-")
    }

    /// The content of the heartbeat file: one line feed, because empty objects count as missing. The uploaded copy may
    /// hold the value of `--keep` instead.
    package var content: any ByteSource { BufferedSource(holding: [10]) }

    package func isFresh(at now: Int64) -> Bool { !isFinal && abs(now - time) < Self.timeout }
}
