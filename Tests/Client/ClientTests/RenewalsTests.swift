import MartletClient
import TestSupport
import Testing

/// When leases are renewed, and what their holders learn. The test is the member, and sets the clock.
@Suite(.needsOwnProcess) struct RenewalsTests {
    private struct Held {
        let leaseLifetime: LeaseLifetime
        let race: Race

        var id: LeaseID { leaseLifetime.lease.id }
    }

    private static let refusal: ClientError = ClientError(.permissionDenied, "etcdserver: permission denied")
    private static let outage: ClientError = ClientError(.unavailable, "etcdserver: no leader")

    private let clock: SteppedClock = SteppedClock()
    private let sent: Locked<[Renewals.Batch]> = Locked([])
    private let renewals: Renewals

    init() { renewals = Renewals(clock: clock) }

    /// - Parameter age: the time since the grant was sent.
    @discardableResult private func hold(_ number: Int, for seconds: Int = 8, age: Duration = .zero) -> Held {
        let lease: Lease = Lease(id: LeaseID(rawValue: Int64(number)), timeToLive: .seconds(seconds))
        let held: Held = Held(
            leaseLifetime: LeaseLifetime(lease, renewed: clock.now - age, readable: nil, clock: clock), race: Race())
        renewals.add(
            Renewals.Holder(held.leaseLifetime, race: held.race, timeout: .seconds(10), pinned: nil) { [sent] batch in
                sent.change { $0.append(batch) }
            })
        return held
    }

    /// The batches that begin in that time.
    private func advance(by time: Duration) -> [Renewals.Batch] {
        clock.advance(by: time)
        return sent.change { exchange(&$0, with: []) }
    }

    private func nextBatch(after time: Duration) throws -> Renewals.Batch {
        let batches: [Renewals.Batch] = advance(by: time)
        try #require(batches.count == 1)
        return batches[0]
    }

    private func numbers(in batch: Renewals.Batch) -> [Int64] {
        renewals.openLeases(of: batch).map(\.rawValue).sorted()
    }

    /// Nil unless the holder has lost its lease.
    private func loss(of held: Held) async -> ClientError? {
        do { try await held.race.run {} } catch { return error as? ClientError }
        return nil
    }

    /// Lets time pass until a holder's wait for its first renewal ends.
    private func firstRenewal(of held: Held) async throws -> ClientError? {
        let result: Locked<[ClientError?]> = Locked([])
        Task {
            var failure: ClientError?
            do { try await held.leaseLifetime.awaitFirstRenewal(within: .seconds(10)) } catch {
                failure = error as? ClientError
            }
            result.change { $0.append(failure) }
        }
        try await eventually {
            clock.advance(by: .seconds(5))
            return !result.value.isEmpty
        }
        return result.value[0]
    }

    @Test func aLeaseIsRenewedAQuarterOfItsTimeAfterItsLastRenewalWasSent() throws {
        let held: Held = hold(1)
        #expect(advance(by: .milliseconds(1999)).isEmpty)
        let (first, start): (Renewals.Batch, ContinuousClock.Instant) = (
            try nextBatch(after: .milliseconds(1)), clock.now
        )
        #expect(numbers(in: first) == [1] && first.limit == .seconds(10))
        #expect(advance(by: .seconds(1)).isEmpty)
        renewals.record(held.id, exists: true, asOf: start, in: first)
        #expect(advance(by: .milliseconds(999)).isEmpty)
        let second: Renewals.Batch = try nextBatch(after: .milliseconds(1))
        #expect(numbers(in: second) == [1] && numbers(in: first) == [])
        // It is tried for as long as the body may run.
        #expect(second.limit > .milliseconds(5199) && second.limit < .milliseconds(5201))
    }

    @Test func leasesThatAreDueAtAboutTheSameTimeGoTogether() {
        hold(1)
        hold(2, for: 16, age: .seconds(2))
        clock.advance(by: .seconds(1))
        hold(3)
        clock.advance(by: .milliseconds(1))
        hold(4)
        #expect(Set(advance(by: .milliseconds(999)).map { numbers(in: $0) }) == [[1, 3], [2]])
        #expect(advance(by: .milliseconds(1001)).map { numbers(in: $0) } == [[4]])
    }

    @Test(arguments: [0, 1]) func aBatchHasALimit(excess: Int) {
        for number in 1...Renewals.maxBatch + excess { hold(number) }
        let sizes: [Int] = advance(by: .seconds(2)).map { numbers(in: $0).count }
        #expect(sizes == [Renewals.maxBatch] + Array(repeating: 1, count: excess))
    }

    @Test func aLeaseThatIsReleasedLeavesItsBatch() throws {
        let (first, second): (Held, Held) = (hold(1), hold(2))
        let batch: Renewals.Batch = try nextBatch(after: .seconds(2))
        renewals.remove(first.leaseLifetime)
        #expect(numbers(in: batch) == [2])
        renewals.remove(second.leaseLifetime)
        #expect(numbers(in: batch) == [])
        renewals.record(first.id, exists: true, asOf: clock.now, in: batch)
        renewals.fail(batch, with: Self.outage)
        #expect(!clock.hasTimers)
    }

    @Test func theLastReleaseCancelsTheTimer() {
        let held: Held = hold(1)
        #expect(clock.hasTimers)
        renewals.remove(held.leaseLifetime)
        #expect(!clock.hasTimers)
    }

    @Test func afterAnOutageOnlyTheUnansweredLeasesAreTriedAgain() throws {
        for number in 1...3 { hold(number) }
        let batch: Renewals.Batch = try nextBatch(after: .seconds(2))
        renewals.record(LeaseID(rawValue: 2), exists: true, asOf: clock.now, in: batch)
        renewals.fail(batch, with: Self.outage)
        #expect(numbers(in: try nextBatch(after: .milliseconds(20))) == [1, 3])
    }

    @Test func aLeaseThatHasEndedIsLostAlone() async throws {
        let (ended, other): (Held, Held) = (hold(1), hold(2))
        let batch: Renewals.Batch = try nextBatch(after: .seconds(2))
        renewals.record(ended.id, exists: false, asOf: clock.now, in: batch)
        renewals.record(other.id, exists: true, asOf: clock.now, in: batch)
        #expect(numbers(in: try nextBatch(after: .seconds(2))) == [2])
        #expect(await loss(of: ended)?.code == .lost)
        #expect(await loss(of: other) == nil)
        #expect(try await firstRenewal(of: ended)?.code == .leaseNotFound)
    }

    /// The grants have come late, so the bodies wait for a renewal.
    @Test func aRefusedFirstRenewalReachesItsOwnHolder() async throws {
        let (refused, other): (Held, Held) = (hold(1, age: .seconds(3)), hold(2, age: .seconds(3)))
        renewals.fail(try nextBatch(after: .milliseconds(80)), with: Self.refusal)
        let batches: [Renewals.Batch] = advance(by: .milliseconds(20)).sorted {
            numbers(in: $0).lexicographicallyPrecedes(numbers(in: $1))
        }
        try #require(batches.map { numbers(in: $0) } == [[1], [2]])
        renewals.fail(batches[0], with: Self.refusal)
        renewals.record(other.id, exists: true, asOf: clock.now, in: batches[1])
        #expect(advance(by: .milliseconds(799)).isEmpty)
        #expect(numbers(in: try nextBatch(after: .milliseconds(1))) == [1])
        #expect(try await firstRenewal(of: refused) == Self.refusal)
        #expect(try await firstRenewal(of: other) == nil)
    }

    @Test func leasesGoTogetherAgainAfterARefusal() throws {
        for number in 1...3 { hold(number) }
        renewals.fail(try nextBatch(after: .seconds(2)), with: Self.refusal)
        let batches = advance(by: .milliseconds(20))
        #expect(batches.count == 3)
        for batch in batches {
            for id in renewals.openLeases(of: batch) { renewals.record(id, exists: true, asOf: clock.now, in: batch) }
        }
        #expect(numbers(in: try nextBatch(after: .seconds(2))) == [1, 2, 3])
    }

    @Test func aFirstRenewalThatTimesOutNamesItsLastError() async throws {
        let held: Held = hold(1, age: .seconds(3))
        renewals.fail(try nextBatch(after: .milliseconds(80)), with: Self.outage)
        let error: ClientError? = try await firstRenewal(of: held)
        #expect(error?.code == .timedOut && error?.message.hasSuffix(Self.outage.message) == true)
    }

    @Test func aBodyEndsATenthBeforeItsLeaseAndLearnsWhy() async throws {
        let held: Held = hold(1, for: 20)
        held.leaseLifetime.setAlarm(for: held.race)
        let first: Renewals.Batch = try nextBatch(after: .seconds(5))
        renewals.record(held.id, exists: true, asOf: clock.now, in: first)
        renewals.fail(try nextBatch(after: .seconds(5)), with: Self.refusal)
        clock.advance(by: .milliseconds(12_999))
        #expect(await loss(of: held) == nil)
        clock.advance(by: .milliseconds(2))
        let error: ClientError? = await loss(of: held)
        #expect(error?.code == .lost && error?.message.hasSuffix(Self.refusal.message) == true)
    }
}
