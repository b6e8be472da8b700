internal import Base

/// The name of one bootstrap or restore of a cluster, such as `2027-01-10T02:21:29.123Z-9f3a0c41d27be865:1`.
///
/// The cluster ID and the member IDs follow from the flags, so a cluster that is bootstrapped again gets the same ones.
/// Its identity differs, because it consists of the time at which it was chosen, a random number and a revision.
/// The time is only there for the operator, who has to tell the older data from the newer.
public struct ClusterIdentity: Sendable, Equatable, CustomStringConvertible {
    private static let longestText: Int = 64
    /// The last millisecond of the year 9999, after which RFC 3339 has no form for a time.
    private static let latestTime: Int64 = 253_402_300_799_999

    public let description: String

    /// - Parameter origin: The revision at which the cluster began, which is 1 after a bootstrap. It is nil for a
    ///   cluster that is already running.
    package init(unixMilliseconds: Int64, random: UInt64, origin: Int64?) {
        let time = RFC3339.text(milliseconds: min(max(unixMilliseconds, 0), Self.latestTime))
        description = "\(time)-\(Hexadecimal.padded(random)):\(origin ?? 0)"
    }

    /// Returns whether a member that has been bootstrapped or restored with `revision`, and has never been led, can
    /// belong to this cluster.
    func began(at revision: Int64) -> Bool {
        let origin = description.split(separator: ":").last.flatMap { Int64($0) } ?? 0
        // A cluster without an origin got its identity when all its members had been led, so no restored member of it
        // is left to start. A member that has lost its directory may still catch up with it.
        return revision == max(origin, 1)
    }

    /// Parses an identity from a file or a peer. Returns nil unless the text is short and safe to show in a log.
    package init?(_ text: String) {
        let allowed = "0123456789abcdefTZ:.-".utf8
        guard (1...Self.longestText).contains(text.utf8.count), text.utf8.allSatisfy(allowed.contains) else {
            return nil
        }
        description = text
    }
}
