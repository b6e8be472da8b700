/// How the size of a watch's responses is limited. A response has whole revisions: up to a thousand from etcd.
enum WatchMode: String {
    /// The client refuses a response above `ContinuousBackup.responseBytes`.
    case limited = ""
    /// For many large values. It is not the default, because etcd's time to split a response is quadratic in its
    /// events: a minute if they are small.
    case fragments = ", in fragments"
    /// For the deletion of many keys, which is one revision and is held in memory whole in any case.
    case unlimited = ", without a limit on responses"
    /// A fragment can have as many bytes as the member allows in a request.
    case largeFragments = ", in fragments without a limit"

    private static let revisionsInResponse: Int64 = 1000
    private static let manyKeys: Int = 10_000

    var hasLimit: Bool { self == .limited || self == .fragments }
    var hasFragments: Bool { self == .fragments || self == .largeFragments }

    /// The mode to try after the response that follows `revision` was too large.
    /// - Parameter durable: the last recorded revision, which is later than `revision` while the watch repeats some.
    func widened(after revision: Int64, durable: Int64, at source: BackupSource) async -> WatchMode {
        guard self == .limited else { return .largeFragments }
        guard let head = try? await source.head(),
            let after = try? await source.keyCount(at: min(head.revision, revision + Self.revisionsInResponse))
        else { return .fragments }
        // Looks for a mass deletion. Its keys may have been created within the repeated revisions.
        for earlier in Set([revision, max(revision, durable - 1), durable]).sorted() {
            if let before = try? await source.keyCount(at: earlier), before - after >= Self.manyKeys {
                return .unlimited
            }
        }
        return .fragments
    }
}
