/// How the reloads of a certificate with its key, of trusted authorities or of a revocation list have gone.
package struct ReloadStatus: Sendable, Equatable {
    package enum Kind: String, Sendable {
        case certificate
        case authorities = "trusted_ca"
        case revocationList = "revocation_list"
    }

    package var kind: Kind
    /// For a certificate with its key, the certificate's.
    package var file: String
    /// Attempts that have failed since the start.
    package var failures: UInt64
    /// Why the last attempt has failed; nil if what the file holds is in use.
    package var error: String?
    /// When the certificate in use expires, in seconds since 1970; nil for a revocation list.
    package var expiry: Int?

    package init(kind: Kind, file: String, failures: UInt64, error: String?) {
        self.kind = kind
        self.file = file
        self.failures = failures
        self.error = error
    }

    /// Certificates that cannot be reloaded stay in use; a list does not.
    package var refusesConnections: Bool { kind == .revocationList && error != nil }

    /// One status for each file, although several listeners read it.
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
