internal import Base
internal import MartletAdmission
internal import MartletMemberCore
internal import MartletPrometheus

// These metrics cover requests that wait or that a limit refuses. etcd has no counterpart.
extension MetricsPage {
    func addAdmission(to out: inout MetricsText) {
        for reason in RefusalCause.allCases {
            out.counter(
                "martlet_requests_refused_total", "Requests that a limit has refused, by that limit.",
                member.refusals[reason, default: 0] + calls.refusals[reason, default: 0], [("reason", reason.rawValue)])
        }
        out.histogram(
            "martlet_change_wait_seconds",
            "Time that changes have waited for their proposal, of those that had to wait.",
            member.changeWaits)
    }
}
