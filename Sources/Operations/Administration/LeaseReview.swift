internal import FoundationEssentials
internal import MartletClient
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Decides whether keys can return to the leases that they once had. It asks the cluster about each lease once.
///
/// Clients may choose their lease IDs, so an old ID may now be another tenant's. Only a user who may write all keys of
/// a lease can renew it, so a foreign key would make that tenant lose its lease.
struct LeaseReview {
    private enum State {
        case ended
        /// The lease has keys that the user may not read.
        case hidden
        /// The lease has keys of these tenants, and perhaps keys outside all tenants.
        case held(by: Set<String>)
    }

    private let owners: KeyOwners
    private let client: EtcdClient
    private var states: [Int64: State] = [:]
    /// The tenant whose keys have been admitted to each lease.
    private var admitted: [Int64: String] = [:]

    /// - Parameter owners: the present owners of the cluster's keys.
    init(_ owners: KeyOwners, at client: EtcdClient) {
        self.owners = owners
        self.client = client
    }

    /// Returns why `key` cannot have `lease`, or nil if it can. No other tenant's key can have that lease then.
    /// - Parameter isAttached: whether the key has that lease already, so that writing it changes no lease's keys.
    mutating func obstacle(toAttaching key: Data, to lease: Int64, isAttached: Bool) async throws -> Undo.Action? {
        guard lease != 0 else { return nil }
        if states[lease] == nil { states[lease] = try await state(of: lease) }
        switch states[lease] {
        case .ended, nil: return .leaseGone
        case .hidden: return isAttached ? nil : .foreignLease
        case .held(let tenants):
            if isAttached { return nil }
            guard let tenant = owners.owner(of: key)?.name else { return tenants.isEmpty ? nil : .foreignLease }
            guard tenants.isSubset(of: [tenant]), admitted[lease] ?? tenant == tenant else { return .foreignLease }
            admitted[lease] = tenant
            return nil
        }
    }

    private func state(of lease: Int64) async throws -> State {
        var request: Etcdserverpb_LeaseTimeToLiveRequest = Etcdserverpb_LeaseTimeToLiveRequest()
        request.id = lease
        request.keys = !owners.hasNoTenants
        do {
            let response: Etcdserverpb_LeaseTimeToLiveResponse = try await client.call(
                "Lease/LeaseTimeToLive", request, as: .retryable)
            return response.ttl < 0 ? .ended : .held(by: Set(response.keys.compactMap { owners.owner(of: $0)?.name }))
        } catch let error as ClientError where error.code == .permissionDenied {
            return .hidden
        }
    }
}
