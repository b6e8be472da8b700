/// The server's admission limits as of release 0.3.0. docs/reference/limits.md lists the current limits.
@available(*, deprecated, message: "The server does not use these numbers.")
public enum AdmissionLimits {
    public static let requests: Int = 65_536
    public static let mailboxEvents: Int = requests / 4
    public static let renewalsPerLoop: Int = requests / 16
    public static let streamsPerLoop: Int = 400_000
    public static let unappliedEntries: Int = 5000
    public static let awaitedCopies: Int = requests / 64
    public static let awaitedHashes: Int = awaitedCopies / 16
    public static let fileHashesPerLoop: Int = awaitedHashes / 16
    public static let defaultBudget: Int = 512 << 20
    public static let callBytes: Int = 8 << 10
    public static let smallRequestBytes: Int = 16 << 10
    public static func budget(_ setting: Int, largestMessage: Int) -> Int { max(setting, 32 * largestMessage) }
    public static func laneBytes(of budget: Int) -> Int { max(1, min(budget / 8, requests / 4 * callBytes)) }
    public static func unfinishedResponseBytes(of budget: Int) -> Int { budget / 4 }
    public static func keptRangeBytes(of budget: Int) -> Int { min(budget, defaultBudget) / 32 }
}

/// The label `reason` of `martlet_requests_refused_total` in release 0.3.0.
@available(*, deprecated, message: "Read the labels of the metric.")
public enum RefusalReason: String, CaseIterable, Sendable {
    case streams
    case requestMemory = "request_memory"
    case responseMemory = "response_memory"
    case mailbox
    case requests
    case diskBacklog = "disk_backlog"
    case maintenance
}
