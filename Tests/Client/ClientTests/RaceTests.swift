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

    @Test func aGuardThatIsAddedDuringTheBodyCancelsIt() async {
        let error: ClientError? = await failure {
            try await race.run {
                race.addGuard { throw Self.loss }
                try await awaitCancellation()
            }
        }
        #expect(error == Self.loss)
    }

    @Test func aGuardEndsWithTheBody() async throws {
        let hasEnded: Locked<Bool> = Locked(false)
        race.addGuard {
            try? await awaitCancellation()
            hasEnded.change { $0 = true }
            throw Self.loss
        }
        try await race.run {}
        #expect(hasEnded.value)
    }

    /// A guard that had begun would still hold its closure, because nothing would cancel it.
    @Test func aGuardDoesNotBeginAfterTheBody() async throws {
        try await race.run {}
        weak var captured: Locked<Bool>?
        do {
            let object: Locked<Bool> = Locked(false)
            captured = object
            race.addGuard {
                try await Task.sleep(for: patience)
                object.change { $0 = true }
                throw Self.loss
            }
        }
        #expect(captured == nil)
    }

    /// A program may take a lock while it holds another.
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
