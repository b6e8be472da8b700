internal import MartletOperations

/// A place that S3 credentials come from, such as the environment or AWS's STS. Creating a source sends no request;
/// `fetch` does.
package protocol CredentialSource: Sendable {
    /// A description of the source for messages. It contains no secret.
    var name: String { get }
    /// The URL of the provider that issues the credentials. It is nil for stored keys, which are read again for each
    /// request.
    var url: String? { get }
    /// Makes one blocking attempt to get credentials.
    func fetch(with client: ProviderClient) throws -> CredentialGrant
}

/// The credentials that a source has returned, and when they expire.
package struct CredentialGrant: Sendable {
    /// The longest lifetime that any AWS credentials have.
    private static let longestMilliseconds: Int64 = 36 * 3_600_000

    package let credentials: S3Settings.Credentials
    /// The expiration time in milliseconds since 1970 by the provider's clock, or nil if the provider names none.
    let expiration: Int64?
    /// The remaining lifetime when the credentials were received, or zero if they had expired.
    let lifetime: Duration

    /// Computes the remaining lifetime of credentials from their expiration time.
    /// - Parameter now: the provider's time, so that an error of this machine's clock has no effect.
    package init(_ credentials: S3Settings.Credentials, expiration: Int64? = nil, now: Int64 = 0) {
        self.credentials = credentials
        self.expiration = expiration
        lifetime = .milliseconds(min(max((expiration ?? .max / 2) - now, 0), Self.longestMilliseconds))
    }
}

extension S3Settings {
    /// Returns the first source of credentials that the environment variables configure. The order is that of AWS's
    /// SDKs, except that the credentials file comes before a web identity. EKS injects a web identity into pods, and a
    /// backup that has been using a file must keep its identity.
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
