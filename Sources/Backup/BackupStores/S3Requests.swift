internal import AsyncHTTPClient
internal import Base
internal import Crypto
internal import FoundationEssentials
internal import Glibc
internal import MartletOperations
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL
internal import Synchronization

/// What a store has refused.
struct S3Refusal: Error, CustomStringConvertible {
    let status: UInt
    let code: String
    /// The URL of the object, or of the whole backup.
    let place: String
    let reason: String

    var description: String { "\(place): \(reason)" }
    var isPassing: Bool { [408, 429, 500, 502, 503, 504].contains(status) || Self.passing.contains(code) }
    private static let passing: Set<String> = ["RequestTimeout", "SlowDown", "InternalError", "OperationAborted"]
}

/// Signs and sends requests to a bucket. Each has a time limit, and is repeated after a failure that may pass.
final class S3Requests: Sendable {
    struct Answer {
        let status: UInt
        let headers: HTTPHeaders
        let body: [UInt8]
    }

    /// The most that an answer may have.
    static let answerBytes: Int = 16 << 20
    private static let attempts: Int = 3
    /// A store that is busy, or stops answering, gets this much: a failure would waste a restore or an upload.
    private static let busyTime: TimeAmount = .seconds(30)
    /// A store that has never answered is more likely mistyped than away.
    private static let unknownTime: TimeAmount = .seconds(5)
    private static let patience: TimeAmount = .seconds(15)
    /// A request may take as much longer as its bytes need at this rate.
    private static let leastBytesPerSecond: Int = 32 << 10

    let settings: S3Settings
    private let client: HTTPClient
    /// What the store has corrected: the bucket's region, and the milliseconds by which its clock is ahead.
    private let learnt: Mutex<(region: String, skew: Int64)>
    private let hasAnswered: Atomic<Bool> = Atomic(false)

    init(_ settings: S3Settings) throws {
        self.settings = settings
        learnt = Mutex((settings.region, 0))
        var tls: TLSConfiguration = .makeClientConfiguration()
        if let path = settings.authoritiesFile {
            do { tls.trustRoots = .certificates(try NIOSSLCertificate.fromPEMFile(path)) } catch {
                throw OperationError("AWS_CA_BUNDLE: cannot read certificates from \(path): \(error)")
            }
        }
        // A redirection would take the credentials' token to another host.
        var options: HTTPClient.Configuration = HTTPClient.Configuration(
            tlsConfiguration: tls, redirectConfiguration: .disallow,
            timeout: HTTPClient.Configuration.Timeout(connect: .seconds(10)))
        options.connectionPool.retryConnectionEstablishment = false
        // AWS closes a connection after some 20 idle seconds. One of HTTP/2 would be kept although it is silent.
        (options.connectionPool.idleTimeout, options.httpVersion) = (.seconds(10), .http1Only)
        client = HTTPClient(eventLoopGroupProvider: .singleton, configuration: options)
    }

    deinit { try? client.syncShutdown() }

    /// - Parameters:
    ///   - key: empty for the bucket.
    ///   - expecting: about the bytes of the answer.
    func send(
        _ method: HTTPMethod, _ key: String = "", query: [String: String] = [:], headers: [String: String] = [:],
        body: [UInt8] = [], expecting: Int = 0
    ) throws -> Answer {
        let limit: TimeAmount = Self.patience + .seconds(Int64((body.count + expecting) / Self.leastBytesPerSecond))
        let start: NIODeadline = .now()
        for attempt in 1... {
            let isLast: Bool = attempt >= Self.attempts
            let request: HTTPClient.Request = try signed(method, key, query, headers, body)
            let response: HTTPClient.Response
            do {
                let collector = ResponseAccumulator(request: request, maxBodySize: Self.answerBytes)
                response = try client.execute(request: request, delegate: collector, deadline: .now() + limit).wait()
            } catch {
                let allowed: TimeAmount = hasAnswered.load(ordering: .relaxed) ? Self.busyTime : Self.unknownTime
                guard !isLast || .now() - start < allowed else {
                    throw OperationError("\(settings.url): no answer from \(request.host): \(error)")
                }
                pause(after: attempt)
                continue
            }
            hasAnswered.store(true, ordering: .relaxed)
            let answer: Answer = Answer(
                status: response.status.code, headers: response.headers,
                body: response.body.map { Array($0.readableBytesView) } ?? [])
            // The end of an upload in parts may fail behind its status.
            let isLate: Bool = method == .POST && XMLText(answer.body).closes("Error")
            if (200..<300).contains(answer.status), !isLate { return answer }
            let refusal: S3Refusal = refusal(answer, of: key)
            let isBusy: Bool = refusal.isPassing && .now() - start < Self.busyTime
            guard (learn(from: answer) || refusal.isPassing) && !isLast || isBusy else { throw refusal }
            pause(after: attempt)
        }
        preconditionFailure("the last attempt returns or throws")
    }

    private func pause(after attempt: Int) { usleep(UInt32.random(in: 50_000...(200_000 << min(attempt, 4)))) }

    private func signed(
        _ method: HTTPMethod, _ key: String, _ query: [String: String], _ given: [String: String], _ body: [UInt8]
    ) throws -> HTTPClient.Request {
        let (region, skew): (String, Int64) = learnt.withLock { $0 }
        let (scheme, host, base): (String, String, String) = settings.address(in: region)
        let path: String = key.isEmpty && !base.isEmpty ? base : base + "/" + S3Signature.escape(key, keeping: "/")
        var headers: [String: String] = given
        headers["host"] = host
        // A bucket with Object Lock demands it.
        if method == .PUT { headers["content-md5"] = Data(Insecure.MD5.hash(data: body)).base64EncodedString() }
        let text: String = S3Signature.text(of: query)
        let signature: S3Signature = S3Signature(try settings.credentials(), region: region, time: Self.now + skew)
        headers = signature.sign(method.rawValue, path, query: text, headers: headers, body: body)
        return try HTTPClient.Request(
            url: "\(scheme)://\(host)\(path)\(text.isEmpty ? "" : "?" + text)", method: method,
            headers: HTTPHeaders(headers.sorted(by: <).map { ($0, $1) }),
            body: body.isEmpty ? nil : .byteBuffer(ByteBuffer(bytes: body)))
    }

    private static var now: Int64 { Int64(Date().timeIntervalSince1970 * 1000) }

    private func refusal(_ answer: Answer, of key: String) -> S3Refusal {
        let error: XMLText = XMLText(answer.body)
        let code: String = error["Code"] ?? ""
        let words: String = "\(code) \(error["Message"] ?? "")".unicodeScalars.prefix(300)
            .map { $0.value < 32 || (127..<160).contains($0.value) ? " " : String($0) }.joined().trimmingWhitespace
        return S3Refusal(
            status: answer.status, code: code,
            place: key.isEmpty ? settings.url : "\(S3Settings.scheme)\(settings.bucket)/\(key)",
            reason: "the store answers \(answer.status) \(words)".trimmingWhitespace)
    }

    /// A signature is refused if its time or its region is wrong, and the answer has the right ones.
    /// - Returns: whether the next attempt will differ.
    private func learn(from answer: Answer) -> Bool {
        learnt.withLock { learnt in
            let before: (String, Int64) = learnt
            if let region = answer.headers.first(name: "x-amz-bucket-region") ?? XMLText(answer.body)["Region"],
                S3Settings.isName(region, with: "-_")
            {
                learnt.region = region
            }
            if let time = answer.headers.first(name: "date").flatMap(Self.milliseconds),
                abs(time - Self.now - learnt.skew) > 60_000
            {
                learnt.skew = time - Self.now
            }
            return learnt != before
        }
    }

    /// Of a date such as `Sun, 06 Nov 1994 08:49:37 GMT`.
    private static func milliseconds(of date: String) -> Int64? {
        let months: [Substring] = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(separator: " ")
        let words: [Substring] = date.split(separator: " ")
        guard words.count == 6, let month = months.firstIndex(of: words[2]) else { return nil }
        return RFC3339.milliseconds(of: "\(words[3])-\(month < 9 ? "0" : "")\(month + 1)-\(words[1])T\(words[4])Z")
    }
}
