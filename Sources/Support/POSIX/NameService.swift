/// A DNS record of type SRV (RFC 2782).
public struct ServiceRecord: Sendable, Hashable {
    public var priority: UInt16
    public var weight: UInt16
    public var port: UInt16
    /// The host name without the trailing dot.
    public var target: String

    public init(priority: UInt16, weight: UInt16, port: UInt16, target: String) {
        self.priority = priority
        self.weight = weight
        self.port = port
        self.target = target
    }
}

/// The error for a failed lookup of a name.
public struct NameServiceError: Error, Sendable, Equatable, CustomStringConvertible {
    public var name: String
    public var reason: String

    public init(name: String, reason: String) {
        self.name = name
        self.reason = reason
    }

    static func timeout(_ name: String) -> NameServiceError { NameServiceError(name: name, reason: "i/o timeout") }

    static let unknown: String = "no such host"

    /// Whether a name server has said that there is no such name, as opposed to a failure or silence.
    package var isUnknownHost: Bool { reason == Self.unknown }

    public var description: String { "lookup \(name): \(reason)" }
}

/// The name resolver that all of Martlet's binaries and libraries use. A successful lookup never returns an empty list.
package struct NameService: Sendable {
    package static let system: NameService = NameService(
        addresses: SharedLookups(SystemLookups.addresses), names: SharedLookups(SystemLookups.names))
    private static let services: SharedLookups<[ServiceRecord]> = SharedLookups(SystemLookups.serviceRecords)

    /// Looks up the numeric addresses of a host, in the order in which they should be dialled.
    package let addresses: SharedLookups<[String]>
    /// Looks up the host names of a numeric address.
    package let names: SharedLookups<[String]>

    package init(addresses: SharedLookups<[String]>, names: SharedLookups<[String]>) {
        self.addresses = addresses
        self.names = names
    }

    /// The SRV records of a name, by ascending priority, then descending weight. Blocks.
    package static func serviceRecords(of name: String) throws(NameServiceError) -> [ServiceRecord] {
        try services.wait(for: name).sorted {
            ($0.priority, $1.weight, $0.target, $0.port) < ($1.priority, $0.weight, $1.target, $1.port)
        }
    }

    /// The lowest IPv4 address of a host, or its lowest IPv6 address if it has none. Blocks.
    package static func address(of host: String) throws(NameServiceError) -> String {
        let all: [String] = try system.addresses.wait(for: host).sorted()
        return all.first { !$0.contains(":") } ?? all[0]
    }
}
