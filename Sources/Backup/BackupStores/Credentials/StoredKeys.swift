internal import Base
internal import FoundationEssentials
internal import MartletOperations
internal import MartletPlatformLinux

/// Reads static access keys from the environment, or else from AWS's shared credentials file, which another job may
/// replace at any time.
struct StoredKeys: CredentialSource {
    private let variables: [String: String]

    var name: String { isInEnvironment ? "the environment" : "[\(profile)] of \(path)" }
    var url: String? { nil }

    private var isInEnvironment: Bool { variables["AWS_ACCESS_KEY_ID"] != nil }
    private var profile: String { variables["AWS_DEFAULT_PROFILE"] ?? variables["AWS_PROFILE"] ?? "default" }
    private var path: String {
        let path = variables["AWS_SHARED_CREDENTIALS_FILE"] ?? "~/.aws/credentials"
        return path.hasPrefix("~/") ? "\(variables["HOME"] ?? "")\(path.dropFirst())" : path
    }

    init(_ variables: [String: String]) { self.variables = variables }

    /// Whether stored keys are configured. A named profile counts even if it has no keys, because falling back to
    /// another source would give a different identity than the user asked for.
    func isSetUp() throws -> Bool { try profile != "default" || values()["AWS_ACCESS_KEY_ID"] != nil }

    func fetch(with client: ProviderClient) throws -> CredentialGrant { CredentialGrant(try read()) }

    func read() throws -> S3Settings.Credentials {
        let values: [String: String] = try values()
        guard let keyID = values["AWS_ACCESS_KEY_ID"], let secret = values["AWS_SECRET_ACCESS_KEY"] else {
            throw OperationError("no AWS_ACCESS_KEY_ID with AWS_SECRET_ACCESS_KEY in \(name)")
        }
        // Whitespace is trimmed, because the trailing line feed of a mounted secret would make an HTTP header invalid.
        return S3Settings.Credentials(
            keyID: keyID.trimmingWhitespace, secret: secret.trimmingWhitespace,
            token: values["AWS_SESSION_TOKEN"]?.trimmingWhitespace)
    }

    /// Returns the environment variables if they have a key ID, and otherwise the profile's section of the credentials
    /// file, with its names in upper case.
    private func values() throws -> [String: String] {
        guard !isInEnvironment else { return variables }
        guard FileManager.default.fileExists(atPath: path) else { return [:] }
        guard let bytes = try? LinuxDisk().contents(of: path, limit: 1 << 20) else {
            throw OperationError("cannot read the credentials in \(path)")
        }
        guard !bytes.contains(0) else { throw OperationError("\(path) has zero bytes, as in UTF-16; save it as UTF-8") }
        var values: [String: String] = CredentialsFile(String(decoding: bytes, as: UTF8.self)).settings(of: profile)
        // botocore still reads the token's former name.
        values["AWS_SESSION_TOKEN"] = values["AWS_SESSION_TOKEN"] ?? values["AWS_SECURITY_TOKEN"]
        return values
    }
}
