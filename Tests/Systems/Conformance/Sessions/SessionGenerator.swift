import Base
import Foundation
import MartletEtcdProto
import SwiftProtobuf

/// Generates the steps of a session from a seed. The results of the reference server tell it which watches, leases and
/// revisions exist.
struct SessionGenerator {
    /// Makes a planned step at the time when it is due.
    typealias Plan = (inout SessionGenerator) -> SessionStep

    private static let streams = 3
    private static let watchesPerStream = 10

    private var random: SeededGenerator
    private var requests: RequestGenerator
    /// Steps that have to come next.
    private var planned = [Self.plan(.open(stream: 0))]
    /// The IDs of the watches of each open stream.
    private var watches: [Int: [Int64]] = [:]
    /// The IDs of the watches of each stream that a compaction has ended, and that the client has not cancelled.
    private var compacted: [Int: Set<Int64>] = [:]
    /// Streams on which a watch has had the ID −1.
    private var hadMinusOne: Set<Int> = []
    /// The last watch ID that was used only once.
    private var uniqueID: Int64 = 1_000
    private var generatedCount = 0
    private var locks = 0
    /// The leader elected last; a leader that does not exist before the first election. It needs a lease, because etcd
    /// grants a new one otherwise.
    private var leader = V3electionpb_LeaderKey.with {
        $0.name = Data("election".utf8)
        $0.key = Data("election/65".utf8)
        $0.rev = 1
        $0.lease = 101
    }

    init(seed: UInt64) {
        random = SeededGenerator(seed: seed)
        requests = RequestGenerator(seed: random.next())
    }

    mutating func next() -> SessionStep {
        if !planned.isEmpty { return planned.removeFirst()(&self) }
        switch random.next(below: 100) {
        case 0..<38: return change()
        case 38..<41: return .kv(compaction(requests.compaction()))
        case 41..<70: return watchStep()
        case 70..<74: return streamStep()
        case 74..<92: return leaseStep()
        case 92..<95: planned = contention()
        case 95..<98: planned = singleCalls()
        case 98: planned = largeChanges()
        default: return .progressWithoutWatches
        }
        return next()
    }

    /// Updates what is known of the servers with a step's result at the reference server.
    mutating func learn(_ step: SessionStep, _ observation: SessionObservation) {
        requests.revision = observation.revision
        // Only etcd 3.5 creates such a watch.
        let isRefusedByOthers =
            if case .watch(let request, _) = step { request.createRequest.startRevision < 0 } else { false }
        for (number, record) in observation.streams where !isRefusedByOthers {
            for response in record.controls where response.created != response.canceled {
                if response.created {
                    watches[number, default: []].append(response.watchID)
                } else if response.compactRevision == 0 {
                    watches[number]?.removeAll { $0 == response.watchID }
                    compacted[number]?.remove(response.watchID)
                } else {
                    compacted[number, default: []].insert(response.watchID)
                }
            }
        }
        for case .service(let response as V3electionpb_CampaignResponse) in observation.answers {
            leader = response.leader
        }
        switch (step, observation.answers.first) {
        case (.open(let number), _): watches[number] = watches[number] ?? []
        case (.close(let number), _):
            watches[number] = nil
            compacted[number] = nil
            hadMinusOne.remove(number)
        case (.call(.kv(.compact(let request))), .kv(.compact)?): requests.compacted = request.revision
        case (.call(.kv(.leaseGrant(let request))), .kv(.leaseGrant)?):
            requests.leases.append(request.id != 0 ? request.id : nextPlaceholder())
        case (.call(.kv(.leaseRevoke(let request))), .kv(.leaseRevoke)?):
            requests.leases.removeAll { $0 == request.id }
        case (.call(.service(let call)), .service?):
            if let request = call.request as? V3lockpb_LockRequest, request.lease == 0 { _ = nextPlaceholder() }
        default: break
        }
    }

    private static func plan(_ step: SessionStep) -> Plan { { _ in step } }

    private mutating func nextPlaceholder() -> Int64 {
        defer { generatedCount += 1 }
        return LeaseIDMap.placeholder(generatedCount)
    }

    // MARK: - Changes

    private mutating func change() -> SessionStep {
        while true {
            switch requests.next() {
            // The hash covers lease IDs, which differ between servers.
            case .hashKV: continue
            case .compact(let request): return .kv(compaction(request))
            case let request: return .kv(request)
            }
        }
    }

    /// With `physical` the response waits for the removal of old revisions, so that the history that a watch finds does
    /// not depend on timing.
    private func compaction(_ request: Etcdserverpb_CompactionRequest) -> KVRequest {
        var request = request
        request.physical = true
        return .compact(request)
    }

    /// Events above the size at which responses are cut, for a watch with `fragment` and for one without.
    private func largeChanges() -> [Plan] {
        let keys = ["large/1", "large/2"]
        let changes = Etcdserverpb_TxnRequest.with { request in
            request.success = keys.map { key in
                .with {
                    $0.requestPut.key = Data(key.utf8)
                    $0.requestPut.value = Data(repeating: 0x79, count: 700_000)
                }
            }
        }
        let watches = [true, false].map { fragment in
            Etcdserverpb_WatchCreateRequest.with {
                $0.key = Data("large/".utf8)
                $0.rangeEnd = Data("large0".utf8)
                $0.prevKv = true
                $0.fragment = fragment
            }
        }
        let deletion = Etcdserverpb_DeleteRangeRequest.with {
            $0.key = Data("large/".utf8)
            $0.rangeEnd = Data("large0".utf8)
        }
        var steps = [SessionStep.open(stream: 0)]
        for key in keys { steps.append(.kv(EdgeCase.put(key, count: 700_000))) }
        for watch in watches { steps.append(.create(watch, stream: 0)) }
        steps += [.kv(.txn(changes)), .kv(.deleteRange(deletion))]
        return steps.map(Self.plan)
    }

    // MARK: - Watches

    private mutating func streamStep() -> SessionStep {
        let number = random.next(below: Self.streams)
        return watches[number] == nil ? .open(stream: number) : .close(stream: number)
    }

    private mutating func watchStep() -> SessionStep {
        guard let number = watches.keys.sorted().randomElement(using: &random), let known = watches[number] else {
            return .open(stream: 0)
        }
        switch random.next(below: 29) {
        case 0..<17 where known.count < Self.watchesPerStream: return .create(watch(on: number), stream: number)
        case 0..<25:
            let unknown = Int64(random.next(below: 9)) - 2
            let id = random.chance(1, in: 6) ? unknown : known.randomElement(using: &random) ?? unknown
            if random.chance(1, in: 5) { planned.insert(Self.plan(.cancel(id, stream: number)), at: 0) }
            return .cancel(id, stream: number)
        default: return .progress(stream: number)
        }
    }

    private mutating func watch(on stream: Int) -> Etcdserverpb_WatchCreateRequest {
        var request = Etcdserverpb_WatchCreateRequest()
        request.key = requests.key()
        request.rangeEnd = requests.rangeEnd(of: request.key)
        if random.chance(1, in: 5) { (request.key, request.rangeEnd) = (Data([0]), Data([0])) }
        request.prevKv = random.chance(1, in: 2)
        request.fragment = random.chance(1, in: 3)
        request.progressNotify = random.chance(1, in: 4)
        request.startRevision = startRevision()
        switch random.next(below: 10) {
        case 0, 1: request.filters = [.noput]
        case 2, 3: request.filters = [.nodelete]
        // Without any event nothing would show when a watch with a past start revision is synced.
        case 4 where request.startRevision == 0: request.filters = [.nodelete, .noput]
        default: break
        }
        if request.startRevision < 0 {
            // etcd 3.5 creates this watch, so it must not take an ID that later requests use.
            uniqueID += 1
            request.watchID = uniqueID
        } else if random.chance(1, in: 4) {
            // Unlike etcd, Martlet accepts the ID of a watch that a compaction has ended.
            let id = Int64(random.next(below: 7))
            if compacted[stream]?.contains(id) != true { request.watchID = id }
        } else if random.chance(1, in: 20), hadMinusOne.insert(stream).inserted {
            // Only once, because etcd 3.5 can deliver events of the first such watch to the second.
            request.watchID = -1
        }
        return request
    }

    private mutating func startRevision() -> Int64 {
        switch random.next(below: 24) {
        case 0..<9: 0
        case 9, 10: requests.revision
        case 11, 12: requests.revision + 1 + Int64(random.next(below: 12))
        // Unlike etcd, Martlet cancels a watch that starts far ahead, unless it starts above 2^62.
        case 13: 1 << 62 + 1
        case 14..<17: max(1, requests.compacted + Int64(random.next(below: 3)) - 1)
        case 17: 1
        case 18: [-1, -2, .min].randomElement(using: &random) ?? -1
        default: max(1, requests.revision - Int64(random.next(below: 40)))
        }
    }

    // MARK: - Leases

    private mutating func leaseStep() -> SessionStep {
        let id = random.chance(1, in: 8) ? 77 : requests.leases.randomElement(using: &random) ?? 1
        return switch random.next(below: 18) {
        case 0..<6: grant()
        case 6..<8: .kv(.leaseRevoke(.with { $0.id = id }))
        case 8..<12: .service(.timeToLive(id, keys: random.chance(3, in: 4)))
        case 12..<14: .service(.leases)
        default: .service(.keepAlive(id))
        }
    }

    /// The leases outlast the session, and their expiry times are far enough apart for a definite order.
    private mutating func grant() -> SessionStep {
        let id = Int64(random.next(below: 7))
        switch random.next(below: 8) {
        case 0: return Self.grant(5, seconds: [9_000_000_001, .max].randomElement(using: &random) ?? .max)
        case 1: return Self.grant(6, seconds: 9_000_000_000)
        case 2: return Self.grant(-7, seconds: 20_000)
        case 3:
            // The server raises this to its minimum of 2 s, so the lease is revoked before it expires.
            planned = [Self.plan(.kv(.leaseRevoke(.with { $0.id = 50 })))]
            return Self.grant(50, seconds: [0, 1, -1, .min].randomElement(using: &random) ?? 0)
        default: return Self.grant(id, seconds: id == 0 ? 50_000 : 1_000 * (id + 1))
        }
    }

    private static func grant(_ id: Int64, seconds: Int64) -> SessionStep {
        .kv(
            .leaseGrant(
                .with {
                    $0.id = id
                    $0.ttl = seconds
                }))
    }

    // MARK: - Locks and elections

    /// Two leases compete for a lock or an election. The second one waits for some steps until the key of the first is
    /// deleted in one of several ways.
    private mutating func contention() -> [Plan] {
        let (first, second): (Int64, Int64) = (101, 102)
        let isElection = random.chance(1, in: 2)
        let name = isElection ? "election" : "lock"
        func enter(_ lease: Int64) -> ServiceCall {
            isElection ? .campaign(name, lease: lease, value: "of \(lease)") : .lock(name, lease: lease)
        }
        func key(_ lease: Int64) -> String { name + "/" + String(lease, radix: 16) }
        var steps: [SessionStep] = []
        for (lease, seconds) in [(first, 100_000), (second, 200_000)] as [(Int64, Int64)] {
            // The revocation removes keys of an earlier competition.
            steps += [.kv(.leaseRevoke(.with { $0.id = lease })), Self.grant(lease, seconds: seconds)]
        }
        steps.append(.service(enter(first)))
        // No call is repeated with the same lease: Martlet then writes the key again, and etcd does not.
        steps.append(.begin(.service(enter(second)), key: key(second)))
        var plans = steps.map(Self.plan)
        for _ in 0..<random.next(below: 5) { plans.append { $0.quietStep() } }
        if random.chance(1, in: 6) { plans.append(Self.plan(.kv(.leaseRevoke(.with { $0.id = second })))) }
        switch random.next(below: 4) {
        case 0: plans.append(Self.plan(.release(.kv(EdgeCase.delete(key(first))))))
        case 1: plans.append(Self.plan(.release(.kv(.leaseRevoke(.with { $0.id = first })))))
        case 2 where isElection: plans.append { .release(.service(.resign($0.leader))) }
        default: plans.append(Self.plan(.release(.service(.unlock(key(first))))))
        }
        if isElection { plans.append(Self.plan(.service(.leader(name)))) }
        return plans
    }

    /// A step that cannot end the wait: no deletion, no transaction, no compaction.
    private mutating func quietStep() -> SessionStep {
        switch random.next(below: 4) {
        case 0: .kv(.put(requests.put()))
        case 1: .kv(.range(requests.range(mayBeInvalid: true)))
        case 2: .service(.timeToLive(101, keys: true))
        default: watchStep()
        }
    }

    /// Calls that do not wait: of the last leader, with a wrong lease or a wrong revision, or with a new lease.
    private mutating func singleCalls() -> [Plan] {
        var key = leader
        if random.chance(1, in: 4) { key.rev += 1 }
        var steps: [SessionStep] = []
        switch random.next(below: 6) {
        case 0: steps = [.service(.lock("lock", lease: 77)), .service(.unlock(""))]
        case 1: steps = [.service(.proclaim(key, value: "new")), .service(.leader("election"))]
        case 2: steps = [.service(.resign(key)), .service(.leader("election"))]
        default:
            locks += 1
            let lease = LeaseIDMap.placeholder(generatedCount)
            // The lease has a TTL of 60 s, so it is revoked immediately.
            steps = [
                .service(.lock("own lock \(locks)", lease: 0)), .service(.timeToLive(lease, keys: true)),
                .kv(.leaseRevoke(.with { $0.id = lease })),
            ]
        }
        return steps.map(Self.plan)
    }
}
