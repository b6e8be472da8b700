import TestSupport
import Testing

/// Judges what the holders of a row have seen. No lease ends before its promise, and none is lost that etcd keeps.
///
/// Whether a lease survives an outage depends on when its last renewal was answered. So the verdict takes the longest
/// outage that etcd's clients can have at a member, and demands each lease that survives it at the worst moment.
struct LeaseVerdict {
    typealias Instant = ContinuousClock.Instant

    /// An outage that no lease survives.
    static let endless: Duration = .seconds(1_000)
    /// A member of etcd waits so long for a former leader that does not answer a renewal, and its client then needs a
    /// new stream.
    static let etcdForwardingTimeout: Duration = .seconds(7) + DrillHolder.interval

    var holders: [DrillHolder.Record]
    /// By lease ID, when a watch showed that it had ended.
    var ends: [Int64: Instant]

    /// Only reports on a cluster of etcd.
    /// - Parameter outage: for a member, how long etcd can leave its renewals unanswered.
    func judge(_ row: DrillRow, outage: (Int) -> Duration) throws {
        guard !row.isEtcd, let objection = brokenPromise ?? wrongLoss(outage: outage) else { return }
        throw Drill.Failed(description: "\(objection); \(figures)")
    }

    /// A watch shows an end only after it has happened, so a late event can hide a fault, but cannot feign one.
    var brokenPromise: String? {
        for holder in holders {
            for (id, promise) in holder.promises.sorted(by: { $0.key < $1.key }) {
                guard let end = ends[id], end < promise else { continue }
                return "\(Self.name(of: holder)) has ended \(Int((promise - end) / .milliseconds(1))) ms too early"
            }
        }
        return nil
    }

    /// Describes the first lease that should have survived `outage`, and has not.
    func wrongLoss(outage: (Int) -> Duration) -> String? {
        // The outage may begin just before a renewal, which is sent up to one interval after it is due.
        for holder in holders where outage(holder.member) < holder.timeToLive * 2 / 3 - DrillHolder.interval {
            if let loss = holder.losses.first { return "\(Self.name(of: holder)) is lost: \(loss)" }
            if holder.answers.isEmpty { return "\(Self.name(of: holder)) has never been renewed" }
        }
        return nil
    }

    /// The longest time in which one of the members has answered no renewal. No outage of theirs was longer.
    func longestSilence(at members: [Int], during period: Range<Instant>) -> Duration {
        members.flatMap { member -> [Duration] in
            let answers = holders.filter { $0.member == member }.flatMap(\.answers).filter(period.contains)
            let times = [period.lowerBound] + answers.sorted() + [period.upperBound]
            return zip(times, times.dropFirst()).map { $1 - $0 }
        }.max() ?? .zero
    }

    var figures: String {
        let lost = holders.filter { !$0.losses.isEmpty }.map {
            "m\($0.member + 1) \($0.timeToLive.components.seconds) s"
        }
        return "\(holders.map(\.answers.count).reduce(0, +)) renewals, "
            + (lost.isEmpty ? "no lease lost" : "lost: \(lost.joined(separator: ", ")), \(ends.count) ends seen")
    }

    private static func name(of holder: DrillHolder.Record) -> String {
        "the lease of \(holder.timeToLive.components.seconds) s at m\(holder.member + 1)"
    }
}

extension DrillRow {
    /// How long etcd can leave the renewals at a member unanswered, or Martlet if its manual promises more. A compared
    /// row measures this instead.
    func outage(at member: Int) -> Duration {
        let isSick = member == Drill.victim
        switch fault {
        case .frozen where isSick, .silent where isSick, .killsBesideTenant where isSick: return LeaseVerdict.endless
        // A member of etcd dials its leader for renewals, and the leader must then look up the caller.
        case .nameServers where member == etcdMember: return LeaseVerdict.endless
        // The backup's snapshot fills the link for that long.
        case .slowLink where isSick: return .seconds(15)
        case .frozen, .silent, .hangingDisk, .fullDataDisk, .killsBesideTenant:
            guard part == .leader else { return .zero }
            // etcd elects another leader.
            return DrillProbe.grace + (member == etcdMember ? LeaseVerdict.etcdForwardingTimeout : .zero)
        default: return .zero
        }
    }
}

/// The control: the verdict fails what it is meant to fail.
@Suite(.needsOwnProcess) struct LeaseVerdictTests {
    private let start: ContinuousClock.Instant = .now

    /// Each holder has had an answer every 2 s for 20 s. The ID of its lease is its place.
    private var sound: LeaseVerdict {
        let holders = (0..<9).map { place -> DrillHolder.Record in
            let timeToLive = DrillHolders.timesToLive[place % 3]
            return DrillHolder.Record(
                member: place / 3, timeToLive: timeToLive, answers: (0...10).map { start + .seconds(2 * $0) },
                promises: [Int64(place): start + .seconds(20) + timeToLive])
        }
        return LeaseVerdict(holders: holders, ends: [:])
    }

    /// The TTLs, at each member, whose loss fails the row.
    private func demanded(in name: String, hasEtcd: Bool = false) throws -> [[Int64]] {
        let named = try #require((DrillRow.all + DrillRow.ofNameServers).first { $0.name == name })
        let row = named.placed(in: DrillSurroundings(hasEtcd: hasEtcd))
        try sound.judge(row, outage: row.outage(at:))
        return (0..<3).map { member in
            (member * 3..<member * 3 + 3).filter { place in
                var verdict = sound
                verdict.holders[place].losses = ["its holder gave up"]
                return (try? verdict.judge(row, outage: row.outage(at:))) == nil
            }.map { sound.holders[$0].timeToLive.components.seconds }
        }
    }

    @Test func aLossCountsUnlessEtcdCanHaveItToo() throws {
        let all: [Int64] = [5, 10, 60]
        #expect(try demanded(in: "leader, slow disk") == [all, all, all])
        #expect(try demanded(in: "follower, silent") == [[], all, all])
        #expect(try demanded(in: "leader, frozen") == [[], [10, 60], [10, 60]])
        #expect(try demanded(in: "leader, frozen", hasEtcd: true) == [[], [10, 60], [60]])
        #expect(try demanded(in: "leader, kills beside a full tenant") == [[], [10, 60], [10, 60]])
        #expect(try demanded(in: "name server fails", hasEtcd: true) == [all, all, []])
    }

    @Test func aHolderWithoutAnyAnswerDoesNotPass() {
        var verdict = sound
        verdict.holders[5].answers = []
        #expect(verdict.wrongLoss { _ in .zero } == "the lease of 60 s at m2 has never been renewed")
    }

    @Test func anEndBeforeThePromiseCounts() {
        var verdict = sound
        verdict.ends[0] = start + .seconds(25)
        #expect(verdict.brokenPromise == nil)
        verdict.ends[0] = start + .milliseconds(24_900)
        #expect(verdict.brokenPromise == "the lease of 5 s at m1 has ended 100 ms too early")
    }

    @Test func aSilenceLastsUntilAnyHolderOfTheMemberHasAnAnswer() {
        var verdict = sound
        let period = start..<start + .seconds(20)
        for place in 0..<2 { verdict.holders[place].answers.removeSubrange(3..<6) }
        #expect(verdict.longestSilence(at: [0, 1], during: period) == .seconds(2))
        verdict.holders[2].answers.removeSubrange(3..<5)
        #expect(verdict.longestSilence(at: [0, 1], during: period) == .seconds(6))
        #expect(verdict.longestSilence(at: [1, 2], during: period) == .seconds(2))
    }
}
