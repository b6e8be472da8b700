internal import MartletOperations

/// Where credentials come from. Making a source sends nothing.
package protocol CredentialSource: Sendable {
    /// For messages; it holds no secret.
    var name: String { get }
    /// The provider that is asked; nil for stored keys, which are read again for each request.
    var url: String? { get }
    /// Makes one attempt, and blocks meanwhile.
    func fetch(with client: ProviderClient) throws -> CredentialGrant
}

/// Credentials, and when they expire.
package struct CredentialGrant: Sendable {
    /// No credentials of AWS last longer.
    private static let longestMilliseconds: Int64 = 36 * 3_600_000

    package let credentials: S3Settings.Credentials
    /// Milliseconds since 1970 by the provider's clock; nil if it names no end.
    let expiration: Int64?
    /// What is left of their life; zero if they have expired.
    let lifetime: Duration

    /// - Parameter now: the provider's time, so that the error of this machine's clock does not count.
    package init(_ credentials: S3Settings.Credentials, expiration: Int64? = nil, now: Int64 = 0) {
        self.credentials = credentials
        self.expiration = expiration
        lifetime = .milliseconds(min(max((expiration ?? .max / 2) - now, 0), Self.longestMilliseconds))
    }
}

extension S3Settings {
    /// The first source that the variables set up. The order is that of AWS's SDKs, but for the file: it stands before
    /// a web identity, which EKS injects into pods, so that a backup that has been using a file keeps its identity.
    static func credentialSource(in variables: [String: String], region: String) throws -> any CredentialSource {
        let allowsInstanceRole: Bool = try InstanceRole.isAllowed(by: variables)
        let stored: StoredKeys = StoredKeys(variables)
        if try stored.isSetUp() {
            _ = try stored.read()
            return stored
        }
        if let source = try WebIdentity(variables, region: region) { return source }
        if let source = try ContainerCredentials(variables) { return source }
        if allowsInstanceRole { return try InstanceRole(variables) }
        throw OperationError(
            "no AWS_ACCESS_KEY_ID with AWS_SECRET_ACCESS_KEY in the environment, nor in \(stored.name); no web "
                + "identity and no container credentials; for an instance's role, set \(InstanceRole.setting)=true")
    }
}
