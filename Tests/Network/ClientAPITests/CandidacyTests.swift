import Base
import Foundation
import MartletClientAPI
import MartletEtcdProto
import MartletMVCC
import StoreTestSupport
import SwiftProtobuf
import TestSupport
import Testing

/// Clients give up calls of `Lock` or `Campaign` and repeat them with the same lease, while the steps of all calls are
/// delayed and reordered.
@Suite(.needsOwnProcess) struct CandidacyTests {
    private struct Violation: Error, CustomStringConvertible { var description: String }

    /// One run. Like its world, it is used on the test's thread only.
    private final class Run: @unchecked Sendable {
        private enum State {
            case idle
            case calling(Int, Task<Void, Never>)
            case holding(createRevision: Int64)
        }

        private let isElection: Bool
        private let world: CandidacyWorld
        private var random: SeededGenerator
        /// By lease.
        private var clients: [Int64: State] = [1: .idle, 2: .idle, 3: .idle]
        private var calls = 0
        /// The calls whose member stands still.
        private var frozen: Set<Int> = []
        private(set) var turns = 0

        init(seed: UInt64, isElection: Bool, alter: @escaping CandidacyWorld.Alteration) throws {
            self.isElection = isElection
            random = SeededGenerator(seed: seed)
            world = try CandidacyWorld(leases: [1, 2, 3], alter: alter)
            world.refusesCleanUp = { [unowned self] in random.chance(1, in: 5) }
        }

        func run() throws {
            for _ in 0..<300 {
                if random.chance(1, in: 4) { try act(as: Int64(1 + random.next(below: 3))) } else { try step() }
                if random.chance(1, in: 40) { frozen = [] }
            }
            // All waiting clients give up. A holder keeps its key, so that none of theirs is the first.
            for lease in clients.keys.sorted() { giveUp(lease) }
            frozen = []
            while !world.steps.isEmpty { try step() }
            let queue = try world.queue
            guard queue.count <= 1 else { throw Violation(description: "keys stay that nobody waits for: \(queue)") }
        }

        private func step() throws {
            let ready = world.steps.indices.filter { !frozen.contains(world.steps[$0].call) }
            guard !ready.isEmpty else { return }
            try world.performStep(ready[random.next(below: ready.count)])
            // Only one key is the first, so there are never two holders.
            let first = try world.queue.first
            for case (let lease, .holding(let created)) in clients
            where first?.lease != lease || first?.createRevision != created {
                throw Violation(description: "lease \(lease) has lost its turn to \(String(describing: first))")
            }
        }

        private func act(as lease: Int64) throws {
            switch clients[lease] {
            case .idle, nil: call(lease)
            case .calling: if random.chance(1, in: 2) { giveUp(lease) }
            case .holding:
                guard random.chance(1, in: 3) else { return }
                clients[lease] = .idle
                world.schedule(for: 0) {}
                try world.real.delete("q/\(lease)")
            }
        }

        /// The member learns of it later.
        private func giveUp(_ lease: Int64) {
            guard case .calling(let number, let task) = clients[lease] else { return }
            clients[lease] = .idle
            if random.chance(1, in: 2) { frozen.insert(number) }
            world.schedule(for: number) { task.cancel() }
        }

        private func call(_ lease: Int64) {
            calls += 1
            let (number, value) = (calls, Data("v\(random.next(below: 2))".utf8))
            let task = world.begin(number) { [self] member in
                let result: Result<Int64?, any Error>
                do { result = .success(try await enter(lease, value, member)) } catch { result = .failure(error) }
                world.schedule(for: number) { [self] in try answer(number, of: lease, with: result) }
            }
            clients[lease] = .calling(number, task)
        }

        /// - Returns: the create revision that a campaign's response names.
        private func enter(_ lease: Int64, _ value: Data, _ member: LocalMember) async throws -> Int64? {
            let name = Data("q".utf8)
            guard isElection else {
                let request = V3lockpb_LockRequest.with { ($0.name, $0.lease) = (name, lease) }
                _ = try await LockService(member: member).lock(request.serializedBytes())
                return nil
            }
            let request = V3electionpb_CampaignRequest.with { ($0.name, $0.lease, $0.value) = (name, lease, value) }
            let response = try await ElectionService(member: member).campaign(request.serializedBytes())
            return try V3electionpb_CampaignResponse(serializedBytes: response).leader.rev
        }

        private func answer(_ number: Int, of lease: Int64, with result: Result<Int64?, any Error>) throws {
            // All leases live, and only clean-ups are refused, so a call can end only by its cancellation.
            if case .failure(let error) = result, !(error is CancellationError) {
                throw Violation(description: "call \(number) has failed: \(error)")
            }
            guard case .calling(number, _) = clients[lease] else { return }
            let created = try result.get() ?? world.queue.first { $0.lease == lease }?.createRevision ?? 0
            clients[lease] = .holding(createRevision: created)
            turns += 1
        }
    }

    @Test(arguments: [false, true]) func thereIsNeverASecondHolder(isElection: Bool) throws {
        var turns = 0
        for seed: UInt64 in 1...150 {
            let run = try Run(seed: seed, isElection: isElection) { _ in }
            #expect(throws: Never.self, "seed \(seed)") { try run.run() }
            turns += run.turns
        }
        #expect(turns > 300)
    }

    /// The control: each compare of the clean-up is needed, and the runs show that.
    @Test(arguments: [Etcdserverpb_Compare.CompareTarget.mod, .create])
    func aCleanUpWithoutACompareIsFound(target: Etcdserverpb_Compare.CompareTarget) throws {
        let isFound = try (UInt64(1)...2000).contains { seed in
            let run = try Run(seed: seed, isElection: false) { txn in
                if case .requestDeleteRange? = txn.success.first?.request {
                    txn.compare.removeAll { $0.target == target }
                }
            }
            do { try run.run() } catch let violation as Violation {
                return violation.description.contains("lost its turn")
            }
            return false
        }
        #expect(isFound)
    }

    /// The abandoned call's write of its value is still under way when the next call enters.
    @Test func aLateProclamationDoesNotUndoALaterCall() throws {
        let world = try CandidacyWorld(leases: [1]) { _ in }
        func campaign(_ number: Int, _ value: String) -> Task<Void, Never> {
            let request = V3electionpb_CampaignRequest.with {
                ($0.name, $0.lease, $0.value) = (Data("q".utf8), 1, Data(value.utf8))
            }
            return world.begin(number) {
                _ = try? await ElectionService(member: $0).campaign(request.serializedBytes())
            }
        }
        func finish(_ number: Int) throws {
            while let step = world.steps.firstIndex(where: { $0.call == number }) { try world.performStep(step) }
        }
        _ = campaign(1, "first")
        try finish(1)
        let abandoned = campaign(2, "second")
        // Its entry is applied and answered.
        for _ in 0..<2 { try world.performStep(0) }
        abandoned.cancel()
        _ = campaign(3, "third")
        try finish(3)
        try finish(2)
        #expect(try world.real.get("q/1") == "third")
    }
}
