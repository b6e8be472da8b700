/// Those among whom a member shares its time: each tenant, and as one further party all keys outside their prefixes.
/// A tenant's party has its name.
package typealias Party = String

extension Party {
    /// The party of the keys that belong to no tenant. In a cluster without tenants it is the only one.
    package static let outside: Party = ""
}

/// Tells whether a party has *neighbours*: other parties that are active. Only then is it held to its share. Call
/// `note` for each request. Times are in nanoseconds.
package struct ActiveParties: Sendable {
    /// A party counts as active for this long after its last request.
    private static let activePeriod: UInt64 = 10_000_000_000

    /// The party of the newest request, and the time of that request.
    private var latest: (party: Party, at: UInt64)?
    /// The time of the newest request of any other party than the one in `latest`.
    private var latestOfOthers: UInt64?

    package init() {}

    package mutating func note(_ party: Party, at now: UInt64) {
        if let latest, latest.party != party { latestOfOthers = latest.at }
        latest = (party, now)
    }

    package func hasNeighbours(_ party: Party, at now: UInt64) -> Bool {
        guard let last = latest?.party == party ? latestOfOthers : latest?.at else { return false }
        return now < last + Self.activePeriod
    }
}
