// A row in which members are killed while a tenant is at its limit. The drill's other clients are its neighbours.
extension Drill {
    /// The victim is killed as the leader, and later as a follower. `DrillNetwork` has no address for a third restart.
    static let killingRounds: [Int] = [0, 10]

    /// Fills the tenant, and kills each of Martlet's members but the victim. This comes before the neighbours begin,
    /// because their verdicts demand that those members serve throughout.
    func fillTenantAndKillOthers() async throws {
        try await DrillTenant(self).fill()
        for member in row.martlets where member != Self.victim { try await killBesideTenant(member) }
        try await awaitRecovery()
    }

    /// Kills a member and starts it again. It returns as a follower, and must refuse the tenant as before.
    func killBesideTenant(_ member: Int) async throws {
        let tenant = try await DrillTenant(self)
        try await announceNextAddress(of: member)
        await cluster.crash(member)
        _ = try await cluster.leader()
        try await relaunch(member)
        try await tenant.expectRefusals()
        try await faulty.waitUntilWhole()
    }
}
