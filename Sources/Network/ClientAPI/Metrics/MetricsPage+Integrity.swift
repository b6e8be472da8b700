internal import Base
internal import MartletBackend
internal import MartletIntegrity
internal import MartletMemberCore
internal import MartletPrometheus

// These metrics show whether the members have the same state. Members find that out by comparing checksums of the
// changes that they have applied. etcd has no counterpart.
extension MetricsPage {
    func addIntegrity(to out: inout MetricsText) {
        out.gauge(
            "martlet_effects_index", "Last log index covered by a complete apply checksum; 0 for none.",
            Double(member.applyChecksums.last?.index.rawValue ?? 0))
        for (peer, index) in member.applyChecksumsAgreed {
            out.gauge(
                "martlet_effects_agreed_index", "Last log index up to which another member's apply checksums agree.",
                Double(index.rawValue), [("remote", "\(peer)")])
        }
        out.counter(
            "martlet_effects_comparisons_total", "Comparisons of apply checksums with other members.",
            member.applyChecksumComparisons)
        out.counter(
            "martlet_divergences_found_total", "State divergences found between this member and others.",
            member.divergencesFound)
        for divergence in member.divergences {
            out.gauge(
                "martlet_diverged_index", "Last log index of the window in which another member differs.",
                Double(divergence.index.rawValue), [("remote", "\(divergence.member)")])
        }
    }
}
