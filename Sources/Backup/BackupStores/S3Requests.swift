internal import Base
internal import Crypto
internal import FoundationEssentials
internal import Glibc
internal import MartletBackupFormat
internal import MartletOperations
internal import NIOHTTP1
internal import Platform
internal import Synchronization

/// What a store has refused.
struct S3Refusal: StoreFailure, CustomStringConvertible {
    let status: UInt
    let code: String
    /// The URL of the object, or of the whole backup.
    let place: String
    let reason: String

    var description: String { "\(place): \(reason)" }
    var isTransient: Bool { [408, 429, 500, 502, 503, 504].contains(status) || Self.transientCodes.contains(code) }
    var isLasting: Bool { !isTransient && status < 500 }
    private static let transientCodes: Set<String> = [
        "RequestTimeout", "SlowDown", "InternalError", "OperationAborted", "ThrottlingException",
        "KMS.ThrottlingException",
    ]
}

/// Signs and sends requests to a bucket. Each has a time limit, and is repeated after a failure that may pass.
final class S3Requests: Sendable {
    private struct Request {
        let method: HTTPMethod
        let key: String
        let query: [String: String]
        let headers: [String: String]
        let body: [UInt8]
        let expecting: Int
    }

    /// What the store has corrected.
    private struct Corrections: Equatable {
        var region: String
        /// The milliseconds by which the store's clock is ahead.
        var skew: Int64 = 0
    }

    /// A failed attempt that is worth another.
    private struct RetryableFailure {
        /// What is thrown after the last attempt.
        let error: any Error
        /// Without the object's name, so that the log shows a lasting trouble once.
        let reason: String
        /// How long the request is repeated for it, beyond the least number of attempts.
        let allowed: Duration
    }

    private enum Outcome {
        case answered(HTTPAnswer)
        case failed(RetryableFailure)
    }

    /// The most that an answer may have.
    private static let answerBytes: Int = 16 << 20
    private static let leastAttempts: Int = 3
    /// A range that breaks off with fewer bytes counts as a failure, so that a trickle does not go on for ever.
    private static let leastResumedBytes: Int = 64 << 10

    let settings: S3Settings
    private let timeouts: S3Patience
    private let clock: any Platform.Clock
    private let warn: @Sendable (String) -> Void
    private let transport: HTTPTransport
    private let supply: CredentialSupply
    private let learnt: Mutex<Corrections>
    private let hasAnswered: Atomic<Bool> = Atomic(false)
    private let hasServed: Atomic<Bool> = Atomic(false)

    init(
        _ settings: S3Settings, timeouts: S3Patience, clock: any Platform.Clock,
        warn: @escaping @Sendable (String) -> Void
    ) throws {
        let transport: HTTPTransport = try HTTPTransport(environment: settings.trust, usesTLS: settings.usesTLS)
        self.settings = settings
        self.timeouts = timeouts
        self.clock = clock
        self.warn = warn
        self.transport = transport
        learnt = Mutex(Corrections(region: settings.region))
        let client: ProviderClient = ProviderClient(transport: transport, clock: clock, limit: timeouts.provider)
        supply = CredentialSupply(settings.credentialSource, client: client, warn: warn)
    }

    /// - Parameters:
    ///   - key: empty for the bucket.
    ///   - expecting: about the bytes of the answer.
    /// - Returns: a whole answer, or the start of a range whose connection has failed. The caller asks for the rest.
    func send(
        _ method: HTTPMethod, _ key: String = "", query: [String: String] = [:], headers: [String: String] = [:],
        body: [UInt8] = [], expecting: Int = 0
    ) throws -> HTTPAnswer {
        let request: Request = Request(
            method: method, key: key, query: query, headers: headers, body: body, expecting: expecting)
        let start: ContinuousClock.Instant = .now
        var reported: String?
        for number in 1... {
            switch try attempt(request, number: number) {
            case .answered(let answer): return answer
            case .failed(let failure):
                guard number < Self.leastAttempts || .now - start < failure.allowed else { throw failure.error }
                if .now - start >= timeouts.unreported, reported != failure.reason {
                    warn("\(settings.url): \(failure.reason); trying again")
                    reported = failure.reason
                }
                usleep(UInt32.random(in: 50_000...(200_000 << min(number, 4))))
            }
        }
        preconditionFailure("the last attempt returns or throws")
    }

    /// Sends a part of an upload. It outlasts an outage, and a refusal that does not repeat itself, so that the upload
    /// resumes at this part.
    func sendPart(_ part: [UInt8], number: Int, of upload: String, to key: String) throws -> HTTPAnswer {
        let start: ContinuousClock.Instant = .now
        var refusals: Int = 0
        while true {
            do { return try send(.PUT, key, query: ["partNumber": "\(number)", "uploadId": upload], body: part) } catch
            {
                let refusal: S3Refusal? = error as? S3Refusal
                if refusal?.isTransient == false { refusals += 1 }
                guard refusal?.code != "NoSuchUpload", refusals < Self.leastAttempts, .now - start < timeouts.part
                else { throw error }
                warn("\(error); the upload goes on with part \(number)")
                usleep(UInt32(min(timeouts.busy / 30, .seconds(1)) / .microseconds(1)))
            }
        }
    }

    /// Each attempt takes the credentials anew, so an upload in parts outlasts them.
    private func attempt(_ request: Request, number: Int) throws -> Outcome {
        let credentials: S3Settings.Credentials
        do { credentials = try supply.current() } catch {
            return .failed(retryableFailure("\(error)", isKnown: hasServed.load(ordering: .relaxed)))
        }
        let used: Corrections = learnt.withLock { $0 }
        let (url, headers): (String, [String: String]) = signed(request, with: credentials, used)
        let (silence, limit): (Duration, Duration) = limits(of: request, attempt: number)
        let answer: HTTPAnswer
        do throws(HTTPFailure) {
            answer = try transport.send(
                request.method, url, headers: headers, body: request.body, silence: silence, limit: limit,
                answerBytes: Self.answerBytes)
        } catch {
            let host: String = settings.address(in: used.region).host
            guard error.partial.status == 206, error.partial.body.count >= Self.leastResumedBytes else {
                let isKnown: Bool = hasAnswered.load(ordering: .relaxed)
                return .failed(retryableFailure("no answer from \(host): \(error)", isKnown: isKnown))
            }
            warn("\(settings.url): an answer from \(host) breaks off: \(error); asking for the rest")
            return .answered(error.partial)
        }
        hasAnswered.store(true, ordering: .relaxed)
        // The end of an upload in parts may fail behind its status.
        if answer.isSuccess, request.method != .POST || !XMLText(answer.body).closes("Error") {
            hasServed.store(true, ordering: .relaxed)
            supply.accepted(credentials)
            return .answered(answer)
        }
        let refusal: S3Refusal = refusal(answer, of: request.key, credentials)
        let isCorrected: Bool = learn(from: answer) != used
        if let failure = supply.refused(credentials, with: refusal) {
            let rejection: S3Refusal = S3Refusal(status: answer.status, code: "", place: settings.url, reason: failure)
            let allowed: Duration = hasServed.load(ordering: .relaxed) ? timeouts.busy : timeouts.unknown
            return .failed(RetryableFailure(error: rejection, reason: failure, allowed: allowed))
        }
        guard refusal.isTransient || isCorrected else { throw refusal }
        let allowed: Duration = refusal.isTransient ? timeouts.busy : .zero
        return .failed(RetryableFailure(error: refusal, reason: refusal.reason, allowed: allowed))
    }

    /// - Parameter isKnown: whether the step that has failed has worked before.
    private func retryableFailure(_ reason: String, isKnown: Bool) -> RetryableFailure {
        RetryableFailure(
            error: OperationError("\(settings.url): \(reason)"), reason: reason,
            allowed: isKnown ? timeouts.busy : timeouts.unknown)
    }

    private func limits(of request: Request, attempt: Int) -> (silence: Duration, whole: Duration) {
        let whole: Duration =
            timeouts.silence + .seconds((request.body.count + request.expecting) / S3Patience.leastBytesPerSecond)
        // A store is silent while it joins parts. So is a proxy that has taken a whole body and passes it on slowly.
        let mayBeWorking: Bool = request.method == .POST || request.method == .PUT && attempt >= Self.leastAttempts
        return (mayBeWorking ? whole : min(whole, timeouts.silence * min(attempt, Self.leastAttempts)), whole)
    }

    private func signed(_ request: Request, with credentials: S3Settings.Credentials, _ corrections: Corrections)
        -> (url: String, headers: [String: String])
    {
        let (scheme, host, base): (String, String, String) = settings.address(in: corrections.region)
        let path: String =
            request.key.isEmpty && !base.isEmpty ? base : base + "/" + S3Signature.escape(request.key, keeping: "/")
        var headers: [String: String] = request.headers
        headers["host"] = host
        // A bucket with Object Lock demands it.
        if request.method == .PUT {
            headers["content-md5"] = Data(Insecure.MD5.hash(data: request.body)).base64EncodedString()
        }
        let query: String = S3Signature.text(of: request.query)
        let signature: S3Signature = S3Signature(
            credentials, region: corrections.region, time: clock.unixMilliseconds() + corrections.skew)
        return (
            "\(scheme)://\(host)\(path)\(query.isEmpty ? "" : "?" + query)",
            signature.sign(request.method.rawValue, path, query: query, headers: headers, body: request.body)
        )
    }

    private func refusal(_ answer: HTTPAnswer, of key: String, _ credentials: S3Settings.Credentials) -> S3Refusal {
        let error: XMLText = XMLText(answer.body)
        let code: String = error["Code"] ?? ""
        let summary: String = answer.summary(
            "\(code) \(error["Message"] ?? "")", hiding: [credentials.token, credentials.secret])
        return S3Refusal(
            status: answer.status, code: code,
            place: key.isEmpty ? settings.url : "\(S3Settings.scheme)\(settings.bucket)/\(key)",
            reason: "the store answers \(summary)")
    }

    /// A signature is refused if its time or its region is wrong, and the answer has the right ones.
    /// - Returns: what the next attempt will use, which another thread may have learnt.
    private func learn(from answer: HTTPAnswer) -> Corrections {
        learnt.withLock { learnt in
            if let region = answer.headers.first(name: "x-amz-bucket-region") ?? XMLText(answer.body)["Region"],
                S3Settings.isName(region, with: "-_")
            {
                learnt.region = region
            }
            let now: Int64 = clock.unixMilliseconds()
            if let time = answer.date, abs(time - now - learnt.skew) > 60_000 { learnt.skew = time - now }
            return learnt
        }
    }
}
