import MartletClient
import Testing

/// A member whose probes the test's clock answers.
private final class FakeEndpoint: MonitoredEndpoint {
    struct State {
        var answer: Monitor<FakeEndpoint>.Answer = .serves(term: 2)
        /// The time that a probe takes; nil for a member that hangs.
        var delay: Duration? = .milliseconds(1)
        var isSuspect: Bool = false
        var isReceiving: Bool = false
        var probes: Int = 0
        var timeUnreachable: Duration = .zero
    }

    let state: Locked<State> = Locked(State())

    var probes: Int { state.value.probes }
    var timeUnreachable: Duration { state.value.timeUnreachable }
    var isSuspect: Bool { state.value.isSuspect }

    func isReceiving(within time: Duration) -> Bool { state.value.isReceiving }

    func hasFailed(callBegunAt start: ContinuousClock.Instant, isSilent: Bool) { state.change { $0.isSuspect = true } }
}

private final class FakeCall: Sendable {
    /// The endpoints that the monitor has sent it to.
    let moves: Locked<[Int]> = Locked([])
}

/// A running monitor of three members.
private struct Scene {
    let clock: SteppedClock = SteppedClock()
    let members: [FakeEndpoint] = (0..<3).map { _ in FakeEndpoint() }
    let monitor: Monitor<FakeEndpoint>

    init() {
        monitor = Monitor(clock: clock) { [members] in members }
        monitor.start { [clock, monitor] member in
            member.state.change { $0.probes += 1 }
            guard let delay = member.state.value.delay else { return }
            _ = clock.schedule(at: clock.now + delay) { monitor.record(member.state.value.answer, of: member) }
        }
    }

    /// Begins a call at the first member.
    func begin(_ kind: CallKind) -> FakeCall {
        let call: FakeCall = FakeCall()
        monitor.begin(ObjectIdentifier(call), at: members[0], as: kind, probeTimeout: .milliseconds(500)) {
            [members] move in
            call.moves.change { $0.append(members.firstIndex { $0 === move.successor } ?? -1) }
        }
        return call
    }

    func answerAll(term: UInt64) { for member in members { member.state.change { $0.answer = .serves(term: term) } } }
}

/// When the client probes its members, and which calls it moves.
@Suite struct MonitorTests {
    private let scene: Scene = Scene()

    @Test func aQuickCallCausesNoProbeAndLeavesNoTimer() {
        let call: FakeCall = scene.begin(.retryable)
        scene.clock.advance(by: .milliseconds(499))
        #expect(scene.clock.hasTimers)
        scene.monitor.end(ObjectIdentifier(call))
        scene.clock.advance(by: .seconds(1))
        #expect(scene.members.map(\.probes) == [0, 0, 0] && !scene.clock.hasTimers)
    }

    @Test func aSlowCallStaysWhileItsMemberAnswers() {
        let call: FakeCall = scene.begin(.retryable)
        scene.clock.advance(by: .milliseconds(500))
        #expect(scene.members.map(\.probes) == [1, 0, 0])
        scene.clock.advance(by: .seconds(10))
        #expect(call.moves.value == [] && scene.members[1].probes == 0 && !scene.members[0].isSuspect)
    }

    @Test(arguments: [(CallKind.retryable, [2]), (.idempotent, [2]), (.local, [2]), (.change, [])])
    func callsThatAreSafeToRepeatLeaveASilentMember(kind: CallKind, moves: [Int]) {
        for member in scene.members[...1] { member.state.change { $0.delay = nil } }
        let calls: [FakeCall] = (0..<10).map { _ in scene.begin(kind) }
        scene.clock.advance(by: .milliseconds(999))
        #expect(calls.allSatisfy { $0.moves.value.isEmpty } && !scene.members[0].isSuspect)
        scene.clock.advance(by: .milliseconds(100))
        #expect(calls.allSatisfy { $0.moves.value == moves } && scene.members[0].isSuspect)
        scene.clock.advance(by: .seconds(3))
        #expect(scene.members[0].probes == 1, "an endpoint has one probe open")
    }

    @Test func anEndpointThatHasLongBeenUnreachableIsProbedWhileAllOthersRefuse() {
        for member in scene.members { member.state.change { ($0.isSuspect, $0.answer) = (true, .refuses) } }
        scene.members[2].state.change { ($0.timeUnreachable, $0.answer) = (.seconds(1_200), .fails) }
        scene.monitor.wake()
        scene.clock.advance(by: .seconds(10))
        #expect(scene.members[2].probes > 5)
    }

    @Test func anEndpointThatHasLongBeenUnreachableIsSeldomProbedUnlessACallNeedsIt() {
        for member in scene.members[1...] { member.state.change { ($0.isSuspect, $0.answer) = (true, .fails) } }
        scene.members[2].state.change { $0.timeUnreachable = .seconds(1_200) }
        scene.monitor.wake()
        scene.clock.advance(by: .seconds(50))
        #expect(scene.members[1].probes > 30 && scene.members[2].probes == 2)
        scene.members[0].state.change { $0.delay = nil }
        scene.members[2].state.change { $0.answer = .serves(term: 2) }
        let call: FakeCall = scene.begin(.retryable)
        scene.clock.advance(by: .seconds(2))
        #expect(call.moves.value == [2])
    }

    @Test func noCallMovesWhileAllMembersAreSlow() {
        for member in scene.members { member.state.change { $0.delay = .seconds(2) } }
        let call: FakeCall = scene.begin(.retryable)
        scene.clock.advance(by: .seconds(20))
        #expect(scene.members.allSatisfy { $0.probes > 1 && !$0.isSuspect } && call.moves.value == [])
    }

    @Test func withoutALeaderOnlyLocalCallsMove() {
        scene.members[0].state.change { $0.delay = nil }
        scene.members[1].state.change { $0.answer = .refuses }
        scene.members[2].state.change { $0.answer = .fails }
        let (local, read): (FakeCall, FakeCall) = (scene.begin(.local), scene.begin(.retryable))
        scene.clock.advance(by: .seconds(5))
        #expect(local.moves.value == [1] && read.moves.value == [])
    }

    @Test func aResponseThatIsArrivingCausesNoProbe() {
        scene.members[0].state.change { ($0.delay, $0.isReceiving) = (nil, true) }
        let call: FakeCall = scene.begin(.retryable)
        scene.clock.advance(by: .seconds(10))
        #expect(scene.members[0].probes == 0)
        scene.members[0].state.change { $0.isReceiving = false }
        scene.clock.advance(by: .seconds(1))
        #expect(call.moves.value.count == 1)
    }

    @Test func callsThatTheirCallersGiveUpRevealASilentMember() {
        scene.members[0].state.change { $0.delay = nil }
        let call: FakeCall = scene.begin(.retryable)
        scene.clock.advance(by: .milliseconds(100))
        scene.monitor.end(ObjectIdentifier(call), isAbandoned: true)
        scene.clock.advance(by: .seconds(2))
        #expect(scene.members[0].isSuspect && call.moves.value == [])
    }

    @Test func anIdleStreamLeavesLaterThanACall() {
        scene.members[0].state.change { $0.delay = nil }
        let (stream, change): (FakeCall, FakeCall) = (scene.begin(.retryable), scene.begin(.change))
        scene.monitor.expectResponse(false, for: ObjectIdentifier(stream))
        scene.clock.advance(by: .milliseconds(2499))
        #expect(stream.moves.value == [])
        scene.clock.advance(by: .milliseconds(100))
        #expect(stream.moves.value.count == 1 && change.moves.value == [])
    }

    @Test func aSuspectIsProbedUntilTheMonitorStops() {
        scene.members[1].state.change { ($0.answer, $0.isSuspect) = (.fails, true) }
        scene.monitor.wake()
        scene.clock.advance(by: .seconds(6))
        #expect(scene.members.map(\.probes) == [0, 5, 0])
        scene.monitor.stop()
        scene.monitor.wake()
        scene.clock.advance(by: .seconds(6))
        #expect(scene.members[1].probes == 5 && !scene.clock.hasTimers)
    }

    /// A grant that is repeated leaves a lease without an owner.
    /// - Parameters:
    ///   - seen: the terms of responses before the call.
    ///   - probed: the terms that probes find after it, one after the other; 0 where a probe is not told.
    @Test(
        arguments: [
            ([], [2], 0), ([2], [2], 0), ([2, 3], [3], 0), ([3, 2], [3], 0), ([2], [0, 2, 0], 0), ([], [0, 2], 0),
            ([2], [3], 1), ([2], [2, 3], 1), ([], [2, 3], 1),
        ] as [([UInt64], [UInt64], Int)])
    func onlyAnElectionRepeatsAGrant(seen: [UInt64], probed: [UInt64], repeats: Int) {
        for term in seen { scene.monitor.observe(term: term) }
        let (grant, others): (FakeCall, [FakeCall]) = (
            scene.begin(.idempotent), [scene.begin(.change), scene.begin(.retryable)]
        )
        for term in probed {
            scene.answerAll(term: term)
            scene.clock.advance(by: .seconds(2))
        }
        #expect(grant.moves.value == Array(repeating: 0, count: repeats))
        #expect(others.allSatisfy { $0.moves.value.isEmpty })
    }

    @Test func electionsCountAgainAfterARestore() {
        scene.monitor.observe(term: 9)
        let first: FakeCall = scene.begin(.idempotent)
        scene.clock.advance(by: .seconds(1))
        let second: FakeCall = scene.begin(.idempotent)
        scene.answerAll(term: 3)
        scene.clock.advance(by: .seconds(1))
        #expect(first.moves.value == [] && second.moves.value == [0])
    }
}
