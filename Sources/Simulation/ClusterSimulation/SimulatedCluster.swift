package import Base
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletIntegrity
internal import MartletMVCC
package import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletMembership
internal import Platform
package import PlatformSim
package import RaftCore
package import Simulation

/// A message, snapshot or request in flight from one member to another.
package struct Transmission {
    package enum Content {
        case message(Message)
        /// The database of a leader's snapshot.
        case snapshot(LogIndex, bytes: Int)
        /// A peer request that is not a raft message, or the response to such a request.
        case request
    }

    /// The indexes of the sender and of the receiver in the cluster.
    package var from: Int
    package var to: Int
    package var content: Content
    /// Delivers the content to the receiver.
    package var arrive: () throws -> Void
    /// Reports to the sender that the content was lost, as a broken connection does.
    package var fail: () -> Void
}

/// A cluster of complete members in virtual time, each on its own simulated disk. A test advances the cluster with
/// `step()` or `run(upTo:until:)`; ``World`` drives it with events instead. Members are identified by their index.
package final class SimulatedCluster {
    package let clock = ManualClock()
    package private(set) var members: [SimulatedMember?] = []
    package var disks: [SimDisk] = []
    private var configurations: [MemberConfiguration] = []
    private var ids: [MemberID] = []
    /// The members that can neither send nor receive messages.
    package var cutOff: Set<Int> = []
    /// The members that receive no messages, although the messages that they send arrive.
    package var deaf: Set<Int> = []
    /// The pairs of members that cannot exchange messages in either direction.
    package var cutLinks: Set<[Int]> = []
    /// The members whose WAL writes do not complete.
    package var stalled: Set<Int> = []
    /// The members that get no CPU time, and so process no events.
    package var paused: Set<Int> = []
    /// The members whose backend thread is busy, so that their backend work waits.
    package var busyBackends: Set<Int> = []
    /// For each member that has stopped reading from the network, the appends and snapshots buffered for it.
    package private(set) var unread: [Int: UnreadStream] = [:]
    /// Whether a member that downloads a peer's database learns of the download's end only when the test calls
    /// `tellFetchedDatabase`.
    package var holdsFetchedDatabases = false
    package private(set) var snapshotsSent = 0
    /// The number of append messages sent, including those without entries.
    package private(set) var appendsSent = 0
    /// The number of raft messages sent, by type.
    package private(set) var messagesSent: [MessageType: Int] = [:]
    /// Each member's latest checksums of the data that it has applied, which peers compare to detect divergence.
    /// `deliveredChecksums` holds what each pair `[asking, asked]` last exchanged. In a real cluster, the checksums
    /// travel with the periodic probes between peers.
    private var latestChecksums: [Int: PeerChecksums] = [:]
    private var deliveredChecksums: [[Int]: PeerChecksums] = [:]
    var identities: SimulatedIdentities = SimulatedIdentities()
    private var nextProbe = Instant(nanoseconds: 0)
    /// The requests that members have forwarded to their leader, by their call ID at the leader.
    private var forwardedCalls: [UInt64: ForwardedCall] = [:]
    private var lastRequestNumber = SimulatedCluster.firstForwardedCall
    /// The first call ID for requests that members forward to each other. Clients' calls have lower IDs.
    package static let firstForwardedCall: UInt64 = 1 << 40
    /// Whether snapshots are lost in transit. `snapshotsLost` counts the lost ones.
    package var losesSnapshots = false
    package private(set) var snapshotsLost = 0
    /// The members that answer a peer's hash request as etcd does, without the extra fields that Martlet adds.
    package var foreign: Set<Int> = []
    /// The learner promotions that members have forwarded to their leader. Without a ``transport``, the test answers
    /// them.
    package private(set) var promotionsForwarded: [ForwardedPromotion] = []
    /// How many times a member has told a peer that the peer's data differ. `accusers` holds the sender and the
    /// receiver of each such report that is still unanswered.
    package private(set) var divergenceReports: UInt64 = 0
    private var accusers: [UInt64: (accuser: Int, accused: Int)] = [:]
    package private(set) var databasesFetched = 0
    /// A hook that can corrupt the database of a snapshot in transit.
    package var damage: (inout [UInt8]) -> Void = { _ in }
    /// The seed for the election timeouts of members that start from now on.
    package var seed: UInt64
    /// A hook that decides when each transmission between members arrives. If it is nil, they arrive at once.
    package var transport: ((Transmission) throws -> Void)?
    /// Returns whether the network between two members is cut in at least one direction. It is consulted for peer
    /// requests that the simulation answers at once, bypassing ``transport``.
    var areSeparated: (Int, Int) -> Bool = { _, _ in false }
    /// The clocks of the members' machines.
    package private(set) var memberClocks: [MemberClock] = []

    package init(_ count: Int, seed: UInt64 = 1, configure: (inout MemberConfiguration) -> Void = { _ in }) throws {
        self.seed = seed
        let initialMembers = (1...count).map { InitialMember(name: "m\($0)", peerURL: "http://m\($0):2380") }
        for i in 0..<count {
            var configuration = SimulatedMember.configuration()
            configuration.name = initialMembers[i].name
            configuration.peerURLs = [initialMembers[i].peerURL]
            configuration.initialCluster = initialMembers
            configure(&configuration)
            configurations.append(configuration)
            addDisk()
            memberClocks.append(MemberClock(clock))
            let member = try make(i)
            members.append(member)
            ids.append(member.core.localID)
        }
    }

    /// Adds a member's disk. Every second disk follows the rules of NFS and SMB, so that all scenarios cover both kinds
    /// of disk.
    private func addDisk() { disks.append(SimDisk(isLocal: (UInt64(disks.count) &+ seed) % 2 == 1)) }

    private func make(_ i: Int) throws(MemberError) -> SimulatedMember {
        try SimulatedMember(
            on: disks[i], clock: clock, machineClock: memberClocks[i], seed: seed &* 100 &+ UInt64(i),
            configuration: configurations[i])
    }

    package subscript(i: Int) -> SimulatedMember {
        guard let member = members[i] else { preconditionFailure("member \(i) is down") }
        return member
    }

    package func id(_ i: Int) -> MemberID { ids[i] }

    /// Adds and starts a new member, which must already be in the cluster's membership.
    package func join(_ id: MemberID, url: String, cluster: JoinedCluster) throws {
        let joiner: Int = addMachine(for: id, url: url, cluster: cluster)
        try restart(joiner)
        for i in members.indices where i != joiner && responder(id, for: i) != nil {
            members[i]?.receive(.activity(of: id, since: memberClocks[i].now()))
        }
    }

    /// Adds the machine of a member that joins, without starting it.
    /// - Returns: the new member's index.
    func addMachine(for id: MemberID, url: String, cluster: JoinedCluster) -> Int {
        var configuration = SimulatedMember.configuration()
        configuration.name = "joiner"
        configuration.peerURLs = [url]
        configuration.initialCluster = cluster.members.map {
            InitialMember(name: $0.id == id ? "joiner" : "\($0.id)", peerURL: $0.peerURLs[0])
        }
        configuration.joining = cluster
        configurations.append(configuration)
        addDisk()
        memberClocks.append(MemberClock(clock))
        ids.append(id)
        members.append(nil)
        return members.count - 1
    }

    /// Simulates a power loss of a member's machine. `policy` decides which unsynced writes survive.
    package func crash(_ i: Int, _ policy: CrashPolicy) {
        kill(i)
        disks[i] = disks[i].crash(policy)
    }

    /// Ends a member's process abruptly. Its machine keeps running, so all its writes stay in the page cache.
    package func kill(_ i: Int) {
        members[i] = nil
        disks[i].releaseLocks()
        dropUnread(i)
        forgetChecksums(i)
        identities.processEnded(i)
        for (callID, call) in forwardedCalls.sorted(by: { $0.key < $1.key }) where call.leader == i {
            forwardedCalls[callID] = nil
            members[call.sender]?.receive(call.report(nil))
        }
        for (number, report) in accusers.sorted(by: { $0.key < $1.key })
        where report.accuser == i || report.accused == i {
            accusers[number] = nil
            members[report.accuser]?.receive(.corruption(.divergenceReportAnswered(ids[i], nil)))
        }
    }

    private func forgetChecksums(_ i: Int) {
        latestChecksums[i] = nil
        deliveredChecksums = deliveredChecksums.filter { $0.key[0] != i }
    }

    /// Shuts a member down cleanly.
    package func stop(_ i: Int) throws {
        try members[i]?.stop()
        kill(i)
    }

    package func restart(_ i: Int) throws(MemberError) {
        // A failed start may have left file locks behind.
        disks[i].releaseLocks()
        members[i] = try make(i)
    }

    func configuration(of i: Int) -> MemberConfiguration { configurations[i] }

    /// Changes the configuration that a member gets at its next start.
    package func configure(_ i: Int, _ change: (inout MemberConfiguration) -> Void) { change(&configurations[i]) }

    /// Advances the cluster by 10 ms. Each member processes its pending events and does its disk work, and then the
    /// members' messages are sent.
    package func step() throws {
        for (i, member) in members.enumerated() where !paused.contains(i) { member?.iterate() }
        for (i, member) in members.enumerated() where !stalled.contains(i) { member?.writeLog() }
        for (i, member) in members.enumerated() where !busyBackends.contains(i) { member?.writeBackend() }
        for i in members.indices { try sendOutput(of: i) }
        if clock.now() >= nextProbe {
            nextProbe = clock.now() + Self.probeInterval
            exchangeChecksums()
        }
        try returnForwardedResponses()
        clock.advance(.milliseconds(10))
    }

    /// Sends a member's pending output to its peers.
    package func sendOutput(of i: Int) throws {
        guard let member = members[i], !member.outgoing.isEmpty else { return }
        let work = member.outgoing
        member.outgoing = []
        for item in work { try deliver(item, from: i) }
    }

    /// Delivers the leaders' responses to the members that forwarded requests to them.
    package func returnForwardedResponses() throws {
        if forwardedCalls.isEmpty { return }
        for (callID, call) in forwardedCalls.sorted(by: { $0.key < $1.key }) {
            guard let response = members[call.leader]?.takeResponse(callID) else { continue }
            forwardedCalls[callID] = nil
            guard reachable(ids[call.leader], from: call.sender) != nil else { continue }
            try transmit(.request, from: call.leader, to: call.sender) { [self] in
                members[call.sender]?.receive(call.report(response))
            }
        }
    }

    package static let probeInterval: Duration = .seconds(4)

    /// Gives each running member its reachable peers' checksums of applied data, which it uses to detect divergence.
    /// Checksums that are unchanged since the last exchange are skipped.
    package func exchangeChecksums() {
        exchangeIdentities()
        for asking in ids.indices where members[asking] != nil {
            for asked in ids.indices where asked != asking && responder(ids[asked], for: asking) != nil {
                let account = latestChecksums[asked] ?? PeerChecksums()
                guard account != deliveredChecksums[[asking, asked]] ?? PeerChecksums() else { continue }
                deliveredChecksums[[asking, asked]] = account
                members[asking]?.receive(.applyChecksums(of: ids[asked], account))
            }
        }
    }

    private func deliver(_ work: PeerWork, from sender: Int) throws {
        for status in work.identityStatuses { try announce(status, from: sender) }
        appendsSent += work.messages.count { $0.type == .append }
        for message in work.messages {
            messagesSent[message.type, default: 0] += 1
            guard let receiver = reachable(message.to, from: sender) else {
                members[sender]?.receive(.unreachable(message.to))
                continue
            }
            if message.type == .append, unread[receiver] != nil {
                if unread[receiver]?.take(message) == false { members[sender]?.receive(.unreachable(message.to)) }
                continue
            }
            try transmit(.message(message), from: sender, to: receiver) { [self] in
                introduce(sender, to: receiver)
                members[receiver]?.receive(.messages([message]))
            } fail: { [self] in
                members[sender]?.receive(.unreachable(message.to))
            }
        }
        if let account = work.applyChecksums { latestChecksums[sender] = account }
        for snapshot in work.snapshots {
            let target = snapshot.message.to
            guard let receiver = reachable(target, from: sender), !losesSnapshots,
                let index = snapshot.message.snapshot?.metadata.index
            else {
                snapshotsLost += 1
                members[sender]?.receive(.snapshotSent(to: target, failed: true))
                continue
            }
            let size = Int(snapshot.database.size)
            let database = try snapshot.database.read(at: 0, count: size)
            try transmit(.snapshot(index, bytes: size), from: sender, to: receiver) { [self] in
                guard members[receiver] != nil else { return tellSender(of: snapshot.message, failed: true) }
                snapshotsSent += 1
                var database = database
                damage(&database)
                do { try store(database, index, on: disks[receiver]) } catch is DiskError {
                    return tellSender(of: snapshot.message, failed: true)
                }
                if unread[receiver] != nil {
                    unread[receiver]?.snapshots.append(snapshot.message)
                    return
                }
                introduce(sender, to: receiver)
                members[receiver]?.receive(.snapshot(snapshot.message))
                tellSender(of: snapshot.message, failed: false)
            } fail: { [self] in
                snapshotsLost += 1
                tellSender(of: snapshot.message, failed: true)
            }
        }
        if work.asksVersions {
            let answers = ids.indices.filter { $0 != sender }.map { i in
                PeerVersions(
                    member: ids[i], server: members[i] == nil || areSeparated(sender, i) ? nil : "3.7.1", cluster: nil)
            }
            members[sender]?.receive(.versions(answers))
        }
        for promotion in work.promotions { try forward(promotion, from: sender) }
        for request in work.leaseRequests { try forward(request, from: sender) }
        for item in work.corruption { try deliver(item, from: sender) }
        for case .add(let id, _) in work.changes {
            guard let peer = reachable(id, from: sender), !areSeparated(sender, peer) else { continue }
            tellIdentity(of: peer, to: sender)
            guard !identities.conflict(sender, peer) else { continue }
            members[sender]?.receive(.activity(of: id, since: memberClocks[sender].now()))
        }
        // A removed member loses its streams, dials again, and is refused.
        for case .remove(let id) in work.changes {
            guard let removed = responder(id, for: sender) else { continue }
            try transmit(.request, from: sender, to: removed) { [self] in
                members[removed]?.receive(.removedFromCluster(reportedBy: ids[sender]))
            }
        }
    }

    func transmit(
        _ content: Transmission.Content, from sender: Int, to receiver: Int,
        _ arrive: @escaping () throws -> Void, fail: @escaping () -> Void = {}
    ) throws {
        guard let transport else { return try arrive() }
        try transport(Transmission(from: sender, to: receiver, content: content, arrive: arrive, fail: fail))
    }

    // MARK: Slow streams

    /// The messages that wait in the network buffers of a member that has stopped reading.
    package struct UnreadStream {
        /// The number of appends that the buffers can hold. Further appends are dropped, and the member is reported
        /// unreachable to their senders.
        package var capacity: Int
        package fileprivate(set) var appends: [Message] = []
        /// The snapshot messages that the member has not read. Snapshots use their own connections, so their databases
        /// are already on the member's disk.
        package fileprivate(set) var snapshots: [Message] = []

        fileprivate mutating func take(_ message: Message) -> Bool {
            guard appends.count < capacity else { return false }
            appends.append(message)
            return true
        }
    }

    /// Makes a member stop reading appends and snapshots. All other messages still reach it.
    package func stopReading(_ i: Int, capacity: Int) { unread[i] = UnreadStream(capacity: capacity) }

    /// Lets a member read the appends that are buffered for it. Later appends are buffered again.
    package func readAppends(_ i: Int) {
        let appends = unread[i]?.appends ?? []
        unread[i]?.appends = []
        if !appends.isEmpty { members[i]?.receive(.messages(appends)) }
    }

    /// Lets a member read the first snapshot that is buffered for it.
    package func readSnapshot(_ i: Int) {
        guard let snapshot = unread[i]?.snapshots.first else { return }
        unread[i]?.snapshots.removeFirst()
        members[i]?.receive(.snapshot(snapshot))
        tellSender(of: snapshot, failed: false)
    }

    /// Lets a member read all messages again, beginning with the buffered ones.
    package func resumeReading(_ i: Int) {
        readAppends(i)
        while unread[i]?.snapshots.isEmpty == false { readSnapshot(i) }
        unread[i] = nil
    }

    private func dropUnread(_ i: Int) {
        for snapshot in unread.removeValue(forKey: i)?.snapshots ?? [] { tellSender(of: snapshot, failed: true) }
    }

    private func tellSender(of snapshot: Message, failed: Bool) {
        guard let sender = ids.firstIndex(of: snapshot.from) else { return }
        members[sender]?.receive(.snapshotSent(to: snapshot.to, failed: failed))
    }

    /// A request that a member has forwarded to its leader.
    private struct ForwardedCall {
        var sender: Int
        var leader: Int
        /// Converts the leader's response into the event that the forwarding member receives. The argument is nil if
        /// the leader was not reached.
        var report: (Result<[UInt8], EtcdError>?) -> PeerReport
    }

    private func forward(_ request: ForwardedLeaseRequest, from sender: Int) throws {
        var forwarded = request.request
        forwarded.isForwarded = true
        try forward(.lease(forwarded), from: sender, to: request.leader) { result in
            let response: LeaseResponse? =
                switch result {
                case .success(let message)?: try? LeaseResponse(message, to: request.request)
                case .failure(.leaseNotFound)?: .notFound
                case .failure?, nil: nil
                }
            return .leasesAnswered([(request.number, response)])
        }
    }

    private func forward(_ promotion: ForwardedPromotion, from sender: Int) throws {
        guard transport != nil else { return promotionsForwarded.append(promotion) }
        try forward(.memberPromote(promotion.learner, forwarded: true), from: sender, to: promotion.leader) { result in
            switch result {
            case .success?: .promoted(number: promotion.number, nil)
            case .failure(let error)?: .promoted(number: promotion.number, error)
            case nil: .promoted(number: promotion.number, .timeout)
            }
        }
    }

    private func forward(
        _ body: ClientRequest.Body, from sender: Int, to id: MemberID,
        _ report: @escaping (Result<[UInt8], EtcdError>?) -> PeerReport
    ) throws {
        guard let leader = reachable(id, from: sender) else {
            members[sender]?.receive(report(nil))
            return
        }
        lastRequestNumber += 1
        let callID = lastRequestNumber
        forwardedCalls[callID] = ForwardedCall(sender: sender, leader: leader, report: report)
        func fail() { if forwardedCalls.removeValue(forKey: callID) != nil { members[sender]?.receive(report(nil)) } }
        try transmit(.request, from: sender, to: leader) { [self] in
            guard let member = members[leader], forwardedCalls[callID] != nil else { return fail() }
            member.post([
                ClientRequest(
                    callID: callID, body: body, deadline: member.machineClock.now() + .seconds(1), isFromPeer: true)
            ])
        } fail: {
            fail()
        }
    }

    private func deliver(_ work: CorruptionWork, from sender: Int) throws {
        switch work {
        case .fetchDatabase(let ids):
            var giver: Int?
            for id in ids where giver == nil { giver = responder(id, for: sender) }
            guard let giver, (try? storeDatabase(of: giver, at: sender)) != nil else {
                let failure = CorruptionReport.Failure(description: giver == nil ? "cut off" : "a disk has failed")
                members[sender]?.receive(.corruption(.databaseFetched(.failure(failure))))
                return
            }
            databasesFetched += 1
            if !holdsFetchedDatabases { tellFetchedDatabase(sender) }
        case .askHashes(let number, let revision, _):
            members[sender]?.receive(
                .corruption(.hashes(number: number, hashes(at: revision, except: sender))))
        case .reportDivergence(let id, _):
            guard let receiver = responder(id, for: sender) else {
                members[sender]?.receive(.corruption(.divergenceReportAnswered(id, nil)))
                return
            }
            divergenceReports += 1
            accusers[divergenceReports] = (sender, receiver)
            members[receiver]?.receive(.corruption(.divergenceReported(number: divergenceReports)))
        case .answerDivergenceReport(let number, let finding):
            guard let accuser = accusers.removeValue(forKey: number)?.accuser else { return }
            members[accuser]?.receive(.corruption(.divergenceReportAnswered(ids[sender], finding)))
        }
    }

    /// Returns the answers of all other members to a request for their hash at `revision`, ordered by member ID.
    private func hashes(at revision: Int64, except sender: Int) -> [PeerHash] {
        var answers: [PeerHash] = []
        for i in ids.indices where i != sender {
            if let receiver = responder(ids[i], for: sender), let member = members[receiver] {
                answers.append(member.hash(at: revision, isForeign: foreign.contains(i)))
            } else {
                answers.append(PeerHash(member: ids[i], answer: PeerHash.Answer.none("cut off")))
            }
        }
        return answers.sorted { $0.member < $1.member }
    }

    /// Returns the index of member `id`, if `sender` can reach it, is of the same cluster, and gets its response.
    private func responder(_ id: MemberID, for sender: Int) -> Int? {
        reachable(id, from: sender).flatMap { areSeparated(sender, $0) || identities.conflict(sender, $0) ? nil : $0 }
    }

    func reachable(_ id: MemberID, from sender: Int) -> Int? {
        guard let i = ids.firstIndex(of: id), members[i] != nil, !cutOff.contains(i), !cutOff.contains(sender),
            !deaf.contains(i),
            cutLinks.isEmpty || (!cutLinks.contains([i, sender]) && !cutLinks.contains([sender, i]))
        else { return nil }
        return i
    }

    /// Steps the cluster until `condition` holds.
    /// - Returns: whether the condition became true within `limit`.
    package func run(upTo limit: Duration = .seconds(30), until condition: (SimulatedCluster) -> Bool) throws -> Bool {
        let end = clock.now() + limit
        while !condition(self) {
            if clock.now() >= end { return false }
            try step()
            for case let member? in members where member.failure != nil {
                throw member.failure ?? MemberError(.corruption, "")
            }
        }
        return true
    }

    /// The index of the first running member that is not cut off and considers itself the leader.
    package var leader: Int? {
        let running = members.indices.filter { members[$0] != nil && !cutOff.contains($0) }
        return running.first { self[$0].core.isLeader }
    }
}
