internal import MartletEtcdProto
internal import MartletMemberCore
internal import MartletTenancy
internal import MartletUsage
internal import NIOCore

extension TenantReport {
    /// Joins the figures of the member with those about watches, which the event loops count.
    init(_ member: MemberStatistics, _ calls: CallCounters) {
        self = member.tenants
        for position in tenants.indices {
            guard let load = calls.tenantWatches[tenants[position].tenant.name] else { continue }
            tenants[position].watches = load.watches
            tenants[position].eventBytes = load.eventBytes
        }
    }
}

extension CallService {
    /// Reports on the tenants that a client may see. Do not call this while handling a response from the member.
    func reportTenants(for credentials: CallCredentials, end: @escaping (Result<TenantReport, EtcdError>) -> Void) {
        // The check comes before the statistics, because it waits while the member does not have its data yet. Such a
        // member would report that there are no tenants.
        ask(.auth(.visibleTenants), for: credentials) { answer, bytes in
            if let error = answer.error { return end(.failure(error)) }
            guard let visible = try? VisibleTenants(encoded: Array(bytes[answer.range])) else {
                preconditionFailure("the member's list of visible tenants cannot be decoded")
            }
            // Continue in a new event-loop task, because the service must not be called while it delivers a response.
            self.eventLoop.assumeIsolated().execute {
                self.statistics().and(self.callCounters()).assumeIsolated().whenComplete { result in
                    guard case .success((let member?, let calls)) = result else { return end(.failure(.timeout)) }
                    end(.success(visible.filter(TenantReport(member, calls))))
                }
            }
        }
    }
}
