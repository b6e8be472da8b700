internal import Base
internal import FoundationEssentials
internal import MartletOperations

/// A place in a bucket, and how to reach it, as AWS's variables say. No metadata service is ever asked.
package struct S3Settings: Sendable {
    package struct Credentials: Sendable {
        package let keyID: String
        package let secret: String
        package let token: String?

        package init(keyID: String, secret: String, token: String? = nil) {
            (self.keyID, self.secret, self.token) = (keyID, secret, token)
        }
    }

    package static let scheme: String = "s3://"

    let bucket: String
    /// Empty, or with a slash at its end.
    let prefix: String
    let region: String
    let authoritiesFile: String?
    /// Nil for AWS.
    private let endpoint: (scheme: String, host: String, path: String)?
    private let variables: [String: String]

    var url: String { Self.scheme + bucket + (prefix.isEmpty ? "" : "/" + prefix.dropLast()) }

    package init(_ url: String, environment: [String: String]) throws {
        let variables: [String: String] = environment.filter { !$0.value.isEmpty }
        let parts: [Substring] = url.dropFirst(Self.scheme.count).split(separator: "/")
        guard url.hasPrefix(Self.scheme), !url.hasPrefix(Self.scheme + "/"), let bucket = parts.first,
            Self.isName(bucket, with: "-._"), !parts.contains(where: { $0 == "." || $0 == ".." })
        else { throw OperationError("\(url.debugDescription) is not such as s3://bucket/prefix") }
        (self.variables, self.bucket) = (variables, String(bucket))
        prefix = parts.dropFirst().map { $0 + "/" }.joined()
        region = variables["AWS_REGION"] ?? variables["AWS_DEFAULT_REGION"] ?? "us-east-1"
        guard Self.isName(region, with: "-_") else { throw OperationError("\(region.debugDescription) is no region") }
        authoritiesFile = variables["AWS_CA_BUNDLE"]
        endpoint = try (variables["AWS_ENDPOINT_URL_S3"] ?? variables["AWS_ENDPOINT_URL"]).map { text in
            guard let parts = URLComponents(string: text), let scheme = parts.scheme?.lowercased(),
                ["http", "https"].contains(scheme), let host = parts.percentEncodedHost, !host.isEmpty,
                parts.user == nil, parts.query == nil, parts.fragment == nil, (1...65535).contains(parts.port ?? 1)
            else { throw OperationError("AWS_ENDPOINT_URL must be such as https://store.example:9000") }
            let port: String = parts.port.flatMap { $0 == (scheme == "http" ? 80 : 443) ? nil : ":\($0)" } ?? ""
            return (scheme, host + port, parts.percentEncodedPath.split(separator: "/").map { "/" + $0 }.joined())
        }
        _ = try credentials()
    }

    static func isName(_ text: some StringProtocol, with marks: String) -> Bool {
        !text.isEmpty && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || marks.contains($0)) }
    }

    /// Of the bucket. AWS has it in the host's name, unless its dots would not fit the certificate.
    func address(in region: String) -> (scheme: String, host: String, path: String) {
        if let endpoint { return (endpoint.scheme, endpoint.host, "\(endpoint.path)/\(bucket)") }
        let host: String = "s3.\(region).amazonaws.com" + (region.hasPrefix("cn-") ? ".cn" : "")
        let fitsHost: Bool = Self.isName(bucket, with: "-") && bucket == bucket.lowercased()
        return fitsHost ? ("https", "\(bucket).\(host)", "") : ("https", host, "/\(bucket)")
    }

    /// The file is read each time, so that a job can replace credentials that expire.
    func credentials() throws -> Credentials {
        var values: [String: String] = variables
        var source: String = "the environment"
        if variables["AWS_ACCESS_KEY_ID"] == nil {
            let path: String = variables["AWS_SHARED_CREDENTIALS_FILE"] ?? "\(variables["HOME"] ?? "")/.aws/credentials"
            let profile: String = variables["AWS_PROFILE"] ?? "default"
            guard
                let bytes = FileManager.default.fileExists(atPath: path)
                    ? try? Data(contentsOf: URL(filePath: path)) : Data()
            else { throw OperationError("cannot read the credentials in \(path)") }
            let text: String = String(decoding: bytes, as: UTF8.self)
            (values, source) = (Self.section(profile, of: text), "the environment, nor in [\(profile)] of \(path)")
        }
        guard let keyID = values["AWS_ACCESS_KEY_ID"], let secret = values["AWS_SECRET_ACCESS_KEY"] else {
            throw OperationError("no AWS_ACCESS_KEY_ID with AWS_SECRET_ACCESS_KEY in \(source)")
        }
        // The line feed of a mounted secret would spoil a header.
        return Credentials(
            keyID: keyID.trimmingWhitespace, secret: secret.trimmingWhitespace,
            token: values["AWS_SESSION_TOKEN"]?.trimmingWhitespace)
    }

    /// Its names are in upper case.
    private static func section(_ name: String, of text: String) -> [String: String] {
        var (values, isInside): ([String: String], Bool) = ([:], false)
        for line in text.trimmingPrefix("\u{FEFF}").split(whereSeparator: \.isNewline) {
            let line: String = String(line).trimmingWhitespace
            let pair: [String] = line.split(separator: "=", maxSplits: 1).map { String($0).trimmingWhitespace }
            if line.hasPrefix("[") {
                isInside = line.hasPrefix("[\(name)]")
            } else if isInside, pair.count == 2 {
                values[pair[0].uppercased()] = pair[1]
            }
        }
        return values
    }
}
