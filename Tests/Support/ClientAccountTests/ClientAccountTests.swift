import Base
import Foundation
import MartletAdmission
import Testing

/// The invariants of `ClientAccount`, with the budget of a container of 512 MiB.
@Suite struct ClientAccountTests {
    private typealias Client = ClientWorld.Client
    private typealias Call = ClientWorld.Call

    private static let seeds: Range<UInt64> =
        ProcessInfo.processInfo.environment["MARTLET_SOAK"] == nil ? 0..<4 : 0..<200
    private static let sizes = [100, 16_384, 20_000, 200_000, 1_400_000]

    private func crowd(_ count: Int, seed: UInt64, megabits: [Int]) -> [Client] {
        var random = SeededGenerator(seed: seed)
        func any<Value>(_ values: [Value]) -> Value { values[random.next(below: 60) % values.count] }
        return (0..<count).map { _ in
            let (length, response) = any([(any(Self.sizes), 100), (1_400_000, 100), (100, any(Self.sizes))])
            let call = Call(length: length, response: response, start: any([0, 0, 50]))
            return Client(
                any(ClientWorld.Manner.allCases), megabits: any(megabits),
                Array(repeating: call, count: any([1, 2, 30])))
        }
    }

    private func puts(_ count: Int, _ manner: ClientWorld.Manner = .honest, megabits: Int) -> Client {
        Client(manner, megabits: megabits, Array(repeating: Call(length: 1_000_000, response: 100), count: count))
    }

    @Test(arguments: seeds) func anHonestClientsWaitDoesNotDependOnOtherLinks(seed: UInt64) {
        func waits(beside others: [Client]) -> [Int] {
            let calls = (0..<10).map {
                Call(length: Self.sizes[$0 % 5], response: Self.sizes[$0 / 2], start: 1 + 30 * $0)
            }
            let honest = Client(.honest, megabits: 1000, calls)
            ClientWorld(others + [honest]).run(steps: 400) { honest.isDone }
            return honest.calls.map { $0.stage == .served ? $0.end - $0.start : .max }
        }
        let alone = waits(beside: [])
        for megabits in [[1], [1, 24, 1000], [1000]] {
            let beside = waits(beside: crowd(16, seed: seed, megabits: megabits))
            // With less free memory, credit comes in smaller steps: from 64 KiB on, five at most.
            #expect(zip(beside, alone).allSatisfy { $0 <= $1 + 5 }, "seed \(seed), \(megabits): \(beside), \(alone)")
        }
    }

    @Test(arguments: seeds) func memoryIsBoundedAndNothingDeadlocks(seed: UInt64) {
        let world = ClientWorld(crowd(seed % 2 == 0 ? 12 : 60, seed: seed, megabits: [1, 24, 100, 1000]))
        let honest = world.clients.filter { $0.manner == .honest }
        world.run(steps: 600)
        for client in honest { client.link = 1 << 20 }
        world.run(steps: 6000) { honest.allSatisfy(\.isDone) }
        #expect(honest.allSatisfy { $0.isDone }, "seed \(seed)")
        #expect(world.hasRunOut || honest.flatMap(\.calls).allSatisfy { $0.stage == .served }, "seed \(seed)")
        #expect(world.most <= ClientWorld.budget.bytes, "seed \(seed)")
        world.cancelAll()
        #expect(world.held == MemoryUsage(), "seed \(seed)")
    }

    @Test(arguments: [(1, 170, 200), (10, 100, 1000), (50, 10, 1000), (500, 1, 1000), (200, 1, 24)])
    func aFloodBeyondTheBudgetIsServed(connections: Int, each: Int, megabits: Int) {
        let world = ClientWorld((0..<connections).map { _ in puts(each, megabits: megabits) })
        world.run(steps: 3000) { world.clients.allSatisfy(\.isDone) }
        #expect(world.clients.flatMap(\.calls).count { $0.stage != .served } == 0)
        #expect(world.most <= ClientWorld.budget.bytes)
    }

    @Test(arguments: [ClientWorld.Manner.stuckSender, .anonymous])
    func onlyBytesThatHaveArrivedUseUpThePool(manner: ClientWorld.Manner) {
        let calls = [
            Call(length: 20_000, response: 100, start: 100), Call(length: 1_000_000, response: 100, start: 110),
        ]
        let honest = Client(.honest, megabits: 1000, calls)
        let world = ClientWorld((0..<150).map { _ in puts(1, manner, megabits: 1000) } + [honest])
        world.run(steps: 1300) { honest.isDone }
        #expect(world.hasRunOut == (manner == .stuckSender))
        #expect(honest.calls.allSatisfy { $0.stage == .served } && honest.calls[0].end < 110)
    }

    @Test(arguments: [1, 3]) func unreadOversizedResponsesGiveWay(readers: Int) {
        let stuck = (0..<readers).map { _ in Client(.stuckReader, megabits: 1, [Call(length: 9, response: 45 << 20)]) }
        let honest = Client(.honest, megabits: 10_000, [Call(length: 9, response: 45 << 20, start: 10)])
        ClientWorld(stuck + [honest]).run(steps: readers == 1 ? 20 : 550)
        #expect(honest.calls[0].stage == .served && stuck.count { $0.isDone } == readers - 1)
    }

    @Test(arguments: [25, 40, 100]) func aProxyThatKeepsTheOrderOfFramesIsServed(count: Int) {
        let proxy = puts(count, megabits: 50)
        proxy.keepsOrder = true
        let world = ClientWorld([proxy])
        world.run(steps: 3000) { proxy.isDone }
        #expect(proxy.isDone && proxy.calls.count { $0.stage == .served } >= min(count, 40))
        #expect(proxy.account.opensAllWindows == (count > 25) && world.most <= ClientWorld.budget.bytes)
    }

    /// The puts of 120 exceed the budget. At 20 KB/s each would keep its memory for nearly a minute.
    @Test(arguments: [24, 120]) func putsPassSendersThatTrickle(count: Int) {
        let slow = (0..<count).map { _ in puts(1, megabits: 1) }
        for client in slow { client.link = 200 }
        let honest = (0..<10).map {
            Client(.honest, megabits: 1000, [Call(length: 1_000_000, response: 100, start: 1 + 400 * $0)])
        }
        ClientWorld(slow + honest).run(steps: 4000) { honest.allSatisfy(\.isDone) }
        let waits = honest.flatMap(\.calls).map { $0.stage == .served ? $0.end - $0.start : .max }
        #expect(waits.allSatisfy { $0 < 50 }, "\(waits)")
        #expect(slow.contains { $0.isDone } == (count > 24))
    }

    @Test(arguments: [1, 2, 4]) func aBurstOnASlowLinkOutlastsAShortage(megabits: Int) {
        let honest = puts(2 * megabits, megabits: megabits)
        let stuck = (0..<150).map { _ in
            Client(.stuckSender, megabits: 1000, [Call(length: 1_000_000, response: 100, start: 1_100)])
        }
        let world = ClientWorld([honest] + stuck)
        world.run(steps: 3000) { honest.isDone }
        #expect(world.hasRunOut && honest.calls.allSatisfy { $0.stage == .served })
    }
}
