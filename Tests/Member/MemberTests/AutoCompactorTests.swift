import MartletMemberCore
import MartletMemberRuntime
import Platform
import Testing

/// When history is compacted, on a store that gets one revision a second. As in etcd the revision is noted before the
/// pause that ends with the compaction, so a tenth more than the period is kept.
@Suite struct AutoCompactorTests {
    /// - Returns: each compaction as its second and its revision.
    private func run(_ retention: HistoryRetention, seconds: Int, leads: (Int) -> Bool = { _ in true }) -> [[Int64]] {
        var compactor = AutoCompactor(retention, now: Instant(nanoseconds: 0))
        var result: [[Int64]] = []
        for second in 0...seconds {
            let now = Instant(nanoseconds: UInt64(second) * 1_000_000_000)
            if let revision = compactor.due(at: now, revision: Int64(second) + 1, isLeader: leads(second)) {
                result.append([Int64(second), revision])
            }
        }
        return result
    }

    @Test func keepsAPeriod() {
        #expect(run(.period(.seconds(100)), seconds: 350) == [[100, 1], [200, 91], [300, 191]])
    }

    /// A long period is waited for once; then history is compacted each hour.
    @Test func compactsEachHour() {
        let result = run(.period(.seconds(3 * 3600)), seconds: 5 * 3600)
        #expect(result == [[10800, 1], [14400, 3241], [18000, 6841]])
    }

    @Test func keepsRevisions() {
        #expect(run(.revisions(400), seconds: 1000) == [[600, 201], [900, 501]])
    }

    /// A follower notes revisions, so that it can go on at once when it leads.
    @Test func onlyTheLeaderCompacts() {
        #expect(run(.period(.seconds(100)), seconds: 350) { _ in false }.isEmpty)
        #expect(run(.period(.seconds(100)), seconds: 350) { $0 > 240 } == [[250, 141], [350, 241]])
    }
}
