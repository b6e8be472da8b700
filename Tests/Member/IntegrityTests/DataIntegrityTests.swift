import Base
import MartletIntegrity
import MartletMVCC
import Platform
import Testing

/// The state machine of member 1, as the member drives it: one event after the other, in a cluster of three.
private struct Trial {
    private var integrity: DataIntegrity
    private(set) var quarantine: Quarantine?
    var isLeader = false
    var applied = LogIndex(20)
    var reading = Duration.zero
    var now = Instant(nanoseconds: 0)

    init(comparisonInterval: Duration? = nil) {
        integrity = DataIntegrity(
            IntegrityConfiguration(
                comparisonInterval: comparisonInterval, compactionInterval: nil, quarantinesByChecksums: true,
                resynchronises: true, transferInterval: .seconds(1)),
            now: now)
    }

    /// - Returns: the decisions, without what is only logged.
    mutating func handle(_ event: (inout DataIntegrity, inout IntegrityStep) -> Void) -> [IntegrityDecision] {
        var step = IntegrityStep(
            localID: MemberID(1), now: now, requestDeadline: now + .seconds(5), quarantine: quarantine)
        step.isLeader = isLeader
        (step.hasLeader, step.reading) = (true, reading)
        step.memberCount = 3
        step.storeIndex = applied
        step.applied = applied
        event(&integrity, &step)
        integrity.checkInvariants(step)
        quarantine = step.quarantine
        return step.decisions.filter { if case .log = $0 { false } else { true } }
    }

    mutating func hashed(_ hash: UInt32) -> [IntegrityDecision] {
        handle { $0.hashed(KeyValueHash(hash: hash, compactRevision: -1, revision: 10), &$1) }
    }

    /// Members 2 and 3 respond with the same hash.
    mutating func peersHashed(_ hash: UInt32, number: UInt64) -> [IntegrityDecision] {
        let hashes = ([2, 3] as [UInt64]).map { id in
            PeerHash(
                member: MemberID(id), answer: .hash(MemberHash(hash: hash, compactRevision: -1, newestRevision: 10)),
                state: .init(revision: 10, applied: applied, isQuarantined: false))
        }
        return handle { $0.received(.hashes(number: number, hashes), &$1) }
    }

    mutating func endQuarantine() { quarantine = nil }

    mutating func resynchronise() -> [IntegrityDecision] {
        let files = FileUse(
            isReceivingSnapshot: false, isTakingSnapshot: false, isCommitting: false, snapshotIndex: LogIndex(10))
        return handle { $0.resynchronise(files, &$1) }
    }
}

@Suite struct DataIntegrityTests {
    @Test func thePeersOfALargeStoreHaveTimeToReadIt() {
        var trial = Trial()
        trial.reading = .seconds(600)
        _ = trial.handle { $0.scheduleSelfCheck($1) }
        #expect(trial.handle { $0.update(&$1) } == [.hashStore])
        #expect(trial.hashed(7) == [.send(.askHashes(number: 1, revision: 10, reading: .seconds(600)))])
        trial.now = trial.now + .seconds(600)
        _ = trial.handle { $0.update(&$1) }
        _ = trial.peersHashed(8, number: 1)
        #expect(trial.quarantine != nil)
    }

    @Test("A member that a quorum contradicts goes into quarantine, and leaves it with another member's data")
    func fromReportToRecovery() throws {
        var trial = Trial()
        #expect(trial.handle { $0.received(.divergenceReported(number: 5), &$1) } == [])
        #expect(trial.handle { $0.update(&$1) } == [.hashStore])
        #expect(trial.hashed(7) == [.send(.askHashes(number: 1, revision: 10))])
        let decisions = trial.peersHashed(8, number: 1)
        let quarantine = try #require(trial.quarantine)
        #expect(quarantine.evidence == .rows)
        #expect(quarantine.healthy == [MemberID(2), MemberID(3)])
        #expect(
            decisions == [
                .storeQuarantine(quarantine), .refuseClients,
                .send(.answerDivergenceReport(number: 5, .quarantined)),
            ])

        #expect(trial.resynchronise() == [.send(.fetchDatabase(from: [MemberID(2), MemberID(3)]))])
        #expect(trial.resynchronise() == [])
        #expect(trial.handle { $0.received(.databaseFetched(.success("tmp")), &$1) } == [])
        let first = FetchedDatabase(path: "tmp", oldest: LogIndex(10), newest: LogIndex(20))
        #expect(trial.resynchronise() == [.replaceDatabase(first)])
        #expect(trial.handle { $0.databaseIsEarly(LogIndex(25), &$1) } == [])
        #expect(trial.resynchronise() == [], "entry 25 has not been applied")
        trial.applied = LogIndex(25)
        let second = FetchedDatabase(path: "tmp", oldest: LogIndex(10), newest: LogIndex(25))
        #expect(trial.resynchronise() == [.replaceDatabase(second)])
        #expect(trial.handle { $0.databaseReplaced($1) } == [])
        #expect(trial.handle { $0.resynchronised(&$1) } == [.storeQuarantine(quarantine)])

        #expect(trial.handle { $0.update(&$1) } == [.hashStore])
        #expect(trial.hashed(8) == [.send(.askHashes(number: 2, revision: 10))])
        #expect(trial.peersHashed(8, number: 2) == [.removeQuarantineMark])
        #expect(trial.quarantine == nil)
        #expect(trial.handle { $0.update(&$1) } == [.clearAlarm])
    }

    @Test("A database that comes too early is removed if quarantine has ended meanwhile")
    func quarantineEndsWhileTheDatabaseIsReplaced() {
        var trial = Trial()
        _ = trial.handle { $0.received(.divergenceReported(number: 5), &$1) }
        _ = trial.handle { $0.update(&$1) }
        _ = trial.hashed(7)
        _ = trial.peersHashed(8, number: 1)
        _ = trial.resynchronise()
        _ = trial.handle { $0.received(.databaseFetched(.success("tmp")), &$1) }
        #expect(trial.resynchronise().count == 1)
        trial.endQuarantine()
        #expect(trial.handle { $0.databaseIsEarly(LogIndex(25), &$1) } == [.removeDatabase(path: "tmp")])
        var holdsLog = true
        _ = trial.handle { state, _ in holdsLog = state.resync.holdsLog }
        #expect(!holdsLog, "the member could take no snapshot")
    }

    @Test("The leader judges its peers only after it was confirmed, and has hashed its store again")
    func comparisonOfTheLeader() {
        var trial = Trial(comparisonInterval: .seconds(60))
        trial.isLeader = true
        #expect(trial.handle { $0.update(&$1) } == [])
        trial.now = trial.now + .seconds(60)
        #expect(trial.handle { $0.update(&$1) } == [.hashStore])
        #expect(trial.hashed(7) == [.send(.askHashes(number: 1, revision: 10))])
        #expect(trial.peersHashed(7, number: 9) == [], "the response to another request")
        #expect(trial.peersHashed(7, number: 1) == [.confirmLeadership])
        let decisions = trial.handle { state, step in
            state.confirmLeadership(with: 77)
            state.leadershipConfirmed(76, at: LogIndex(20))
            state.update(&step)
        }
        #expect(decisions == [], "another read index was confirmed")
        let confirmed = trial.handle { state, step in
            state.leadershipConfirmed(77, at: LogIndex(21))
            state.update(&step)
        }
        #expect(confirmed == [], "entry 21 has not been applied")
        trial.applied = LogIndex(21)
        #expect(trial.handle { $0.update(&$1) } == [.hashStore])
        #expect(trial.hashed(7) == [])
        #expect(trial.quarantine == nil)
    }

    @Test("Quarantine marks are read as they were written", arguments: ["", "rows differ", "a: b: c"])
    func marks(reason: String) {
        for evidence in [Quarantine.Evidence.rows, .effects] {
            let quarantine = Quarantine(reason: reason, evidence: evidence)
            #expect(Quarantine(mark: quarantine.mark) == quarantine)
        }
    }

    @Test("Any bytes are a mark", arguments: [[], [58], [0xFF, 58, 0xFF], Array("later: x".utf8)] as [[UInt8]])
    func oddMarks(bytes: [UInt8]) { #expect(Quarantine(mark: bytes).evidence == .rows) }
}
