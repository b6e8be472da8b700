internal import Base
package import MartletMemberCore
internal import NIOHTTP1

/// The HTTP header in which a Martlet member tells its peers the identity of its cluster, or how far the agreement on
/// one has come. Format: docs/formats/identity.md.
package struct IdentityHeader: Equatable, Sendable {
    package var status: IdentityStatus
    /// A number that differs between the runs of the sender's process.
    package var run: UInt64
    /// The number of times that the status has changed in this run. It orders headers that travel on different
    /// connections.
    package var change: UInt64

    package init(_ status: IdentityStatus, run: UInt64 = 0, change: UInt64 = 0) {
        self.status = status
        self.run = run
        self.change = change
    }

    package var text: String { "\(run) \(change) \(status.stage.text) \(status.record.text)" }

    /// Parses the header's value. Returns nil if it is malformed.
    package init?(_ text: String) {
        let parts = text.split(separator: " ", maxSplits: 3)
        guard parts.count == 4, let run = UInt64(parts[0]), let change = UInt64(parts[1]),
            let stage = IdentityStatus.Stage(parts[2]), let record = IdentityRecord(parsing: parts[3].utf8)
        else { return nil }
        self.init(IdentityStatus(record, stage: stage), run: run, change: change)
    }

    /// Finds and parses the header. Returns nil if it is missing or malformed.
    init?(in headers: HTTPHeaders) {
        guard let text = headers.first(name: PeerHeader.identity) else { return nil }
        self.init(text)
    }
}

extension IdentityStatus.Stage {
    fileprivate var text: String {
        switch self {
        case .blank: "blank"
        case .initial(let revision): "\(revision)"
        case .history: "history"
        }
    }

    fileprivate init?(_ text: Substring) {
        switch text {
        case "blank": self = .blank
        case "history": self = .history
        default:
            guard let revision = Int64(text) else { return nil }
            self = .initial(revision: revision)
        }
    }
}
