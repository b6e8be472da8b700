internal import ArgumentParser
internal import MartletTenancy

/// What the noisy tenant does during one measurement of the benchmark of tenants.
enum TenantPhase: String, CaseIterable, ExpressibleByArgument {
    case quiet
    case smallWrites = "small-writes"
    case largeWrites = "large-writes"
    case lists
    case watches
    case space

    /// The number of the noisy tenant's connections.
    var connections: Int {
        switch self {
        case .quiet: 0
        case .smallWrites, .largeWrites: 1000
        case .lists: 32
        case .watches: 100
        case .space: 16
        }
    }

    /// The members' flags. The quota is small only where a store without limits by tenant is meant to fill up.
    var flags: [String] { ["--bcrypt-cost=4"] + (self == .space ? ["--quota-backend-bytes=\(256 << 20)"] : []) }
}

/// A tenant of the benchmark, with the names of its keys. Tenant 0 is the noisy one.
struct NumberedTenant: Sendable {
    static let maxBytes: Int = 64 << 20
    /// The number of the keys that the noisy tenant lists, and the size of their values.
    static let listed: (keys: Int, bytes: Int) = (8192, 2048)

    let definition: Tenant
    private let resource: Resource

    init(_ number: Int) throws {
        let name: String = "team\(number)"
        resource = Resource(name)
        definition = try Tenant(
            name: name, prefix: String(decoding: resource.prefix, as: UTF8.self), maxBytes: Self.maxBytes)
    }

    /// The name of the tenant's user and of its role.
    var user: [UInt8] { Array(definition.name.utf8) }
    var prefix: [UInt8] { resource.prefix }
    var end: [UInt8] { resource.end }

    func key(_ number: Int) -> [UInt8] { resource.key(number) }
}
