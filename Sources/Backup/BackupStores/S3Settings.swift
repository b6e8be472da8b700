internal import Base
internal import MartletOperations

/// A bucket and prefix in S3, and how to reach them, as configured by AWS's environment variables. Creating the
/// settings sends no request.
package struct S3Settings: Sendable {
    package struct Credentials: Sendable, Equatable {
        package let keyID: String
        package let secret: String
        package let token: String?

        package init(keyID: String, secret: String, token: String? = nil) {
            self.keyID = keyID
            self.secret = secret
            self.token = token
        }
    }

    package static let scheme: String = "s3://"

    let bucket: String
    /// The prefix of all object keys. It is empty, or ends with a slash.
    let prefix: String
    let region: String
    package let credentialSource: any CredentialSource
    /// The headers that ask for server-side encryption. S3 accepts them on the request that creates an object, and
    /// rejects them on other requests.
    let encryptionHeaders: [String: String]
    /// The environment variables that say which certificate authorities are trusted.
    let trust: [String: String]
    /// The endpoint of an S3-compatible store, or nil for AWS itself.
    private let endpoint: HTTPEndpoint?

    var url: String { Self.scheme + bucket + (prefix.isEmpty ? "" : "/" + prefix.dropLast()) }
    var usesTLS: Bool { endpoint?.scheme != "http" || credentialSource.url?.hasPrefix("https:") == true }

    package init(_ url: String, environment: [String: String]) throws {
        let variables: [String: String] = environment.filter { !$0.value.isEmpty }
        let parts: [Substring] = url.dropFirst(Self.scheme.count).split(separator: "/")
        guard url.hasPrefix(Self.scheme), !url.hasPrefix(Self.scheme + "/"), let bucket = parts.first,
            Self.isName(bucket, with: "-._"), !parts.contains(where: { $0 == "." || $0 == ".." })
        else { throw OperationError("\(url.debugDescription) is not such as s3://bucket/prefix") }
        self.bucket = String(bucket)
        prefix = parts.dropFirst().map { $0 + "/" }.joined()
        region = variables["AWS_REGION"] ?? variables["AWS_DEFAULT_REGION"] ?? "us-east-1"
        guard Self.isName(region, with: "-_") else { throw OperationError("\(region.debugDescription) is no region") }
        trust = variables.filter { ["AWS_CA_BUNDLE", "SSL_CERT_FILE", "SSL_CERT_DIR"].contains($0.key) }
        endpoint = try HTTPEndpoint(
            "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", in: variables, like: "https://store.example:9000")
        encryptionHeaders = try Self.encryptionHeaders(in: variables)
        credentialSource = try Self.credentialSource(in: variables, region: region)
    }

    static func isName(_ text: some StringProtocol, with marks: String) -> Bool {
        !text.isEmpty && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || marks.contains($0)) }
    }

    /// Returns the bucket's address. At AWS the bucket's name is part of the host name, unless it does not fit there,
    /// as when its dots would not match the TLS certificate.
    func address(in region: String) -> (scheme: String, host: String, path: String) {
        if let endpoint { return (endpoint.scheme, endpoint.host, "\(endpoint.path)/\(bucket)") }
        let host: String = HTTPEndpoint(service: "s3", region: region).host
        let fitsHost: Bool = Self.isName(bucket, with: "-") && bucket == bucket.lowercased()
        return fitsHost ? ("https", "\(bucket).\(host)", "") : ("https", host, "/\(bucket)")
    }

    private static func encryptionHeaders(in variables: [String: String]) throws -> [String: String] {
        let method: String? = variables["MARTLET_S3_SSE"]?.trimmingWhitespace
        let key: String? = variables["MARTLET_S3_SSE_KMS_KEY_ID"]?.trimmingWhitespace
        guard [nil, "AES256", "aws:kms", "aws:kms:dsse"].contains(method) else {
            throw OperationError("MARTLET_S3_SSE must be AES256, aws:kms or aws:kms:dsse")
        }
        if let key {
            guard method?.hasPrefix("aws:kms") == true else {
                throw OperationError("MARTLET_S3_SSE_KMS_KEY_ID needs MARTLET_S3_SSE=aws:kms or aws:kms:dsse")
            }
            guard isName(key, with: "-_:/.") else {
                throw OperationError("MARTLET_S3_SSE_KMS_KEY_ID must be the ID, the ARN or the alias of a key")
            }
        }
        return ["x-amz-server-side-encryption": method, "x-amz-server-side-encryption-aws-kms-key-id": key]
            .compactMapValues { $0 }
    }
}
