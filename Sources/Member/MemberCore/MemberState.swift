package import MartletEtcdProto
internal import MartletMVCC

/// What a member knows of its cluster and what it can do, as one value. ``Condition/admission(of:requiresLeader:)`` is
/// the table of what a client's request gets.
public struct MemberState: Sendable, Equatable {
    /// Several may hold at once. The first one in this order that does not serve a request decides.
    package enum Condition: UInt16, Sendable, CaseIterable {
        /// The process is about to end.
        case stopping
        /// The cluster has removed this member.
        case removed
        /// There has been no leader for an election timeout, or this member has stepped down for lack of a quorum.
        case cutOff
        /// The committed entries of the member's own log are being applied after a start.
        case replaying
        /// A founding or restored member that has never had the cluster's state.
        case founding
        /// An added member that has never had the cluster's state.
        case joining
        /// The member had the cluster's state in an earlier run, and has not caught up since its start.
        case returning
        /// The member's data are wrong.
        case quarantined
        /// The disk hangs or is full, and what waits for it in memory is near its bound.
        case diskStalled
        /// The log hangs or is full, so the member counts for no quorum. It serves what the others commit.
        case logStalled
        case learner
        /// A leader's snapshot is about to replace the store, which is far behind.
        case installingSnapshot
        /// There is no leader, and one is expected.
        case electing
        case diskFull
    }

    /// No condition holds.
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

    /// Whether the member refuses calls as a learner. One that has not caught up may have been promoted.
    package var isServingLearner: Bool { contains(.learner) && servesClients }

    private static let unfit: MemberState = MemberState(
        .stopping, .removed, .replaying, .founding, .joining, .returning, .quarantined, .diskStalled)

    package func admission(of request: ClientRequest) -> Admission {
        let kind: RequestKind = RequestKind(request)
        // Other members compare hashes before they serve, and forward requests to a leader that is about to stop.
        if request.isFromPeer {
            // A leader lets leases expire in every state, so it must renew them in every state.
            if request.body.isRenewal { return .serve }
            return contains(.quarantined) ? Condition.quarantined.admission(of: kind, requiresLeader: false) : .serve
        }
        // A unary response that has begun was admitted whole, and fails only if its rows may be wrong.
        if case .rangePart(let cursor) = request.body, cursor.left != nil, !contains(.quarantined) { return .serve }
        // As in etcd, a learner's refusal goes before that for a missing leader.
        if isServingLearner, case .refuse(let error) = Condition.learner.admission(of: kind, requiresLeader: false) {
            return .refuse(error)
        }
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

    /// `endpoint health` is a read and this call, which in etcd needs the member's own log.
    private static func listsAlarms(_ body: ClientRequest.Body) -> Bool {
        if case .alarm(let bytes) = body { (try? AlarmCommand(bytes))?.action == .get } else { false }
    }

    /// Refuses a request so that etcd's Go client repeats it at another member. Only reads can be told the reason.
    private static func sendAway(_ body: ClientRequest.Body, for reason: EtcdError) -> Admission {
        switch body {
        // The leader renews it, and its client may know no other member.
        case .lease where body.isRenewal: .serve
        case .range, .rangeStream, .rangePart, .probe, .watch, .snapshot: .refuse(reason)
        default: .refuse(.retryElsewhere)
        }
    }
}

/// What a request gets before its client is identified.
package enum Admission: Sendable, Equatable {
    /// The request is authorized and carried out now.
    case serve
    /// The request waits until the state changes, and is judged again then.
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

        // The probe waits for a read index, and so is true only once the member has caught up.
        case (.replaying, .readiness), (.founding, .readiness), (.joining, .readiness): .serve
        // The store lacks keys, and may lack the entry that has turned authentication on.
        case (.replaying, _), (.founding, _), (.joining, _): .hold

        // The store may lack changes that the member has acknowledged before it was killed.
        case (.returning, .readiness), (.returning, .status): .serve
        case (.returning, _): .hold

        // An operator needs these to find and replace the member.
        case (.quarantined, .status), (.quarantined, .administration): .serve
        case (.quarantined, .readiness), (.quarantined, .serializableRange), (.quarantined, .otherStaleRead),
            (.quarantined, .data), (.quarantined, .watch), (.quarantined, .backup):
            .refuse(.quarantined)

        case (.diskStalled, .status): .serve
        case (.diskStalled, .readiness), (.diskStalled, .serializableRange), (.diskStalled, .otherStaleRead),
            (.diskStalled, .data), (.diskStalled, .watch), (.diskStalled, .backup), (.diskStalled, .administration):
            .refuse(.diskStalled)

        case (.logStalled, .readiness): .refuse(.logStalled)
        case (.logStalled, _): .serve

        case (.learner, .readiness), (.learner, .status), (.learner, .serializableRange), (.learner, .backup): .serve
        case (.learner, .otherStaleRead), (.learner, .data), (.learner, .watch), (.learner, .administration):
            .refuse(.notSupportedForLearner)

        // The rights for these are checked once, here; those for data again behind a read index or in the log.
        case (.installingSnapshot, .watch), (.installingSnapshot, .backup), (.installingSnapshot, .administration):
            .hold
        case (.installingSnapshot, .readiness), (.installingSnapshot, .status),
            (.installingSnapshot, .serializableRange), (.installingSnapshot, .otherStaleRead),
            (.installingSnapshot, .data):
            .serve

        // `SpaceAlarm` refuses a change by the space that it needs, once its client is authorized.
        case (.diskFull, _): .serve
        }
    }
}
