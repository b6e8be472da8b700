/// Reports whether a TLS file could be reloaded, for metrics and health checks. The file is a certificate with its key,
/// a CA file or a revocation list.
package struct ReloadStatus: Sendable, Equatable {
    package enum Kind: String, Sendable {
        case certificate
        case authorities = "trusted_ca"
        case revocationList = "revocation_list"
    }

    package var kind: Kind
    /// The path of the file. For a certificate with its key, this is the certificate's path.
    package var file: String
    /// The number of reloads that have failed since the start.
    package var failures: UInt64
    /// The reason why the last reload failed, or nil if the file's current contents are in use.
    package var error: String?
    /// When the certificate in use expires, in seconds since 1970; nil for a revocation list.
    package var expiry: Int?

    package init(kind: Kind, file: String, failures: UInt64, error: String?) {
        self.kind = kind
        self.file = file
        self.failures = failures
        self.error = error
    }

    /// Whether new connections are refused because this file could not be reloaded. That applies only to a revocation
    /// list. For other files, the previous contents stay in use.
    package var refusesConnections: Bool { kind == .revocationList && error != nil }

    /// Merges the statuses of listeners that read the same file into one status for each file.
    package static func merged(_ all: [ReloadStatus]) -> [ReloadStatus] {
        all.reduce(into: []) { merged, next in
            guard let known = merged.firstIndex(where: { $0.kind == next.kind && $0.file == next.file }) else {
                return merged.append(next)
            }
            merged[known].failures += next.failures
            merged[known].error = merged[known].error ?? next.error
            merged[known].expiry = [merged[known].expiry, next.expiry].compactMap(\.self).min()
        }
    }
}
