/// One part of the system with one fault that lasts.
struct DrillRow {
    enum Part: String { case leader, follower, leaderAndFollower = "leader and follower", followers, cluster }

    enum Fault: String {
        case frozen, silent, slowLink = "slow link"
        case slowDisk = "slow disk", hangingDisk = "hanging disk"
        /// With the log on the same disk, and on one of its own.
        case fullDisk = "full disk", fullDataDisk = "full data disk"
        /// Syncs hang for 3 s of every 5.
        case pausingDisk = "pausing disk"
        /// The processes stand still, or their links lose all packets, for each of ``DrillRow/pauses`` in turn.
        case pausing, pausingLinks = "pausing links"
        /// Each round of the fault delays the syncs, or loses all packets, for ``DrillRow/unevenDelay(in:)``.
        case unevenDisk = "uneven disk", unevenLinks = "uneven links"
        /// Less than a segment of the log is free.
        case nearlyFullDisk = "nearly full disk"
        case slowClients = "slow clients"
        case starved, steppingClock = "stepping clock", replacedCertificates = "replaced certificates", restored
        /// ``DrillRow/nameService`` is sick.
        case nameServers
        /// Bytes of the database file change, again and again.
        case flippedBytes = "flipped bytes"
        /// Members are killed while a tenant is at its limit of space.
        case killsBesideTenant = "kills beside a full tenant"
    }

    /// What the clients of the sick member get. Those of the others are always served.
    enum Outcome {
        case served
        /// An error at once, in the end.
        case refused
        /// Anything, but no good health with failing calls, and no watch that is open and stale.
        case truthful
        /// The process does not run.
        case nothing
    }

    /// What happens to other members during the fault of a compared row.
    enum Restart: String {
        case leaderKilled = "leader killed", followers = "followers killed"
        /// A step of a rolling restart: a healthy member is stopped, but only if all members are ready.
        case nextIfReady = "next restarted if ready"
    }

    /// What happens to the endpoints in a row that compares Swift's client with Go's.
    enum ClientTrouble: String, CaseIterable { case newAddresses = "new addresses", proxy }

    var part: Part
    var fault: Fault
    var outcome: Outcome
    /// Some 10 MB a second, which take a member to the bounds of its memory.
    var isHeavy = false
    var seconds = 40
    /// The members are etcd's. Unless the row is compared, only the Swift clients are judged.
    var isEtcd = false
    /// It runs on Martlet and on etcd, with probes alone, and `DrillComparison` judges it.
    var isCompared: Bool = false
    var restart: Restart?
    /// A put only every 3 s, so that followers catch up between them: only then can a slow leader hand over.
    var hasFewPuts: Bool = false

    var nameService: DrillNameService = DrillNameService()
    var clientTrouble: ClientTrouble?
    var surroundings: DrillSurroundings = DrillSurroundings()

    /// The row in the surroundings of a run, as far as it can have them.
    func placed(in surroundings: DrillSurroundings) -> DrillRow {
        var row = self
        row.surroundings = surroundings
        if fault == .nameServers { row.surroundings.hasNames = true }
        if clientTrouble != nil { row.surroundings = DrillSurroundings(hasNames: true, hasNewAddresses: true) }
        // These rows demand a handover, and what follows it. Beside etcd a starved leader stays, and under an etcd
        // leader a sick disk has other outcomes: docs/operating/degraded-members.md.
        if part == .leader, [.starved, .hangingDisk, .fullDataDisk].contains(fault) {
            row.surroundings.hasEtcd = false
        }
        // Only Martlet gives its database to a damaged member.
        if fault == .flippedBytes { row.surroundings.hasEtcd = false }
        // The figures of a sick etcd differ by more than an election from run to run, and would count as Martlet's.
        if isCompared, sweepsPauses || part == .cluster && fault != .nearlyFullDisk { row.surroundings.hasEtcd = false }
        // Other peer URLs would give the restored cluster another ID, and its backups would have to start anew.
        if fault == .restored, !surroundings.hasNames { row.surroundings.hasNewAddresses = false }
        return row
    }

    /// The member of etcd among Martlet's.
    var etcdMember: Int? { surroundings.hasEtcd && !isEtcd ? Drill.victim + 2 : nil }

    var martlets: [Int] { isEtcd ? [] : [0, 1, 2].filter { $0 != etcdMember } }

    /// The fault pauses whichever members have the row's part at that moment.
    var sweepsPauses: Bool { [.pausing, .pausingLinks].contains(fault) }

    var name: String {
        if let clientTrouble { return "clients, \(clientTrouble.rawValue)" }
        guard fault != .nameServers else { return nameService.name }
        return (isCompared ? "compared, " : isEtcd ? "etcd's " : "") + "\(part.rawValue), \(fault.rawValue)"
            + (isHeavy ? ", heavy" : "") + (hasFewPuts ? ", few puts" : "") + (restart.map { ", \($0.rawValue)" } ?? "")
    }

    /// The members that have the fault.
    var sick: [Int] {
        switch part {
        case .leader, .follower: [Drill.victim]
        case .leaderAndFollower, .followers: [Drill.victim, Drill.victim + 1]
        case .cluster: [0, 1, 2]
        }
    }

    /// The member that leads at the onset.
    var leader: Int {
        switch part {
        case .leader, .leaderAndFollower: Drill.victim
        case .follower: Drill.victim + 1
        // In these rows no member is degraded, so etcd can lead.
        case .cluster: (isCompared ? nil : etcdMember) ?? Drill.victim + 1
        case .followers: Drill.victim + 2
        }
    }

    /// The members that are restarted during the fault.
    var restarted: [Int] {
        switch restart {
        case nil: []
        case .leaderKilled: [leader]
        case .followers: [0, 1, 2].filter { $0 != leader }
        case .nextIfReady: [Drill.victim + 2]
        }
    }

    /// The members to which the same happens as to this one.
    func members(like member: Int) -> [Int] {
        [0, 1, 2].filter { other in
            sweepsPauses || [sick, restarted].allSatisfy { $0.contains(other) == $0.contains(member) }
        }
    }

    /// What the fault adds to each sync or message. The syncs of a compared row exceed the election timeout.
    var delay: Duration {
        switch fault {
        case .slowDisk: .milliseconds(isCompared ? 1_200 : 300)
        case .starved: .milliseconds(400)
        case .slowLink: .milliseconds(30)
        case .unevenDisk: Self.unevenDelay(in: 0)
        default: .zero
        }
    }

    /// A long tail that is the same for Martlet and etcd: every second round has twice the delay or more, every fourth
    /// four times, and so on.
    static func unevenDelay(in round: Int) -> Duration { .milliseconds(50 << min(5, (round + 1).trailingZeroBitCount)) }

    /// From half an election timeout to three, and most often just above one.
    static let pauses: [Duration] = [500, 1_000, 1_200, 1_200, 1_200, 2_000, 3_000].map { .milliseconds($0) }

    static let compared: [DrillRow] =
        [Fault.slowDisk, .pausingDisk, .nearlyFullDisk, .slowLink, .starved].flatMap {
            [comparing(.leaderAndFollower, $0), comparing(.cluster, $0)]
        } + [
            comparing(.leaderAndFollower, .slowDisk, seconds: 30, hasFewPuts: true),
            comparing(.cluster, .slowDisk, seconds: 30, hasFewPuts: true),
            comparing(.followers, .slowDisk),
            comparing(.followers, .pausingDisk),
            comparing(.cluster, .unevenDisk),
            comparing(.leaderAndFollower, .unevenLinks),
            comparing(.leader, .pausing, seconds: 30),
            comparing(.followers, .pausing, seconds: 30),
            comparing(.cluster, .pausingLinks, seconds: 30),
            comparing(.cluster, .slowDisk, .leaderKilled, seconds: 30),
            comparing(.follower, .slowDisk, .leaderKilled),
            comparing(.cluster, .starved, .leaderKilled),
            comparing(.cluster, .nearlyFullDisk, .followers),
            comparing(.leader, .hangingDisk, .nextIfReady),
            comparing(.follower, .hangingDisk, .nextIfReady),
        ]

    private static func comparing(
        _ part: Part, _ fault: Fault, _ restart: Restart? = nil, seconds: Int = 20, hasFewPuts: Bool = false
    )
        -> DrillRow
    {
        DrillRow(
            part: part, fault: fault, outcome: .nothing, seconds: seconds, isCompared: true, restart: restart,
            hasFewPuts: hasFewPuts)
    }

    /// Each part and fault once. The clock of a program in Go cannot be stepped from outside, and etcd neither
    /// notices flipped bytes nor limits tenants.
    static let ofEtcd: [DrillRow] = all.reduce(into: []) { rows, row in
        guard ![.steppingClock, .slowClients, .flippedBytes, .killsBesideTenant].contains(row.fault),
            !rows.contains(where: { ($0.part, $0.fault) == (row.part, row.fault) })
        else { return }
        rows.append(DrillRow(part: row.part, fault: row.fault, outcome: .nothing, seconds: 30, isEtcd: true))
    }

    /// A holder needs 11 s to give up a lease of 10.
    static let ofNameServers: [DrillRow] = DrillNameService.sick.map {
        DrillRow(part: .follower, fault: .nameServers, outcome: .served, seconds: 12, nameService: $0)
    }

    /// Their name service is sound. They last for longer than a lease of 10 s.
    static let ofClients: [DrillRow] = ClientTrouble.allCases.map {
        DrillRow(part: .follower, fault: .nameServers, outcome: .served, seconds: 12, clientTrouble: $0)
    }

    static let all: [DrillRow] = [
        DrillRow(part: .leader, fault: .frozen, outcome: .nothing),
        DrillRow(part: .follower, fault: .frozen, outcome: .nothing, isHeavy: true, seconds: 70),
        DrillRow(part: .leader, fault: .starved, outcome: .nothing),
        DrillRow(part: .leader, fault: .silent, outcome: .truthful),
        DrillRow(part: .follower, fault: .silent, outcome: .truthful),
        DrillRow(part: .follower, fault: .slowLink, outcome: .truthful),
        DrillRow(part: .leader, fault: .slowClients, outcome: .served, seconds: 20),
        DrillRow(part: .leader, fault: .slowDisk, outcome: .served),
        DrillRow(part: .follower, fault: .slowDisk, outcome: .served),
        DrillRow(part: .leader, fault: .hangingDisk, outcome: .served, seconds: 60),
        DrillRow(part: .follower, fault: .hangingDisk, outcome: .served, seconds: 60),
        DrillRow(part: .follower, fault: .hangingDisk, outcome: .refused, isHeavy: true, seconds: 70),
        DrillRow(part: .follower, fault: .fullDisk, outcome: .served),
        DrillRow(part: .leader, fault: .fullDataDisk, outcome: .refused, isHeavy: true, seconds: 70),
        DrillRow(part: .leader, fault: .steppingClock, outcome: .served),
        DrillRow(part: .cluster, fault: .replacedCertificates, outcome: .served),
        DrillRow(part: .cluster, fault: .restored, outcome: .served, seconds: 25),
        DrillRow(part: .leader, fault: .flippedBytes, outcome: .truthful, seconds: 20),
        DrillRow(part: .follower, fault: .flippedBytes, outcome: .truthful, seconds: 20),
        DrillRow(part: .leader, fault: .killsBesideTenant, outcome: .nothing, seconds: 25),
    ]
}
