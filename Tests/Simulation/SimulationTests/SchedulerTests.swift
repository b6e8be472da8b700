import Base
import Platform
import Simulation
import Testing

@Suite struct SchedulerTests {
    @Test func order() throws {
        let scheduler = Scheduler()
        var random = SeededGenerator(seed: 1)
        var done: [(time: UInt64, order: Int)] = []
        for n in 0..<500 {
            scheduler.schedule(after: .nanoseconds(Int64(random.next(below: 50)))) {
                done.append((scheduler.now.nanoseconds, n))
                // Those that are scheduled for the present run at once, behind the others.
                if n % 10 == 0 {
                    scheduler.schedule(after: .zero) { done.append((scheduler.now.nanoseconds, 500 + n)) }
                }
            }
        }
        let end = scheduler.now + .nanoseconds(30)
        try scheduler.run(until: end)
        #expect(scheduler.now == end && scheduler.count > 0)
        #expect(done.allSatisfy { $0.time <= end.nanoseconds })
        while try scheduler.runNext() {}
        #expect(done.count == 550)
        #expect(zip(done, done.dropFirst()).allSatisfy { ($0.time, $0.order) < ($1.time, $1.order) })
    }

    @Test func errorsStopIt() throws {
        struct Failure: Error {}
        let scheduler = Scheduler()
        let start = scheduler.now
        scheduler.schedule(after: .seconds(2)) { throw Failure() }
        scheduler.schedule(after: .seconds(3)) {}
        #expect(throws: Failure.self) { try scheduler.run(until: start + .seconds(9)) }
        #expect(scheduler.now == start + .seconds(2) && scheduler.count == 1)
    }
}

@Suite struct SimulatedNetworkTests {
    private let now = Instant(nanoseconds: 5_000_000_000)

    @Test func keepsOrder() {
        var network = SimulatedNetwork(nodes: 2, seed: 1)
        var last = Duration.zero
        for _ in 0..<1_000 {
            let delays = network.delays(from: 0, to: 1, at: now)
            #expect(delays.count == 1 && delays[0] >= last)
            last = delays[0]
        }
        #expect(last <= .microseconds(600))
    }

    @Test func losesDuplicatesAndReorders() {
        var network = SimulatedNetwork(nodes: 3, seed: 2)
        network[from: 0, to: 1].lost = 200
        network[from: 0, to: 1].duplicated = 200
        network[from: 0, to: 1].reordered = 200
        let counts = (0..<10_000).map { _ in network.delays(from: 0, to: 1, at: now).count }
        #expect((1_800...2_200).contains(counts.count { $0 == 0 }))
        #expect((1_400...1_800).contains(counts.count { $0 == 2 }))
        let delays = (0..<100).flatMap { _ in network.delays(from: 0, to: 1, at: now) }
        #expect(delays != delays.sorted())
        #expect(network.delays(from: 1, to: 0, at: now).count == 1, "the other direction is not concerned")
        network[from: 1, to: 0].isCut = true
        #expect(network.delays(from: 1, to: 0, at: now).isEmpty)
        #expect(network.addNode() == 3)
        #expect(network.delays(from: 1, to: 0, at: now).isEmpty, "links keep their properties")
        #expect(network.delays(from: 3, to: 0, at: now).count == 1)
    }

    @Test func hashes() {
        var (one, other) = (RunHash(), RunHash())
        one.combine([1, 2, 3])
        other.combine([1, 2])
        #expect(one != other)
        other = RunHash()
        other.combine([1, 2, 3] as [UInt8])
        #expect(one == other && "\(one)".count == 16)
    }
}
