import Base
import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport

/// A request with the odd bytes that say it.
struct OddRequest: Sendable {
    var request: KVRequest
    var bytes: [UInt8]
    var oddities: Set<Oddity>

    /// Whether the server that is asked may refuse it for its bytes alone.
    var isDisputed: Bool { oddities.contains(where: \.isDisputed) }

    var text: String {
        let names = oddities.map(\.rawValue).sorted().joined(separator: ", ")
        return "\(Hex.text(bytes.prefix(2000)))\n[\(names)] \(request.text.prefix(1000))"
    }
}

/// Seeded requests that change data, for clusters of Martlet and etcd: those of `RequestGenerator`, leases, alarms and
/// deep transactions, in odd but decodable forms.
///
/// Left out is what divides or ends etcds without a Martlet's help; each place says so.
struct OddRequestGenerator {
    private var random: SeededGenerator
    private var writer: OddWriter
    var requests: RequestGenerator
    /// The alarm that may be raised now; nil for none, and for transactions inside each other. 3.5.1 does not look for
    /// puts in nested ones while there is no space, and forgets one kind of alarm over the other.
    var alarm: Etcdserverpb_AlarmType?
    let peers: EtcdVersion

    enum EtcdVersion: String, Sendable {
        case v35 = "3.5.1"
        case v37 = "3.7"
    }

    /// Leases that may exist; the same as those that `RequestGenerator` gives to puts.
    static let leases: [Int64] = [1, 77, -1, .max]
    /// Whose alarms are raised.
    static let alarmed: [UInt64] = [1, 1 << 63]

    /// - Parameter peers: the etcds that are in the cluster.
    init(seed: UInt64, peers: EtcdVersion) {
        random = SeededGenerator(seed: seed)
        writer = OddWriter(seed: random.next(), allowed: Set(Oddity.allCases))
        requests = RequestGenerator(seed: random.next())
        self.peers = peers
    }

    /// - Parameter isMartlet: whether a Martlet is going to be asked, or else an etcd.
    mutating func next(for isMartlet: Bool) throws -> OddRequest {
        // 3.5.1 skips the ranges of a transaction where nobody waits for its answer, and so writes what the member that
        // was asked refuses; but a Martlet that is asked sees to it that all of them look.
        requests.rangesInWritesMayFail = peers == .v37 || isMartlet
        requests.nesting = alarm == nil ? 2 : 0
        let request: KVRequest =
            switch random.next(below: 100) {
            case 0..<4: lease()
            case 4..<6 where alarm == nil: deepTxn()
            case 6..<14 where alarm != nil: alarmRequest(alarm ?? .none)
            default: plain()
            }
        let bytes = try writer.rewrite(request.bytes(), as: request.shape)
        return OddRequest(request: request, bytes: bytes, oddities: writer.used)
    }

    private mutating func plain() -> KVRequest {
        while true {
            let request = requests.next()
            if case .hashKV = request { continue }
            return request
        }
    }

    private mutating func lease() -> KVRequest {
        let id = Self.leases.randomElement(using: &random) ?? 1
        guard random.chance(2, in: 3) else { return .leaseRevoke(.with { $0.id = id }) }
        return .leaseGrant(
            .with {
                $0.id = id
                // None ends while the test runs; the last one is refused.
                $0.ttl = [100_000, 9_000_000_000, 9_000_000_001].randomElement(using: &random) ?? 100_000
            })
    }

    private mutating func alarmRequest(_ alarm: Etcdserverpb_AlarmType) -> KVRequest {
        .alarm(
            .with {
                // An unknown action ends an etcd that is asked, an unknown type every 3.5.1.
                $0.action = [.get, .activate, .deactivate, .deactivate].randomElement(using: &random) ?? .get
                $0.memberID = Self.alarmed.randomElement(using: &random) ?? 1
                $0.alarm = random.chance(9, in: 10) ? alarm : .none
            })
    }

    /// Up to one more than `--max-txn-ops` allows: each transaction takes an operation of the one around it.
    private mutating func deepTxn() -> KVRequest {
        OddRequestExample.nested([50, 100, 101, 102, 126, 127, 128, 129].randomElement(using: &random) ?? 50)
    }
}

extension KVRequest {
    var shape: RequestShape {
        switch self {
        case .range: .range
        case .put: .put
        case .deleteRange: .deleteRange
        case .txn: .txn
        case .compact: .compaction
        case .hashKV: .hashKV
        case .leaseGrant: .leaseGrant
        case .leaseRevoke: .leaseRevoke
        case .alarm: .alarm
        }
    }
}
