package import Platform

/// Limits the total rate of the database snapshots that a member sends. A database is sent in pieces, and each piece
/// reserves the next free span of time. The caller reads the clock.
package struct SnapshotRateLimiter: Sendable {
    /// The rate limit; 0 means no limit.
    package let bytesPerSecond: UInt64
    /// The earliest time at which the next piece of a database may be sent.
    private var free = Instant(nanoseconds: 0)

    /// The minimum size in bytes of the pieces in which a database is sent.
    private static let shortestPiece = 16 << 10
    /// The number of pieces that are sent per second, so that a rate-limited snapshot flows evenly and not in bursts.
    private static let piecesPerSecond: UInt64 = 10

    package init(bytesPerSecond: UInt64) { self.bytesPerSecond = bytesPerSecond }

    /// The size of the pieces in which a database is read and sent.
    package var pieceBytes: Int {
        guard bytesPerSecond > 0 else { return PeerLimits.snapshotChunkBytes }
        let piece = Int(clamping: bytesPerSecond / Self.piecesPerSecond)
        return min(max(piece, Self.shortestPiece), PeerLimits.snapshotChunkBytes)
    }

    /// Counts `count` bytes against the rate limit, and returns how long to wait before sending them.
    package mutating func wait(for count: Int, at now: Instant) -> Duration {
        guard bytesPerSecond > 0 else { return .zero }
        // Start no earlier than now, so that idle time does not build up into a burst.
        let start = max(free, now)
        free = start + .nanoseconds(Int64(Double(count) / Double(bytesPerSecond) * 1e9))
        return start - now
    }
}

/// Decides when to log the progress of a snapshot transfer: after a number of bytes, or after a time if the transfer is
/// slow.
package struct SnapshotProgress: Sendable {
    /// A progress line is logged after this many bytes or after `timeInterval`, whichever comes first.
    package static let bytesInterval: Int64 = 256 << 20
    package static let timeInterval: Duration = .seconds(10)

    private let size: Int64
    private let started: Instant
    private var last: (bytes: Int64, time: Instant)

    package init(size: Int64, at now: Instant) {
        self.size = size
        started = now
        last = (0, now)
    }

    /// - Returns: the fields of the progress line for `sent` bytes, or nil if no line is due yet.
    package mutating func line(sent: Int64, at now: Instant) -> [(name: String, value: String)]? {
        guard sent < size, sent - last.bytes >= Self.bytesInterval || now - last.time >= Self.timeInterval else {
            return nil
        }
        last = (sent, now)
        let seconds = max((now - started).inSeconds, 1e-3)
        let rate = Double(sent) / seconds
        return [
            ("sent", "\(sent)"), ("percent", "\(Int(Double(sent) * 100 / Double(size)))"),
            ("bytes-per-second", "\(Int(rate))"),
            ("remaining", rate > 0 ? "\(Int((Double(size - sent) / rate).rounded(.up)))s" : "unknown"),
        ]
    }
}
