internal import MartletMemberCore
internal import NIOCore
internal import Platform

/// One of the consecutive stages of a write on its way through the server, for traces and the slow-request log.
struct CallStage {
    /// The stage's name. `queue` lasts until the entry is in the log, `sync` until it is on this member's disk,
    /// `quorum` until it is committed, and `apply` until it is applied and the response is sent.
    var name: String
    var start: Instant
    var end: Instant

    var duration: Duration { end - start }

    /// Returns the four stages of a write, from the times that the member recorded.
    /// - Parameters:
    ///   - start: when the request had been read.
    ///   - end: when the response was sent.
    static func all(_ stages: RequestStages, from start: NIODeadline, to end: NIODeadline) -> [CallStage] {
        // A quorum may commit the entry before this member has synced it. The `sync` stage then ends at the commit.
        let synced = min(stages.synced ?? stages.committed, stages.committed)
        let bounds = [
            ("queue", stages.appended), ("sync", synced), ("quorum", stages.committed),
            ("apply", Instant(nanoseconds: end.uptimeNanoseconds)),
        ]
        var result: [CallStage] = []
        var last = Instant(nanoseconds: start.uptimeNanoseconds)
        for (name, bound) in bounds {
            // Never let a stage end before it starts. The member's timestamps are those of its rounds of work, and a
            // round may have begun before the call arrived.
            let end = max(last, bound)
            result.append(CallStage(name: name, start: last, end: end))
            last = end
        }
        return result
    }
}
