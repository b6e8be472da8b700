import Base
import Foundation
import MartletBackupStores
import MartletStreams
import NIOHTTP1
import Platform
import Synchronization
import TestSupport

/// The bucket `b` of S3, STS, a container's agent and IMDSv2 on one port of loopback. The bucket takes only requests
/// that are signed with credentials that these have issued, and that have not expired by the cloud's clock.
final class MockCloud: Sendable {
    typealias Request = ScriptedServer.Request
    typealias Reply = ScriptedServer.Reply

    enum Provider: CaseIterable { case webIdentity, container, instance }

    struct State {
        /// How far the time has jumped ahead, for the cloud and for the client.
        var jump: Duration = .zero
        /// How far the client's clock is ahead of the cloud's.
        var skew: Duration = .zero
        var lifetime: Duration = .seconds(3600)
        /// The ends of the credentials KEY1, KEY2 and so on.
        var expirations: [Int64] = []
        var expired: Reply = .error(400, "ExpiredToken")
        var token: String = "header.claims+/=.signature"
        /// What the bucket's policy demands of a new object.
        var demanded: [String: String] = [:]
        var objects: [String: [UInt8]] = [:]
        var parts: [Int: [UInt8]] = [:]
        var requests: [Request] = []
        var warnings: [String] = []
        /// Gets each request with its proper reply, and may change that or the state.
        var script: @Sendable (Request, inout Reply, inout State) -> Void = { _, _, _ in }

        var now: Int64 { Int64((Date().timeIntervalSince1970 + jump.inSeconds) * 1000) }
        var bucketRequests: [Request] { requests.filter(\.isForBucket) }
    }

    /// The state, and the client's clock.
    final class Shared: Platform.Clock {
        let state: Mutex<State> = Mutex(State())
        private let start: ContinuousClock.Instant = .now

        func now() -> Instant { Instant(nanoseconds: 0) + (ContinuousClock.now - start) + state.withLock { $0.jump } }
        func unixMilliseconds() -> Int64 { state.withLock { $0.now + $0.skew.components.seconds * 1000 } }
    }

    static let roles: String = "/latest/meta-data/iam/security-credentials/"

    let directory: String
    private let shared: Shared
    private let server: ScriptedServer

    var state: State { shared.state.withLock { $0 } }
    var url: String { server.url }
    var tokenFile: String { directory + "/token" }

    private init(in directory: String, pair: TestAuthority.KeyPair?) async throws {
        let shared: Shared = Shared()
        (self.directory, self.shared) = (directory, shared)
        server = try await ScriptedServer(pair: pair) { request in shared.state.withLock { $0.answer(request) } }
        try state.token.write(toFile: tokenFile, atomically: true, encoding: .utf8)
    }

    static func with(pair: TestAuthority.KeyPair? = nil, _ body: (MockCloud) async throws -> Void) async throws {
        try await withDirectory { directory in
            let cloud: MockCloud = try await MockCloud(in: directory, pair: pair)
            try await body(cloud)
            withExtendedLifetime(cloud) {}
        }
    }

    @discardableResult func change<Result: Sendable>(_ body: (inout State) -> Result) -> Result {
        shared.state.withLock { body(&$0) }
    }

    /// Every endpoint is this mock's, and whatever a program would inherit from the test's process is emptied.
    func environment(_ provider: Provider?) -> [String: String] {
        var all: [String: String] = ProcessInfo.processInfo.environment
            .filter { $0.key.hasPrefix("AWS_") || $0.key.hasPrefix("MARTLET_S3_") }.mapValues { _ in "" }
        (all["HOME"], all["AWS_ENDPOINT_URL"], all["AWS_EC2_METADATA_SERVICE_ENDPOINT"]) = (directory, url, url)
        switch provider {
        case .webIdentity?:
            all["AWS_WEB_IDENTITY_TOKEN_FILE"] = tokenFile
            all["AWS_ROLE_ARN"] = "arn:aws:iam::123456789012:role/a+b"
        case .container?:
            all["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = url + "/v1/credentials?id=7"
            all["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] = tokenFile
        case .instance?: all["MARTLET_S3_INSTANCE_ROLE"] = "true"
        case nil: break
        }
        return all
    }

    func store(_ provider: Provider?, _ variables: [String: String] = [:], timeouts: S3Timeouts = S3Timeouts()) throws
        -> S3Store
    {
        let settings: S3Settings = try S3Settings(
            "s3://b", environment: environment(provider).merging(variables) { $1 })
        return try S3Store(settings, timeouts: timeouts, clock: shared) { [shared] text in
            shared.state.withLock { $0.warnings.append(text) }
        }
    }
}

extension ScriptedServer.Request {
    var isForBucket: Bool { path == "/b" || path.hasPrefix("/b/") }
    /// That of the credentials in the signature.
    var keyNumber: Int? { self["authorization"]?.firstMatch(of: /Credential=KEY(\d+)/).flatMap { Int($0.1) } }
}

extension MockCloud.State {
    fileprivate mutating func answer(_ request: MockCloud.Request) -> MockCloud.Reply {
        requests.append(request)
        var reply: MockCloud.Reply = request.isForBucket ? refusal(of: request) ?? bucket(request) : provider(request)
        let format: DateFormatter = DateFormatter()
        (format.dateFormat, format.timeZone) = ("EEE, dd MMM yyyy HH:mm:ss 'GMT'", .gmt)
        format.locale = Locale(identifier: "en_US_POSIX")
        reply.headers["Date"] = format.string(from: Date(timeIntervalSince1970: Double(now) / 1000))
        let script = script
        script(request, &reply, &self)
        return reply
    }

    static func credentials(_ number: Int) -> S3Settings.Credentials {
        S3Settings.Credentials(keyID: "KEY\(number)", secret: "se/cr+et-\(number)", token: "session/token+\(number)=")
    }

    /// - Returns: the fields of new credentials.
    mutating func issue(tokenField: String = "Token") -> [(String, String)] {
        expirations.append(now + lifetime.components.seconds * 1000)
        let new: S3Settings.Credentials = Self.credentials(expirations.count)
        return [
            ("AccessKeyId", new.keyID), ("SecretAccessKey", new.secret), (tokenField, new.token ?? ""),
            ("Expiration", RFC3339.text(milliseconds: expirations[expirations.count - 1])),
        ]
    }

    private mutating func provider(_ request: MockCloud.Request) -> MockCloud.Reply {
        func json(_ fields: [(String, String)]) -> MockCloud.Reply {
            .text("{" + fields.map { "\"\($0)\" : \"\($1)\"" }.joined(separator: ",\n") + "}")
        }
        switch (request.method, request.path) {
        case ("POST", "/"):
            let sent: String? = request.text.firstMatch(of: /WebIdentityToken=([^&]*)/)?.1.removingPercentEncoding
            guard sent == token else { return .error(400, "InvalidIdentityToken", "Value '\(sent ?? "")' is invalid") }
            let fields: String = issue(tokenField: "SessionToken").map { "\n  <\($0)>\($1)</\($0)>" }.joined()
            return .text(#"<Response xmlns="urn:mock"><Credentials>\#(fields)</Credentials></Response>"#)
        case ("GET", "/v1/credentials"):
            let sent: String = request["authorization"] ?? ""
            return sent == token ? json(issue()) : .text("the token \(sent) is invalid\n", status: 400)
        case ("PUT", "/latest/api/token"):
            return .text("token-of-imds", status: request["x-aws-ec2-metadata-token-ttl-seconds"] == nil ? 400 : 200)
        case _ where request["x-aws-ec2-metadata-token"] != "token-of-imds": return .text("", status: 401)
        case ("GET", MockCloud.roles): return .text("backup")
        case ("GET", MockCloud.roles + "backup"): return json([("Code", "Success")] + issue())
        default: return .text("", status: 404)
        }
    }

    private func refusal(of request: MockCloud.Request) -> MockCloud.Reply? {
        guard let number = request.keyNumber, number <= expirations.count,
            let names = request["authorization"]?.firstMatch(of: /SignedHeaders=([^,]*)/)?.1.split(separator: ";"),
            let stamp = request["x-amz-date"]?.wholeMatch(of: /(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\dZ)/),
            let time = RFC3339.milliseconds(of: "\(stamp.1)-\(stamp.2)-\(stamp.3):\(stamp.4):\(stamp.5)")
        else { return .error(403, "InvalidAccessKeyId") }
        guard abs(time - now) < 900_000 else { return .error(403, "RequestTimeTooSkewed") }
        let signed: [String: String] = Dictionary(
            uniqueKeysWithValues: names.map { (String($0), request[String($0)] ?? "") })
        let wanted: [String: String] = S3Signature(Self.credentials(number), region: "us-east-1", time: time)
            .sign(request.method, request.path, query: request.query, headers: signed, body: request.body)
        guard wanted["authorization"] == request["authorization"],
            request.headers.allSatisfy({ !$0.name.hasPrefix("x-amz-") || signed[$0.name] != nil })
        else { return .error(403, "SignatureDoesNotMatch") }
        guard now < expirations[number - 1] else { return expired }
        guard request.query == "uploads=" || request.method == "PUT" && request.query.isEmpty else {
            return request["x-amz-server-side-encryption"] == nil ? nil : .error(400, "InvalidArgument")
        }
        return demanded.allSatisfy { request[$0] == $1 } ? nil : .error(403, "AccessDenied")
    }

    private mutating func bucket(_ request: MockCloud.Request) -> MockCloud.Reply {
        let key: String = String(request.path.dropFirst("/b/".count))
        switch request.method {
        case "GET" where key.isEmpty:
            let rows: [String] = objects.map { "<Contents><Key>\($0)</Key><Size>\($1.count)</Size></Contents>" }
            return .text("<ListBucketResult>\(rows.joined())</ListBucketResult>")
        case "GET":
            guard let bytes = objects[key] else { return .error(404, "NoSuchKey") }
            let ends: [Int] = request["range"]?.dropFirst(6).split(separator: "-").compactMap { Int($0) } ?? []
            let range: Range<Int> = (ends[0]..<ends[1] + 1).clamped(to: bytes.indices)
            let shown: String = "bytes \(range.lowerBound)-\(range.upperBound - 1)/\(bytes.count)"
            return MockCloud.Reply(status: 206, headers: ["Content-Range": shown], body: Array(bytes[range]))
        case "PUT":
            // As with keys of KMS, a tag says nothing about the bytes.
            let part: Int? = request.query.firstMatch(of: /partNumber=(\d+)/).flatMap { Int($0.1) }
            if let part { parts[part] = request.body } else { objects[key] = request.body }
            return MockCloud.Reply(headers: ["ETag": "\"tag\(part ?? 0)\""])
        case "POST" where request.query == "uploads=":
            parts = [:]
            return .text("<Result><UploadId>u</UploadId></Result>")
        case "POST":
            let tags: [String] = XMLText(request.body).elements("Part").compactMap { $0["ETag"] }
            guard tags == parts.keys.sorted().map({ "\"tag\($0)\"" }) else { return .error(400, "InvalidPart") }
            objects[key] = parts.keys.sorted().reduce(into: []) { $0 += parts[$1] ?? [] }
            return .text("<CompleteMultipartUploadResult></CompleteMultipartUploadResult>")
        default:
            if request.query.isEmpty { objects[key] = nil }
            return MockCloud.Reply(status: 204)
        }
    }
}

extension S3Store {
    func put(_ bytes: [UInt8], to path: String = "history-1/a") throws {
        try write(Pieces(bytes, size: 1 << 20), size: Int64(bytes.count), to: path)
    }
}

extension S3Timeouts {
    /// For failures that a test waits for: each request gets its least number of attempts, and no more.
    static var brief: S3Timeouts {
        var timeouts: S3Timeouts = S3Timeouts()
        (timeouts.busy, timeouts.unknown, timeouts.unreported) = (.zero, .zero, .zero)
        return timeouts
    }
}

/// Bytes in which a piece at a wrong offset shows.
func patterned(_ count: Int) -> [UInt8] {
    var bytes: [UInt8] = (0..<65_521).map { UInt8(truncatingIfNeeded: $0 &* $0 / 3) }
    while bytes.count < count { bytes += bytes }
    return Array(bytes.prefix(count))
}
