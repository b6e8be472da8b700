import Base
import MartletProxy
import NIOCore
import Testing

/// A gateway's decisions on three members, whose answers the test describes. Times are in milliseconds.
private struct Scene {
    /// How a member answers a probe that is sent at a time.
    typealias Script = (_ member: Int, _ sent: Int) -> Reply

    enum Reply {
        case serves(after: Int)
        case refuses
        case hangs
    }

    private let script: Script
    private var open: [(member: Int, end: Int, fault: GatewayHealth.Fault?)] = []
    var health: GatewayHealth = GatewayHealth(count: 3)
    private(set) var now: Int = 0
    private(set) var probes: [Int] = [0, 0, 0]
    private(set) var reported: [Int] = []
    private(set) var closed: [Int] = []
    /// The members that have ever been tried last.
    private(set) var avoided: Set<Int> = []

    init(_ script: @escaping Script) { self.script = script }

    private var instant: NIODeadline { NIODeadline.uptimeNanoseconds(1 << 40) + .milliseconds(Int64(now)) }

    mutating func run(until end: Int) {
        while true {
            for probe in open where probe.end <= now {
                open.removeAll { $0.member == probe.member }
                perform(health.probeEnded(probe.member, with: probe.fault, at: instant))
            }
            if let next = health.nextTick, next <= instant { perform(health.tick(at: instant)) }
            avoided.formUnion(health.unfit)
            guard now < end else { return }
            now += 10
        }
    }

    private mutating func perform(_ actions: [GatewayHealth.Action]) {
        for action in actions {
            switch action {
            case .report(let member, _): reported.append(member)
            case .closeConnections(let member): closed.append(member)
            case .probe(let member):
                probes[member] += 1
                switch script(member, now) {
                case .serves(let time) where time < 2000: open.append((member, now + time, nil))
                case .serves, .hangs: open.append((member, now + 2000, .init("no answer", isTimeout: true)))
                case .refuses: open.append((member, now + 10, .init("no leader", isTimeout: false)))
                }
            }
        }
    }
}

/// Which members a gateway avoids, and when.
@Suite struct GatewayHealthTests {
    @Test func membersThatServeAreProbedEveryTwoSeconds() {
        var scene: Scene = Scene { _, _ in .serves(after: 10) }
        scene.run(until: 9000)
        #expect(scene.probes == [5, 5, 5] && scene.avoided == [])
    }

    /// The leader, member 0, answers its first probe and hangs. The others serve again once they have elected.
    /// - Parameter followersRefuse: until then they refuse probes; otherwise they let them wait.
    @Test(arguments: [1000, 1500, 2500, 6000], [false, true])
    func aLeaderThatHangsJustAfterItsProbeGetsNoCredit(election: Int, followersRefuse: Bool) {
        var scene: Scene = Scene { member, sent in
            if member == 0 { return sent == 0 ? .serves(after: 10) : .hangs }
            return followersRefuse && sent < election ? .refuses : .serves(after: max(10, election - sent))
        }
        scene.run(until: election + 530)
        #expect(scene.health.unfit.contains(0))
        scene.run(until: 20_000)
        #expect(scene.health.unfit == [0] && scene.avoided == [0] && Set(scene.closed) == [0])
    }

    /// - Parameter isCutOff: the former leader, member 0, goes on refusing.
    @Test(arguments: [false, true]) func theFirstToServeAfterAnElectionBlamesNoFollower(isCutOff: Bool) {
        var scene = Scene { member, sent in
            sent < 300 || member == 0 && isCutOff ? .refuses : .serves(after: 10 + 20 * member)
        }
        scene.run(until: 1100)
        #expect(scene.reported == (isCutOff ? [0] : []) && scene.avoided == Set(scene.reported))
    }

    @Test func aNewConnectionRevealsAMemberThatHangsBetweenProbes() {
        var scene: Scene = Scene { member, sent in member == 0 && sent > 0 ? .hangs : .serves(after: 10) }
        scene.run(until: 100)
        scene.health.connected(to: 0)
        scene.run(until: 1000)
        #expect(scene.avoided == [])
        scene.run(until: 1030)
        #expect(scene.health.unfit == [0] && scene.reported == [])
    }

    @Test func manyConnectionsCauseFewProbes() {
        var scene: Scene = Scene { _, _ in .serves(after: 10) }
        while scene.now < 5000 {
            scene.health.connected(to: 0)
            scene.run(until: scene.now + 10)
        }
        #expect(scene.probes == [10, 3, 3])
    }

    @Test(arguments: [(false, 2030), (true, 6010)])
    func connectionsAreClosedAfterTheSecondFailure(hangs: Bool, second: Int) {
        var scene: Scene = Scene { member, sent in
            member > 0 || sent > 10_000 ? .serves(after: 10) : hangs ? .hangs : .refuses
        }
        scene.run(until: second - 20)
        #expect(scene.health.unfit == [0] && scene.closed == [])
        scene.run(until: second + 20)
        #expect(scene.closed == [0] && scene.reported == [0])
        scene.run(until: 15_000)
        #expect(scene.health.unfit == [] && scene.avoided == [0])
    }

    @Test(arguments: [(true, 500, true), (true, 510, false), (false, 1500, true)])
    func aTimeoutClosesConnectionsOnlyBesideAQuickMember(hangs: Bool, others: Int, closes: Bool) {
        var scene: Scene = Scene { member, _ in member > 0 ? .serves(after: others) : hangs ? .hangs : .refuses }
        scene.run(until: 30_000)
        #expect(scene.health.unfit.contains(0) && Set(scene.closed) == (closes ? [0] : []))
    }

    @Test func withoutAQuorumNoMemberIsAvoidedOrLeft() {
        var scene: Scene = Scene { member, sent in
            member == 0 ? .refuses : sent < 1000 ? .serves(after: 10) : .hangs
        }
        scene.run(until: 1000)
        #expect(scene.health.unfit == [0])
        scene.run(until: 30_000)
        #expect(scene.health.unfit == [] && scene.closed == [])
    }

    @Test func aVerdictOutlastsATimeWithoutClients() {
        var scene: Scene = Scene { _, _ in .serves(after: 100) }
        scene.health = GatewayHealth(count: 3, unfit: [1])
        scene.run(until: 90)
        #expect(scene.health.unfit == [1])
        scene.run(until: 100)
        #expect(scene.health.unfit == [])
    }

    @Test func anyAnswersLeaveTheMemberThatServesAndABoundedNumberOfProbes() {
        for seed in UInt64(1)...30 {
            var random: SeededGenerator = SeededGenerator(seed: seed)
            var scene: Scene = Scene { member, _ in
                let replies: [Scene.Reply] = [.hangs, .refuses, .serves(after: .random(in: 10..<2000, using: &random))]
                return member == 0 ? .serves(after: 10) : replies[Int.random(in: 0..<3, using: &random)]
            }
            scene.run(until: 30_000)
            #expect(scene.avoided == [1, 2] && !scene.closed.contains(0), "seed \(seed)")
            #expect(scene.probes.allSatisfy { $0 <= 30 * 3 }, "seed \(seed): \(scene.probes)")
        }
    }
}
