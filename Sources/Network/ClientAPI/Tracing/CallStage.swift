internal import MartletMemberCore
internal import NIOCore
internal import Platform

/// One of the consecutive stages of a change on its way through the server.
struct CallStage {
    /// `queue`: until the entry is in the log. `sync`: until it is on this member's disk. `quorum`: until it is
    /// committed. `apply`: until it is applied and the response is sent.
    var name: String
    var start: Instant
    var end: Instant

    var duration: Duration { end - start }

    /// - Parameters:
    ///   - start: when the request had been read.
    ///   - end: when the response was sent.
    static func all(_ stages: RequestStages, from start: NIODeadline, to end: NIODeadline) -> [CallStage] {
        // A quorum may have the entry before this member's disk has.
        let synced = min(stages.synced ?? stages.committed, stages.committed)
        let bounds = [
            ("queue", stages.appended), ("sync", synced), ("quorum", stages.committed),
            ("apply", Instant(nanoseconds: end.uptimeNanoseconds)),
        ]
        var result: [CallStage] = []
        var last = Instant(nanoseconds: start.uptimeNanoseconds)
        for (name, bound) in bounds {
            // The member's times are those of its iterations, which may have begun before the call.
            let end = max(last, bound)
            result.append(CallStage(name: name, start: last, end: end))
            last = end
        }
        return result
    }
}
