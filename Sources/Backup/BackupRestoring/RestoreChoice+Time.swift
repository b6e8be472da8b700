internal import Base
internal import MartletBackupFormat

// This extension implements point-in-time recovery. The cluster records no times, so all times are by the backup's
// clock.
extension RestoreChoice {
    /// Returns the sequence of backup files that has the cluster's state at `time`, cut off at that time.
    static func end(at time: Int64, among all: [TimelineEnd], isNamed: Bool, now: Int64?, _ warn: (String) -> Void)
        throws
        -> TimelineEnd
    {
        var ends = [TimelineEnd]()
        var watching = [TimelineEnd]()
        var unknown = "that time has expired, or was not recorded"
        for var end in all {
            let line = end.line
            let moments = end.line.moments(at: time)
            // If the clock was set back, a new recording gets a start time after the end of the previous one, which is
            // ahead of the clock. Both recordings may then contain `time`.
            let isRepeated = !moments.isEmpty && line.start > time && ends.contains { time <= $0.line.endTime }
            guard moments.count <= 1, !isRepeated else {
                throw RestoreRefusal("the backup's clock has shown that time more than once", offering: all)
            }
            guard let moment = moments.first, !line.lacksClockStep else { continue }
            let found = try line.state(at: moment)
            end.moment = moment
            end.revision = found.revision
            end.time = end.time <= time ? end.time : found.time
            ends.append(end)
            if let damage = found.damage { unknown = "\(damage)" } else if found.isCertain { watching.append(end) }
        }
        guard !ends.isEmpty else { throw RestoreRefusal(unknown, offering: all) }
        let head = try only(among: ends, now: now)
        for other in all where other.line.start != head.line.start && other.line.start <= time && time < other.time {
            // If a recording of another cluster spans `time` too, it is unclear which cluster to restore. That holds
            // even if its files of that time have expired.
            guard !ends.contains(where: { $0.line.start == other.line.start }), try other.agrees(with: head) != true,
                try other.succession(of: TimelineEnd(head.line)) == nil
            else { continue }
            throw RestoreRefusal(severalClusters, offering: [head, other])
        }
        for other in watching where other.revision < head.revision {
            guard try other.line.position(at: head.revision)?.time ?? 0 > time + TimelineEnd.skew else { continue }
            throw RestoreRefusal("the backups' clocks disagree about that time", offering: [other, head])
        }
        if try !watching.contains(where: head.isReplica) {
            guard all.allSatisfy({ $0.time < time }) else { throw RestoreRefusal(unknown, offering: ends) }
            try checkNothingFollows(head, among: all)
            let ending = "the backup ends at \(RFC3339.text(milliseconds: head.time)), before that time"
            let beats: [Heartbeat] = try all.filter { try $0.line.isSame(as: head.line) || head.isReplica(of: $0) }
                .flatMap(\.line.heartbeats)
            // The backup's heartbeat files must show that it was still running at `time`. Otherwise it may have missed
            // any number of writes. Old backup formats have no heartbeats, and so are not checked.
            guard beats.isEmpty || beats.contains(where: { $0.time >= time }) else {
                var refusal: RestoreRefusal = RestoreRefusal(ending + ", and was not running then", offering: [head])
                if let now {
                    // After a jump of the clock, a running backup's last write can be newer than its heartbeat files.
                    let hasJustWritten: Bool = abs(now - head.time) < Heartbeat.timeout
                    refusal.awaitsHeartbeat = beats.contains { $0.isFresh(at: now) || hasJustWritten && !$0.isFinal }
                }
                throw refusal
            }
            let isRecent = isNamed || head.line.heartbeats.isEmpty || time - head.time < Heartbeat.timeout
            if isRecent { warn(ending) } else { throw RestoreRefusal(ending, offering: [head]) }
        }
        if !isNamed, let step = head.line.steps.dropFirst(head.moment?.period ?? 0).first {
            throw RestoreRefusal("\(step), so the times before that may be wrong", offering: [head])
        }
        for step in head.line.steps { warn("\(step)") }
        return head
    }
}
