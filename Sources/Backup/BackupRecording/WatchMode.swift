/// How the responses of a watch are bounded. A response holds whole revisions: from etcd up to a thousand.
enum WatchMode: String {
    /// The client refuses a response above `ContinuousBackup.responseBytes`.
    case limited = ""
    /// For many large values. It is not the usual mode, because the time that etcd needs to cut a fragment is quadratic
    /// in its events: a minute for small ones.
    case fragments = ", in fragments"
    /// For the deletion of many keys, which is one revision and is held in memory whole in any case.
    case unlimited = ", without a limit on responses"
    /// A fragment can have as many bytes as the member allows in a request.
    case largeFragments = ", in fragments without a limit"

    private static let revisionsInResponse: Int64 = 1000
    private static let manyKeys: Int = 10_000

    var hasLimit: Bool { self == .limited || self == .fragments }
    var hasFragments: Bool { self == .fragments || self == .largeFragments }

    /// The mode to try when the response behind `revision` has been too large.
    /// - Parameter durable: the backup's last revision. A watch that repeats revisions is before it.
    func widened(after revision: Int64, durable: Int64, at source: BackupSource) async -> WatchMode {
        guard self == .limited else { return .largeFragments }
        guard let head = try? await source.head(),
            let after = try? await source.keyCount(at: min(head.revision, revision + Self.revisionsInResponse))
        else { return .fragments }
        // The keys may have been created within the repeated revisions.
        for earlier in Set([revision, max(revision, durable - 1), durable]).sorted() {
            if let before = try? await source.keyCount(at: earlier), before - after >= Self.manyKeys {
                return .unlimited
            }
        }
        return .fragments
    }
}
