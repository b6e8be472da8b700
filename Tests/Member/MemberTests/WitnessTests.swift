import Base
import MartletBackend
import MartletIntegrity
import MartletMVCC
import Platform
import Testing

/// Whose data count as proof against a member.
@Suite struct WitnessTests {
    private static let own: CorruptionCheck.LocalHash = CorruptionCheck.LocalHash(
        MemberID(1), KeyValueHash(hash: 7, compactRevision: -1, revision: 10), applied: LogIndex(20))

    private func peer(_ id: UInt64, _ hash: UInt32, isQuarantined: Bool = false) -> PeerHash {
        PeerHash(
            member: MemberID(id), answer: .hash(MemberHash(hash: hash, compactRevision: -1, newestRevision: 10)),
            state: PeerHash.State(revision: 10, applied: LogIndex(20), isQuarantined: isQuarantined))
    }

    private func integrity() -> DataIntegrity {
        DataIntegrity(
            IntegrityConfiguration(
                comparisonInterval: nil, compactionInterval: nil, quarantinesByChecksums: true, resynchronises: false,
                transferInterval: .seconds(1)), now: Instant(nanoseconds: 0))
    }

    /// - Parameter hashes: of each member's windows. None has heard of a quarantine yet.
    /// - Returns: the members that go into quarantine, counted from 0.
    private func quarantined(by hashes: [[UInt32]]) -> [Int] {
        let intervals: [[ApplyChecksum.Interval]] = hashes.map { hashes in
            hashes.enumerated().map { ApplyChecksum.Interval(index: LogIndex(UInt64($0 + 1) * 1000), hash: $1) }
        }
        let now: Instant = Instant(nanoseconds: 0)
        return intervals.indices.filter { i in
            var state: DataIntegrity = integrity()
            var step = IntegrityStep(localID: MemberID(UInt64(i + 1)), now: now, requestDeadline: now, quarantine: nil)
            step.memberCount = intervals.count
            for j in intervals.indices where j != i {
                state.received(PeerChecksums(intervals: intervals[j]), from: MemberID(UInt64(j + 1)), &step)
            }
            state.compareChecksums(intervals[i], &step)
            return step.quarantine != nil
        }
    }

    @Test func membersThatDifferFromEachOtherAreNoMajority() {
        #expect(quarantined(by: [[9, 2, 3], [1, 2, 3], [1, 2, 3]]) == [0])
        #expect(quarantined(by: [[9, 2, 3], [1, 9, 3], [1, 2, 3]]) == [])
        #expect(quarantined(by: [[9, 2, 3], [1, 9, 3], [1, 2, 9]]) == [])
        #expect(quarantined(by: [[9, 2], [1, 9], [1, 2], [1, 2], [1, 2]]) == [0, 1])
        #expect(quarantined(by: [[9, 2, 3], [1, 9, 3], [1, 2, 9], [1, 2, 3], [1, 2, 3]]) == [])
    }

    @Test(arguments: [false, true]) func aMemberInQuarantineProvesNothing(isQuarantined: Bool) {
        let odd: PeerHash = peer(2, 8, isQuarantined: isQuarantined)
        let silent: PeerHash = PeerHash(member: MemberID(3), answer: .none("away"))
        #expect((CorruptionCheck.own(Self.own, [odd, peer(3, 8)], members: 3) == .unknown) == isQuarantined)
        // A difference raises the alarm, which stops all members.
        #expect((CorruptionCheck.compaction(Self.own, [odd, silent], members: 3) == .inconclusive) == isQuarantined)
        // A difference prevents the start.
        let hash: MemberHash = MemberHash(hash: 7, compactRevision: -1, newestRevision: 10)
        #expect(CorruptionCheck.initial(hash, [odd, peer(3, 7)]).isEmpty == isQuarantined)
    }

    @Test func aMemberInQuarantineHidesNoOtherFromTheLeader() {
        let answers: [PeerHash] = [peer(2, 8, isQuarantined: true), peer(3, 9)]
        let findings: [CorruptionCheck.Finding] = CorruptionCheck.periodic(
            Self.own, later: Self.own, answers, members: 3)
        #expect(findings.map(\.member) == [MemberID(3)])
    }
}
