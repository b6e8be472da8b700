package import Base
package import MartletMVCC
package import Platform

// Schedules and runs the comparisons of the members' hashes. The checks are the same as etcd's. Their consequences are
// in docs/operating/degraded-members.md.
extension DataIntegrity {
    /// Whether ``update(_:)`` has anything to do. Takes O(1), because the member's main loop calls it every time.
    package func needsUpdate(at now: Instant, isQuarantined: Bool, isAlarmRaised: Bool) -> Bool {
        if isQuarantined || isAlarmRaised || schedule.hasSeenAlarm || hasResynchronised || schedule.round != nil {
            return true
        }
        func isDue(_ time: Instant?) -> Bool { time.map { now >= $0 } ?? false }
        return isDue(schedule.nextOwn) || isDue(schedule.nextPeriodic) || isDue(schedule.nextCompaction)
    }

    /// Starts a comparison of the members' hashes if one is due, or advances the running one. A comparison ends if the
    /// peers' responses time out.
    package mutating func update(_ step: inout IntegrityStep) {
        checkAlarms(step)
        clearOwnAlarm(&step)
        if let round = schedule.round { return checkProgress(of: round, &step) }
        let isChecking = step.isLeader && step.quarantine == nil
        if let due = schedule.nextOwn, step.now >= due {
            schedule.nextOwn = nil
            beginRound(.own, &step)
        } else if let due = schedule.nextPeriodic, step.now >= due {
            schedule.nextPeriodic = configuration.comparisonInterval.map { step.now + $0 }
            if isChecking { beginRound(.periodic, &step) }
        } else if let due = schedule.nextCompaction, step.now >= due {
            schedule.nextCompaction = configuration.compactionInterval.map { step.now + $0 }
            if isChecking { checkCompactions(&step) }
        } else if step.quarantine != nil, damage == nil, schedule.nextOwn == nil, step.hasLeader {
            schedule.nextOwn = step.now + max(ComparisonSchedule.quarantineInterval, step.reading)
        }
    }

    private mutating func checkProgress(of round: ComparisonSchedule.Round, _ step: inout IntegrityStep) {
        switch round.stage {
        case .asking, .confirming:
            guard step.now >= round.deadline else { return }
            step.decide(.log(.comparison(.timedOut(stage: "\(round.stage)"))))
            endRound(&step)
        case .applying(let index):
            guard step.applied >= index else { return }
            schedule.round?.stage = .hashingAgain
            step.decide(.hashStore)
        case .hashing, .hashingAgain: break
        case .answered: assertionFailure("no read index was requested for comparison \(round.number)")
        }
    }

    /// A CORRUPT alarm, whichever member it names, makes each member check itself.
    private mutating func checkAlarms(_ step: IntegrityStep) {
        if step.isAlarmRaised, !schedule.hasSeenAlarm { scheduleSelfCheck(step) }
        schedule.hasSeenAlarm = step.isAlarmRaised
    }

    /// Clears this member's CORRUPT alarm once it has installed a peer's database and its peers have confirmed the
    /// data.
    private mutating func clearOwnAlarm(_ step: inout IntegrityStep) {
        guard hasResynchronised, step.quarantine == nil else { return }
        hasResynchronised = false
        step.decide(.clearAlarm)
    }

    /// Schedules an immediate comparison of this member with its peers, because its data may differ.
    package mutating func scheduleSelfCheck(_ step: IntegrityStep) {
        schedule.attemptsLeft = ComparisonSchedule.attempts
        if schedule.nextOwn.map({ $0 > step.now }) ?? true { schedule.nextOwn = step.now }
        assert(schedule.nextOwn.map { $0 <= step.now } ?? false, "the comparison is not due")
    }

    private mutating func beginRound(_ kind: ComparisonSchedule.Round.Kind, _ step: inout IntegrityStep) {
        assert(schedule.round == nil, "two comparisons at once")
        schedule.lastNumber += 1
        comparisonsBegun += 1
        schedule.round = ComparisonSchedule.Round(
            number: schedule.lastNumber, kind: kind, stage: .hashing, deadline: step.requestDeadline,
            applied: step.storeIndex)
        step.decide(.hashStore)
    }

    /// Takes the newly computed hash of this member's store, and continues the running comparison with the peers.
    /// - Parameter hash: nil if hashing failed, or if the store was replaced meanwhile.
    package mutating func hashed(_ hash: KeyValueHash?, _ step: inout IntegrityStep) {
        guard let hash else { return endRound(&step) }
        guard var round = schedule.round else { return }
        assert(round.stage == .hashing || round.stage == .hashingAgain, "a hash that was not requested")
        let own = CorruptionCheck.LocalHash(step.localID, hash, applied: round.applied)
        if round.stage == .hashingAgain { return evaluate(round, later: own, &step) }
        round.own = own
        ask(round, &step)
    }

    private mutating func ask(_ round: ComparisonSchedule.Round, _ step: inout IntegrityStep) {
        guard let own = round.own else { preconditionFailure("comparison \(round.number) has no own hash") }
        schedule.round = round
        schedule.round?.stage = .asking
        // The comparison's deadline is later than the timeout of its hash requests, so that one silent peer does not
        // void the answers of the other peers.
        schedule.round?.deadline = step.requestDeadline + step.reading * 2
        step.decide(.send(.askHashes(number: round.number, revision: own.hash.revision, reading: step.reading)))
    }

    /// Handles an event from the network about the members' data.
    package mutating func received(_ report: CorruptionReport, _ step: inout IntegrityStep) {
        switch report {
        case .hashes(let number, let answers): compare(answers, number, &step)
        case .divergenceReported(let number):
            schedule.awaitingResult.append(number)
            if schedule.awaitingResult.count == 1 { scheduleSelfCheck(step) }
        case .databaseFetched(let result): databaseFetched(result, &step)
        case .divergenceReportAnswered(let member, let finding): divergenceReportAnswered(member, finding, &step)
        }
    }

    private mutating func compare(_ answers: [PeerHash], _ number: UInt64, _ step: inout IntegrityStep) {
        guard var round = schedule.round, round.number == number, round.stage == .asking, let own = round.own
        else { return }
        round.answers = answers
        switch round.kind {
        case .periodic:
            round.stage = .answered
            round.deadline = step.requestDeadline
            schedule.round = round
            step.decide(.confirmLeadership)
        case .compaction(let older): evaluate(round, own, older, &step)
        case .own: evaluateSelfCheck(round, own, &step)
        }
    }

    /// Records the ID of the read index that was requested to confirm that this member still leads.
    package mutating func confirmLeadership(with id: UInt64) {
        assert(schedule.round?.stage == .answered, "no comparison needs read index \(id)")
        schedule.round?.stage = .confirming(id)
    }

    /// Records that this member still led when `index` was committed. Whatever a peer may have applied until then is
    /// therefore committed here too.
    package mutating func leadershipConfirmed(_ id: UInt64, at index: LogIndex) {
        guard schedule.round?.stage == .confirming(id) else { return }
        schedule.round?.stage = .applying(index)
    }

    private mutating func endRound(_ step: inout IntegrityStep) {
        guard let round = schedule.round else { return }
        schedule.round = nil
        if case .own = round.kind { selfCheckEnded(.unknown, &step) }
    }

    // MARK: Verdicts

    private mutating func evaluate(
        _ round: ComparisonSchedule.Round, later: CorruptionCheck.LocalHash, _ step: inout IntegrityStep
    ) {
        schedule.round = nil
        guard let own = round.own, step.isLeader else { return }
        assert(own.member == later.member, "hashes of two members")
        let findings = CorruptionCheck.periodic(own, later: later, round.answers, members: step.memberCount)
        act(on: findings, round.answers, &step)
        step.decide(.log(.comparison(.peersCompared(round.answers.count { $0.hash != nil }))))
    }

    private mutating func checkCompactions(_ step: inout IntegrityStep) {
        assert(
            zip(step.compactionHashes, step.compactionHashes.dropFirst()).allSatisfy { $0.revision <= $1.revision },
            "recorded compactions are out of order")
        var records = step.compactionHashes.filter { $0.revision > schedule.checkedCompaction }
        guard let newest = records.popLast() else { return }
        comparisonsBegun += 1
        compare(newest, older: records, &step)
    }

    private mutating func compare(_ record: KeyValueHash, older: [KeyValueHash], _ step: inout IntegrityStep) {
        assert(schedule.round == nil, "two comparisons at once")
        schedule.lastNumber += 1
        var round = ComparisonSchedule.Round(
            number: schedule.lastNumber, kind: .compaction(older: older), stage: .asking,
            deadline: step.requestDeadline,
            applied: step.storeIndex)
        round.own = CorruptionCheck.LocalHash(step.localID, record, applied: step.storeIndex)
        ask(round, &step)
    }

    private mutating func evaluate(
        _ round: ComparisonSchedule.Round, _ own: CorruptionCheck.LocalHash, _ older: [KeyValueHash],
        _ step: inout IntegrityStep
    ) {
        schedule.round = nil
        guard step.isLeader else { return }
        switch CorruptionCheck.compaction(own, round.answers, members: step.memberCount) {
        case .agreed:
            assert(own.hash.revision > schedule.checkedCompaction, "a compaction was compared twice")
            schedule.checkedCompaction = own.hash.revision
            step.decide(.log(.comparison(.compactionCompared(revision: own.hash.revision))))
        case .differ(let findings): act(on: findings, round.answers, &step)
        case .inconclusive:
            var older = older
            guard let next = older.popLast() else { return step.decide(.log(.comparison(.noCommonCompaction))) }
            compare(next, older: older, &step)
        }
    }

    private mutating func evaluateSelfCheck(
        _ round: ComparisonSchedule.Round, _ own: CorruptionCheck.LocalHash, _ step: inout IntegrityStep
    ) {
        assert(own.member == step.localID, "a member judges itself by its own hash")
        schedule.round = nil
        switch CorruptionCheck.own(own, round.answers, members: step.memberCount, isQuarantined: step.quarantine != nil)
        {
        case .confirmed(let healthy):
            rowsConfirmed(healthy: healthy, &step)
            selfCheckEnded(.confirmed, &step)
        case .divergent(let reason, let healthy):
            enterQuarantine(reason, .rows, healthy: healthy, &step)
            selfCheckEnded(.quarantined, &step)
        case .unknown: selfCheckEnded(.unknown, &step)
        }
    }

    private mutating func selfCheckEnded(_ finding: SelfCheckResult, _ step: inout IntegrityStep) {
        assert(schedule.round == nil, "the result of a comparison that continues")
        schedule.attemptsLeft -= schedule.attemptsLeft > 0 ? 1 : 0
        if finding == .unknown, schedule.attemptsLeft > 0 {
            schedule.nextOwn = step.now + ComparisonSchedule.attemptInterval
            return
        }
        schedule.attemptsLeft = 0
        for number in schedule.awaitingResult {
            let result = step.quarantine == nil ? finding : .quarantined
            step.decide(.send(.answerDivergenceReport(number: number, result)))
        }
        schedule.awaitingResult = []
    }

    // MARK: Consequences

    /// Acts on the leader's findings. A Martlet member that differs is notified, and stops serving clients once it has
    /// confirmed the difference. For a member that runs etcd, or that cannot confirm the difference, the leader raises
    /// etcd's CORRUPT alarm, which stops all members.
    private mutating func act(
        on findings: [CorruptionCheck.Finding], _ answers: [PeerHash], _ step: inout IntegrityStep
    ) {
        assert(step.isLeader, "only the leader acts on other members' data")
        for finding in findings {
            step.decide(.log(.comparison(.differs(finding))))
            if finding.member == step.localID, finding.isProven {
                enterQuarantine(finding.reason, .rows, healthy: nil, &step)
            } else if answers.contains(where: { $0.member == finding.member && $0.state != nil }) {
                guard !schedule.reported.contains(finding.member) else { continue }
                schedule.reported.append(finding.member)
                // The peer needs extra time: it may have to finish another comparison, then hash its own store, and
                // then wait for its peers to hash theirs.
                step.decide(.send(.reportDivergence(finding.member, reading: step.reading * 4)))
            } else {
                step.decide(.raiseAlarm(of: finding.member))
            }
        }
    }

    private mutating func divergenceReportAnswered(
        _ member: MemberID, _ finding: SelfCheckResult?, _ step: inout IntegrityStep
    ) {
        guard let i = schedule.reported.firstIndex(of: member) else { return }
        schedule.reported.remove(at: i)
        assert(!schedule.reported.contains(member), "a member was asked twice at once")
        switch finding {
        case .quarantined: step.decide(.log(.comparison(.peerQuarantined(member))))
        case .confirmed: step.decide(.log(.comparison(.peerConfirmed(member))))
        case .unknown, nil: if step.isLeader { step.decide(.raiseAlarm(of: member)) }
        }
    }
}
