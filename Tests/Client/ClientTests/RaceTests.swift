import MartletClient
import TestSupport
import Testing

/// Work under a lease or a lock ends with it, and does not begin without it.
@Suite(.needsOwnProcess) struct RaceTests {
    private static let loss: ClientError = ClientError(.lost, "the lease has ended")

    private let race: Race = Race()
    private let hasBegun: Locked<Bool> = Locked(false)

    @Test func aLossCancelsTheBody() async {
        let error: ClientError? = await failure {
            try await race.run {
                hasBegun.change { $0 = true }
                race.lose(Self.loss)
                try await awaitCancellation()
            }
        }
        #expect(error == Self.loss && hasBegun.value)
    }

    @Test func aBodyDoesNotBeginAfterTheLoss() async {
        race.lose(Self.loss)
        let error: ClientError? = await failure { try await race.run { hasBegun.change { $0 = true } } }
        #expect(error == Self.loss && !hasBegun.value)
    }

    /// A lock's race runs inside that of its lease.
    @Test func aBodyDoesNotBeginAfterTheLossOfAnEnclosingRace() async {
        let error: ClientError? = await failure {
            try await race.run {
                race.lose(Self.loss)
                try? await awaitCancellation()
                try await Race().run { hasBegun.change { $0 = true } }
            }
        }
        #expect(error == Self.loss && !hasBegun.value)
    }
}
