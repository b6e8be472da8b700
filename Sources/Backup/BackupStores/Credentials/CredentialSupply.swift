internal import Base
internal import Dispatch
internal import MartletOperations
internal import Platform
internal import Synchronization

/// Provides the credentials for each S3 request, and renews them when `CredentialRenewal` says so. Renewals run on a
/// separate thread, so that a provider that hangs blocks no request. This class is thread-safe.
final class CredentialSupply: Sendable {
    /// The codes with which a store says that credentials have expired, or are unknown to it.
    private static let rejections: Set<String> = [
        "ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired", "InvalidToken", "InvalidTokenId",
        "InvalidAccessKeyId",
    ]
    /// The maximum number of blocking steps in one attempt to get credentials: three requests, and the read of a file.
    private static let stepsOfAttempt: Int = 4

    private let source: any CredentialSource
    private let client: ProviderClient
    private let warn: @Sendable (String) -> Void
    private let renewal: Mutex<CredentialRenewal> = Mutex(CredentialRenewal())
    private let queue: DispatchQueue = DispatchQueue(label: "credentials")
    private let attempts: DispatchGroup = DispatchGroup()

    init(_ source: any CredentialSource, client: ProviderClient, warn: @escaping @Sendable (String) -> Void) {
        self.source = source
        self.client = client
        self.warn = warn
    }

    /// Returns the credentials for the next request, and starts a renewal if one is due.
    /// - Throws: if the provider has not issued any credentials yet, or if the credentials file has no keys, as while a
    ///   job rewrites it.
    func current() throws -> S3Settings.Credentials {
        guard source.url != nil else { return try source.fetch(with: client).credentials }
        let mustWait: Bool = renewal.withLock { renewal in
            let now: Instant = client.clock.now()
            if renewal.begin(at: now) { queue.async(group: attempts) { self.attempt() } }
            return renewal.mustWait(at: now)
        }
        if mustWait { _ = attempts.wait(timeout: .now() + (client.limit * Self.stepsOfAttempt).inSeconds) }
        let state: CredentialRenewal = renewal.withLock { $0 }
        guard let grant = state.grant else {
            throw OperationError("cannot get credentials from \(source.name): \(state.failure ?? "the attempt hangs")")
        }
        return grant.credentials
    }

    func accepted(_ credentials: S3Settings.Credentials) { renewal.withLock { $0.accepted(credentials) } }

    /// Records that the store has refused a request. Returns the message for the failure if a retry with newer
    /// credentials may succeed, and otherwise nil.
    func refused(_ credentials: S3Settings.Credentials, with refusal: S3Refusal) -> String? {
        let isRejection: Bool = Self.rejections.contains(refusal.code)
        guard source.url != nil else {
            guard isRejection, let stored = try? current(), stored != credentials else { return nil }
            return refusal.reason
        }
        return renewal.withLock { renewal in
            // Some stores answer expired credentials with a plain "access denied". That answer must not be mistaken for
            // a problem with the requested file.
            let isOverdue: Bool = renewal.failure != nil && !renewal.isFresh(at: client.clock.now())
            let isOutdated: Bool = renewal.grant?.credentials != credentials
            guard isRejection || [401, 403].contains(refusal.status) && (isOverdue || isOutdated) else { return nil }
            renewal.rejected(credentials)
            let cause: String = renewal.failure.map { ", and cannot be renewed: \($0)" } ?? ""
            return "\(refusal.reason); the credentials are from \(source.name)\(cause)"
        }
    }

    private func attempt() {
        do {
            let grant: CredentialGrant = try source.fetch(with: client)
            renewal.withLock { $0.received(grant, at: client.clock.now()) }
        } catch {
            let held: CredentialGrant? = renewal.withLock { renewal in
                renewal.failed("\(error)", at: client.clock.now())
                return renewal.grant
            }
            // If there are no earlier credentials, no warning is needed: the requests themselves fail with this error.
            guard let held else { return }
            let end: String = held.expiration.map { "; their expiration is \(RFC3339.text(milliseconds: $0))" } ?? ""
            warn("cannot renew the credentials from \(source.name): \(error)\(end); trying again")
        }
    }
}
