package import MartletEtcdProto
internal import MartletMVCC

/// The set of conditions that currently limit what a member can serve. `admission(of:)` uses it to decide whether a
/// client's request is served, held or refused; ``Condition/admission(of:requiresLeader:)`` is the table of rules.
///
/// Being a learner is no such condition. A learner forwards proposals, read index requests and lease renewals to the
/// leader as a follower does, so it serves the same requests with the same guarantees.
public struct MemberState: Sendable, Equatable {
    /// One reason why a member may not serve some requests. Several can apply at once. They are checked in the order of
    /// the cases, and the first that delays or refuses a request decides.
    package enum Condition: UInt16, Sendable, CaseIterable {
        /// The process is about to end.
        case stopping
        /// The cluster has removed this member.
        case removed
        /// There has been no leader for an election timeout, or this member has stepped down for lack of a quorum.
        case cutOff
        /// The committed entries of the member's own log are being applied after a start.
        case replaying
        /// The member is bootstrapping a cluster or was restored from a backup, and has never had the cluster's state.
        case founding
        /// The member was added to a running cluster, and has never had the cluster's state.
        case joining
        /// The member had the cluster's state in an earlier run, and has not caught up since its start.
        case returning
        /// The member's data differ from a quorum's, or its backend file is damaged.
        case quarantined
        /// The disk hangs or is full, and the backlog that waits for it in memory is near its limit.
        case diskStalled
        /// The WAL hangs or is full, so the member cannot contribute to a quorum. It still serves what the others
        /// commit.
        case logStalled
        /// A leader's snapshot is about to replace the store, which is far behind.
        case installingSnapshot
        /// There is no leader, but an election is expected to produce one soon.
        case electing
        case diskFull
    }

    /// The state in which no condition holds, so every request is served.
    package static let serving: MemberState = MemberState()

    package private(set) var bits: UInt16 = 0

    package init(bits: UInt16) { self.bits = bits }

    package init(_ conditions: Condition...) { for condition in conditions { insert(condition) } }

    package mutating func insert(_ condition: Condition) { bits |= 1 << condition.rawValue }

    package func contains(_ condition: Condition) -> Bool { bits & (1 << condition.rawValue) != 0 }

    package var conditions: [Condition] { Condition.allCases.filter(contains) }

    /// Whether clients should use this member. A missing leader does not count: it may be missing everywhere.
    package var servesClients: Bool {
        bits & MemberState.unfit.bits == 0
    }

    /// Whether the member has had the cluster's current state at some moment since its start.
    package var hasCaughtUp: Bool { ![.replaying, .founding, .joining, .returning].contains(where: contains) }

    private static let unfit: MemberState = MemberState(
        .stopping, .removed, .replaying, .founding, .joining, .returning, .quarantined, .diskStalled)

    package func admission(of request: ClientRequest) -> Admission {
        let kind: RequestKind = RequestKind(request)
        // Requests from peers bypass the rules for clients. Peers compare hashes before they serve, and they forward
        // requests to a leader that is about to stop.
        if request.isFromPeer {
            // A leader lets leases expire in every state, so it must renew them in every state.
            if request.body.isRenewal { return .serve }
            return contains(.quarantined) ? Condition.quarantined.admission(of: kind, requiresLeader: false) : .serve
        }
        // A large unary response is sent in parts, and was admitted with the first. Its later parts fail only if this
        // member's data may be wrong.
        if case .rangePart(let cursor) = request.body, cursor.left != nil, !contains(.quarantined) { return .serve }
        for condition in Condition.allCases where contains(condition) {
            var admission: Admission = condition.admission(of: kind, requiresLeader: request.requiresLeader)
            if case .refuse(let reason) = admission, condition == .quarantined || condition == .diskStalled {
                admission = Self.sendAway(request.body, for: reason)
            }
            if condition == .logStalled, Self.listsAlarms(request.body) { admission = .refuse(.logStalled) }
            if admission != .serve { return admission }
        }
        return .serve
    }

    /// Returns whether the request lists the alarms. `etcdctl endpoint health` sends this call after a read, and in
    /// etcd it succeeds only if the member's own WAL works.
    private static func listsAlarms(_ body: ClientRequest.Body) -> Bool {
        if case .alarm(let bytes) = body { (try? AlarmCommand(bytes))?.action == .get } else { false }
    }

    /// Refuses a request in such a way that etcd's Go client retries it at another member. Only a read gets `reason` as
    /// its error; other requests get the generic error that the client retries.
    private static func sendAway(_ body: ClientRequest.Body, for reason: EtcdError) -> Admission {
        switch body {
        // Lease renewals are still served: the leader does the work, and the client may know no other member.
        case .lease where body.isRenewal: .serve
        case .range, .rangeStream, .rangePart, .probe, .watch, .snapshot: .refuse(reason)
        default: .refuse(.retryElsewhere)
        }
    }
}

/// The decision whether to serve, hold or refuse a request. It is made before the client is identified.
package enum Admission: Sendable, Equatable {
    /// The request is authorized and carried out now.
    case serve
    /// The request waits until the member's state changes, and is then checked again.
    case hold
    case refuse(EtcdError)
}

extension MemberState.Condition {
    package func admission(of kind: RequestKind, requiresLeader: Bool) -> Admission {
        switch (self, kind) {
        case (.cutOff, _): requiresLeader ? .refuse(.noLeader) : .serve
        case (.electing, _): requiresLeader ? .hold : .serve

        case (_, .housekeeping): .serve

        case (.stopping, _), (.removed, _): .refuse(.stopped)

        // The readiness probe waits for a read index, so it succeeds only once the member has caught up.
        case (.replaying, .readiness), (.founding, .readiness), (.joining, .readiness): .serve
        // The store is incomplete: it lacks keys, and may lack the entry that has turned authentication on.
        case (.replaying, _), (.founding, _), (.joining, _): .hold

        // After a restart, the store may lack changes that the member acknowledged before it was killed.
        case (.returning, .readiness), (.returning, .status): .serve
        case (.returning, _): .hold

        // An operator needs status and administrative calls to find and replace a member with bad data.
        case (.quarantined, .status), (.quarantined, .administration): .serve
        case (.quarantined, .readiness), (.quarantined, .data), (.quarantined, .watch), (.quarantined, .backup):
            .refuse(.quarantined)

        case (.diskStalled, .status): .serve
        case (.diskStalled, .readiness), (.diskStalled, .data), (.diskStalled, .watch), (.diskStalled, .backup),
            (.diskStalled, .administration):
            .refuse(.diskStalled)

        case (.logStalled, .readiness): .refuse(.logStalled)
        case (.logStalled, _): .serve

        // These requests wait until the snapshot is installed, because their permissions are checked only on arrival.
        // Reads and writes need not wait: they are checked again after a read index or when they are applied.
        case (.installingSnapshot, .watch), (.installingSnapshot, .backup), (.installingSnapshot, .administration):
            .hold
        case (.installingSnapshot, .readiness), (.installingSnapshot, .status), (.installingSnapshot, .data): .serve

        // A full disk refuses nothing here. `SpaceAlarm` refuses the writes that need space, after their clients are
        // authorized.
        case (.diskFull, _): .serve
        }
    }
}
