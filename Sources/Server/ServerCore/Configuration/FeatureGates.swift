package import Base

/// etcd's feature gates, as set by `--feature-gates Name=true,Name=false`.
package struct FeatureGates: Sendable, Equatable {
    package enum Gate: String, CaseIterable, Sendable {
        case compactHashCheck = "CompactHashCheck"
        case fastLeaseKeepAlive = "FastLeaseKeepAlive"
        case initialCorruptCheck = "InitialCorruptCheck"
        case leaseCheckpoint = "LeaseCheckpoint"
        case leaseCheckpointPersist = "LeaseCheckpointPersist"
        case priorityRequest = "PriorityRequest"
        case setMemberLocalAddress = "SetMemberLocalAddr"
        case stopServiceOnDefragmentation = "StopGRPCServiceOnDefrag"
        case sharedTransactionBuffer = "TxnModeWriteWithSharedBuffer"

        /// Whether the gate is in beta, and therefore enabled by default.
        var isBeta: Bool { self == .fastLeaseKeepAlive || self == .sharedTransactionBuffer }

        /// Whether a feature gate acts in Martlet as it does in etcd, or has no effect.
        enum Effect { case asInEtcd, none }

        /// The effect of this gate. Gates that tune etcd's internals have none, because Martlet does not need them. It
        /// renews leases without waiting for the log, and revokes them however many requests wait. It has no shared
        /// transaction buffer, and serves clients during a defragmentation.
        var effect: Effect {
            switch self {
            case .compactHashCheck, .initialCorruptCheck, .leaseCheckpoint, .leaseCheckpointPersist,
                .setMemberLocalAddress:
                .asInEtcd
            case .fastLeaseKeepAlive, .priorityRequest, .stopServiceOnDefragmentation, .sharedTransactionBuffer: .none
            }
        }
    }

    private var set: [Gate: Bool] = [:]
    private var alpha: Bool?
    private var beta: Bool?

    package init() {}

    /// Parses a list of settings, each of the form `Name=true` or `Name=false`.
    package init(_ settings: [String]) throws(ValueError) {
        for setting in settings {
            let parts = setting.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map {
                String($0).trimmingWhitespace
            }
            guard parts.count == 2 else { throw ValueError("missing bool value for feature gate \(setting)") }
            guard let isOn = GoLiteral.bool(parts[1]) else {
                throw ValueError("invalid value of \(parts[0])=\(parts[1]), want true or false")
            }
            switch parts[0] {
            case "AllAlpha": alpha = isOn
            case "AllBeta": beta = isOn
            default:
                guard let gate = Gate(rawValue: parts[0]) else {
                    throw ValueError("unrecognized feature gate: \(parts[0])")
                }
                set[gate] = isOn
            }
        }
    }

    package func isOn(_ gate: Gate) -> Bool { set[gate] ?? (gate.isBeta ? beta ?? true : alpha ?? false) }

    /// The names of the gates that have no effect in Martlet but are set to a value other than their default.
    package var withoutEffect: [String] {
        Gate.allCases.filter { $0.effect == .none && (set[$0] ?? $0.isBeta) != $0.isBeta }.map(\.rawValue)
    }
}
