internal import Base
internal import MartletApply
internal import MartletEtcdProto
internal import Platform

/// How long committed requests took to apply, by kind and result. Only whole batches are timed, so each request counts
/// with its share of its batch.
struct ApplyDurations {
    private var all: [(kind: InternalRequest.Kind, succeeded: Bool, durations: Histogram)] = []

    mutating func observe(_ requests: [AppliedRequests], in turn: Duration) {
        if requests.isEmpty { return }
        assert(turn >= .zero, "the iteration ended before it began")
        assert(requests.allSatisfy { $0.count > 0 }, "a kind of request that was not applied has no duration")
        let share = turn.inSeconds / Double(requests.reduce(0) { $0 + $1.count })
        for each in requests {
            let known = all.firstIndex { $0.kind == each.kind && $0.succeeded == each.succeeded }
            if known == nil { all.append((each.kind, each.succeeded, Histogram(from: 0.0001, doubling: 20))) }
            all[known ?? all.count - 1].durations.observe(share, times: each.count)
        }
    }

    /// The histograms, labelled with etcd's names for the kinds of request.
    var metrics: [MemberStatistics.Labelled] {
        all.map { .init(operation: Self.name(of: $0.kind), success: $0.succeeded, durations: $0.durations) }
    }

    private static func name(of kind: InternalRequest.Kind) -> String {
        switch kind {
        case .clusterMemberAttributesSet: return "ClusterMemberAttrSet"
        case .authStatus, .downgradeVersionTest: return "unknown"
        default:
            let name = "\(kind)"
            return name.prefix(1).uppercased() + name.dropFirst()
        }
    }
}
