package import Base
internal import MartletBackend
package import MartletIntegrity

/// The HTTP header in which Martlet members exchange checksums of what their applied entries did, to detect diverging
/// data. It extends etcd's protocol: a member adds it when a peer's probe (`/raft/probing`) asks for it. Format:
/// docs/formats/peer.md.
package struct ChecksumHeader: Equatable, Sendable {
    package var cluster: ClusterID
    package var member: MemberID
    package var checksums: PeerChecksums

    package init(cluster: ClusterID, member: MemberID, checksums: PeerChecksums = PeerChecksums()) {
        self.cluster = cluster
        self.member = member
        self.checksums = checksums
    }

    /// The value that a peer sends in this header to ask for the checksums: the version of the checksum format.
    static let request = String(ApplyChecksum.version)

    private static let quarantine = "quarantine"

    /// The header's value, such as `2 da3057c806f95c7e 8e9e05c52164694d 2741 3000=f5a2b3c 4000=9e107d9d`.
    package var text: String {
        var text = "\(ApplyChecksum.version) \(cluster) \(member) \(checksums.origin)"
        if checksums.isQuarantined { text += " \(Self.quarantine)" }
        for interval in checksums.intervals { text += " \(interval.index)=\(String(interval.hash, radix: 16))" }
        return text
    }

    /// Parses the header's value. Returns nil if it is malformed, or has another version of the checksum format.
    package init?(_ text: String) {
        var parts = text.split(separator: " ", omittingEmptySubsequences: false)
        let isQuarantined = parts.count > 4 && parts[4] == Self.quarantine
        if isQuarantined { parts.remove(at: 4) }
        guard (4...4 + ApplyChecksum.remembered).contains(parts.count), parts[0] == Self.request,
            let cluster = UInt64(parts[1], radix: 16), let member = UInt64(parts[2], radix: 16),
            let origin = UInt64(parts[3])
        else { return nil }
        var intervals: [ApplyChecksum.Interval] = []
        for part in parts.dropFirst(4) {
            let sides = part.split(separator: "=", omittingEmptySubsequences: false)
            guard sides.count == 2, let index = UInt64(sides[0]), let hash = UInt32(sides[1], radix: 16), index > 0,
                index % ApplyChecksum.intervalLength == 0, intervals.last.map({ $0.index.rawValue < index }) ?? true
            else { return nil }
            intervals.append(ApplyChecksum.Interval(index: LogIndex(index), hash: hash))
        }
        self.init(
            cluster: ClusterID(cluster), member: MemberID(member),
            checksums: PeerChecksums(origin: LogIndex(origin), isQuarantined: isQuarantined, intervals: intervals))
    }
}
