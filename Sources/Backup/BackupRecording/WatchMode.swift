/// The ways in which the backup's watch handles large responses. The watch starts as `limited`, and switches mode when
/// a response is too large. A response has whole revisions, and etcd sends up to a thousand in one.
enum WatchMode: String {
    /// The client refuses a response above `ContinuousBackup.responseBytes`.
    case limited = ""
    /// The member splits its responses into fragments, which suits many large values. This is not the default, because
    /// etcd's time to split a response is quadratic in its events: a minute if they are small.
    case fragments = ", in fragments"
    /// The client accepts watch responses of any size. This suits the deletion of many keys at once: that is a single
    /// revision, which the backup must hold in memory anyway.
    case unlimited = ", without a limit on responses"
    /// The member sends fragments, and the client accepts any size, because a fragment can have as many bytes as the
    /// member allows in a request.
    case largeFragments = ", in fragments without a limit"

    private static let revisionsInResponse: Int64 = 1000
    private static let manyKeys: Int = 10_000

    var hasLimit: Bool { self == .limited || self == .fragments }
    var hasFragments: Bool { self == .fragments || self == .largeFragments }

    /// Returns the mode to try next, after the watch response that follows `revision` was too large.
    /// - Parameter durable: the last recorded revision. It is later than `revision` while the watch delivers recorded
    ///   revisions again.
    func widened(after revision: Int64, durable: Int64, at source: BackupSource) async -> WatchMode {
        guard self == .limited else { return .largeFragments }
        guard let head = try? await source.head(),
            let after = try? await source.keyCount(at: min(head.revision, revision + Self.revisionsInResponse))
        else { return .fragments }
        // Looks for a mass deletion by comparing counts of keys. A restarted watch repeats some recorded revisions, and
        // those may have created the deleted keys, so several revisions are counted.
        for earlier in Set([revision, max(revision, durable - 1), durable]).sorted() {
            if let before = try? await source.keyCount(at: earlier), before - after >= Self.manyKeys {
                return .unlimited
            }
        }
        return .fragments
    }
}
