import Base
import MartletMemberCore
import Testing

/// The agreement on a cluster's identity, without a member around it.
@Suite struct IdentityRecordTests {
    /// Runs an agreement in which members begin ballots at random, and read any record that a peer has ever shown.
    /// - Returns: every record that was shown.
    private func agree(seed: UInt64, members: Int, quorum: Int) -> [IdentityRecord] {
        var random = SeededGenerator(seed: seed)
        var shown = (1...members).map { [IdentityRecord(cluster: ClusterID(7), member: MemberID(UInt64($0)))] }
        for step in 0..<100 {
            let i = random.next(below: members)
            var record = shown[i][shown[i].count - 1]
            let others = shown.indices.filter { $0 != i && random.chance(2, in: 3) }.map { peer in
                let age = random.chance(1, in: 4) ? random.next(below: shown[peer].count) : 0
                return shown[peer][shown[peer].count - 1 - age]
            }
            for other in others { record.observe(other) }
            if random.chance(1, in: 6) { record.beginBallot() }
            let fresh = ClusterIdentity(unixMilliseconds: Int64(step), random: random.next(), origin: nil)
            record.advance(with: others, quorum: quorum, fresh: fresh)
            // A member that crashes before its record is durable has shown nothing.
            if random.chance(9, in: 10) { shown[i].append(record) }
        }
        return shown.flatMap(\.self)
    }

    private func identities(in records: [IdentityRecord]) -> Int {
        Set(records.compactMap { $0.identity?.description }).count
    }

    @Test(arguments: [2, 3, 5]) func atMostOneIdentityIsChosen(members: Int) {
        let counts = (1...200).map { identities(in: agree(seed: $0, members: members, quorum: members / 2 + 1)) }
        #expect(counts.firstIndex { $0 > 1 } == nil, "the index is one less than the seed")
        #expect(counts.count { $0 == 1 } > 100)
    }

    @Test func lessThanAMajorityChoosesSeveral() {
        #expect((1...200).contains { identities(in: agree(seed: $0, members: 5, quorum: 2)) > 1 })
    }

    @Test func aRecordSurvivesItsText() {
        for record in (1...5).flatMap({ agree(seed: $0, members: 3, quorum: 2) }) {
            #expect(IdentityRecord(parsing: record.text.utf8) == record)
        }
    }

    @Test func theFileHasTheDocumentedForm() {
        let identity = ClusterIdentity(unixMilliseconds: 1_799_547_689_123, random: 0x9f3a_0c41_d27b_e865, origin: 1)
        let record = IdentityRecord(cluster: ClusterID(0xda30), member: MemberID(0x8e9e), identity: identity)
        #expect(
            record.text
                == #"{"cluster":"da30","member":"8e9e","identity":"2027-01-10T02:21:29.123Z-9f3a0c41d27be865:1"}"#
        )
    }

    @Test(arguments: [
        "", "{}", #"{"cluster":"x","member":"1"}"#, #"{"cluster":"1","member":"1","identity":7}"#,
        #"{"cluster":"1","member":"1","identity":"a\"\nb"}"#, #"{"cluster":"1","member":"1","promised":"1"}"#,
        #"{"cluster":"1","member":"1","promised":"1 1","accepted":"2 1","proposal":"a"}"#,
        #"{"cluster":"1","member":"1","promised":"1 1","accepted":"1 1"}"#,
    ])
    func aMalformedRecordIsRefused(text: String) {
        #expect(IdentityRecord(parsing: text.utf8) == nil)
    }
}
