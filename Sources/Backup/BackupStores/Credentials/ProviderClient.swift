internal import Base
internal import MartletOperations
internal import MartletStreams
internal import NIOHTTP1
internal import Platform

/// The HTTP client that the sources of expiring credentials share. It sends requests to a provider, reads token files,
/// and parses the responses. Its errors never quote a token, or a response body that may hold credentials.
package struct ProviderClient: Sendable {
    /// The maximum size of a token file or of a response, in bytes.
    private static let byteLimit: Int = 64 << 10

    let transport: HTTPTransport
    let clock: any Platform.Clock
    /// The timeout of each request.
    let limit: Duration

    /// Sends one request to a provider.
    /// - Parameter secret: the token that the request carries.
    /// - Returns: the response, whose status is always 200.
    func send(
        _ method: HTTPMethod, _ url: String, headers: [String: String], body: String = "", secret: String?
    ) throws -> HTTPAnswer {
        // Errors name only the host, because the URL's path or query may hold a secret too.
        let host: String = HTTPEndpoint.split(url)?.origin.host ?? "the provider"
        let answer: HTTPAnswer
        do {
            answer = try transport.send(
                method, url, headers: headers, body: Array(body.utf8), silence: limit, limit: limit,
                answerBytes: Self.byteLimit)
        } catch {
            throw OperationError("no answer from \(host): \(error)")
        }
        guard answer.status == 200 else {
            throw OperationError("\(host) answers \(answer.summary(Self.complaint(in: answer), hiding: [secret]))")
        }
        return answer
    }

    /// Extracts the error message from a response. STS sends errors as XML, ECS and IMDS as JSON, and the agent of EKS
    /// Pod Identity as plain text.
    private static func complaint(in answer: HTTPAnswer) -> String {
        let text: String = String(decoding: answer.body, as: UTF8.self)
        guard text.contains(where: { $0 == "{" || $0 == "<" }) else { return text }
        let json: JSON? = try? JSON.parse(answer.body)
        let xml = XMLText(answer.body)
        return ["Code", "Message"].compactMap { json?[$0]?.string ?? json?[$0.lowercased()]?.string ?? xml[$0] }
            .joined(separator: " ")
    }

    /// Parses the credentials in a JSON response from a container's agent or from IMDS.
    func grant(inJSON answer: HTTPAnswer, secret: String?) throws -> CredentialGrant {
        let json: JSON? = try? JSON.parse(answer.body)
        if let code = json?["Code"]?.string, code != "Success" {
            throw OperationError("the provider answers \(answer.summary(Self.complaint(in: answer), hiding: [secret]))")
        }
        return try grant(in: answer, tokenField: "Token") { json?[$0]?.string }
    }

    func grant(in answer: HTTPAnswer, tokenField: String, _ field: (String) -> String?) throws -> CredentialGrant {
        func word(_ name: String) throws -> String {
            guard let text = field(name)?.trimmingWhitespace, Self.fitsHeader(text) else {
                throw OperationError("the provider's answer has no valid \(name)")
            }
            return text
        }
        let credentials: S3Settings.Credentials = S3Settings.Credentials(
            keyID: try word("AccessKeyId"), secret: try word("SecretAccessKey"),
            token: (field(tokenField) ?? "").isEmpty ? nil : try word(tokenField))
        let expiration: Int64? = try field("Expiration").map { text in
            guard let time = RFC3339.milliseconds(of: text.trimmingWhitespace), time >= 0 else {
                throw OperationError("the provider's answer has no valid Expiration")
            }
            return time
        }
        return CredentialGrant(credentials, expiration: expiration, now: answer.date ?? clock.unixMilliseconds())
    }

    /// Reads a token from a file. Each attempt calls this again, because the kubelet replaces the file before the token
    /// expires.
    static func token(inFile path: String) throws -> String {
        let bytes: [UInt8]
        do { bytes = try BufferedSource(FileSource(path)).take(byteLimit + 1) } catch {
            throw OperationError("cannot read the token: \(error)")
        }
        let token: String = String(decoding: bytes, as: UTF8.self).trimmingWhitespace
        guard bytes.count <= byteLimit, fitsHeader(token) else {
            throw OperationError("\(path) holds no token: one line of ASCII, of at most \(byteLimit) bytes")
        }
        return token
    }

    static func fitsHeader(_ text: String) -> Bool { !text.isEmpty && text.utf8.allSatisfy { (32..<127).contains($0) } }
}
