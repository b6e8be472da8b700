internal import MartletMemberCore
internal import MartletPrometheus

// These metrics cover `--quota-policy=reserve`. etcd has no counterpart.
extension MetricsPage {
    func addReserve(to out: inout MetricsText) {
        let reserve: ReserveStatistics = member.reserve
        out.gauge(
            "martlet_quota_reserve_bytes", "The reserve above the quota; 0 while --quota-policy gives none.",
            Double(reserve.size))
        out.counter(
            "martlet_quota_refused_total", "Writes above the quota whose writer had no share of the reserve left.",
            reserve.refusals)
        out.counter(
            "martlet_quota_compactions_total", "Compactions that this member has proposed for a nearly full store.",
            reserve.compactions)
        let name: String = showsKeys ? reserve.filling?.name ?? "" : ""
        out.gauge(
            "martlet_quota_filling_prefix_bytes",
            "The prefix that fills a nearly full store with a reserve, with its history; 0 otherwise.",
            Double(reserve.filling?.bytes ?? 0), [("prefix", name)])
    }
}
