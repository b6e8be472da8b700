internal import Base
internal import Crypto
internal import FoundationEssentials
internal import Glibc
internal import MartletBackupFormat
internal import MartletOperations
internal import NIOHTTP1
internal import Platform
internal import Synchronization

/// An error response from the S3 store.
struct S3Refusal: StoreFailure, CustomStringConvertible {
    let status: UInt
    let code: String
    /// The URL of the object, or of the whole backup.
    let place: String
    let reason: String

    var description: String { "\(place): \(reason)" }
    var isTransient: Bool { [408, 429, 500, 502, 503, 504].contains(status) || Self.transientCodes.contains(code) }
    /// Whether the settings must be wrong. A multipart upload that the store has forgotten can be made again.
    var isPermanent: Bool { !isTransient && status < 500 && code != "NoSuchUpload" }
    private static let transientCodes: Set<String> = [
        "RequestTimeout", "SlowDown", "InternalError", "OperationAborted", "ThrottlingException",
        "KMS.ThrottlingException",
    ]
}

/// Signs and sends requests to an S3 bucket. Each request has a timeout, and is retried after a transient failure.
final class S3Requests: Sendable {
    private struct Request {
        let method: HTTPMethod
        let key: String
        let query: [String: String]
        let headers: [String: String]
        let body: [UInt8]
        let expecting: Int
    }

    /// The region and the clock skew with which requests are signed. Both are corrected from the store's error
    /// responses.
    private struct Corrections: Equatable {
        var region: String
        /// The milliseconds by which the store's clock is ahead.
        var skew: Int64 = 0
    }

    /// A failed attempt at a request that is worth retrying.
    private struct RetryableFailure {
        /// The error to throw if this was the last attempt.
        let error: any Error
        /// The message for the log. It leaves out the object's name, so that a persistent problem is logged only once.
        let reason: String
        /// How long the request is retried after this kind of failure, beyond the minimum number of attempts.
        let allowed: Duration
    }

    private enum Outcome {
        case answered(HTTPAnswer)
        case failed(RetryableFailure)
    }

    /// The maximum size of a response's body, in bytes.
    private static let answerBytes: Int = 16 << 20
    private static let leastAttempts: Int = 3
    /// A ranged download that breaks off with fewer bytes than this counts as a failed attempt, so that a trickle of
    /// data is not resumed forever.
    private static let leastResumedBytes: Int = 64 << 10

    let settings: S3Settings
    private let timeouts: S3Timeouts
    private let clock: any Platform.Clock
    private let warn: @Sendable (String) -> Void
    private let transport: HTTPTransport
    private let supply: CredentialSupply
    private let learnt: Mutex<Corrections>
    private let hasAnswered: Atomic<Bool> = Atomic(false)
    private let hasServed: Atomic<Bool> = Atomic(false)

    init(
        _ settings: S3Settings, timeouts: S3Timeouts, clock: any Platform.Clock,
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

    /// Sends a request, and retries it after transient failures.
    /// - Parameters:
    ///   - key: the object's key, or empty for a request to the bucket.
    ///   - expecting: the approximate size of the response in bytes, which extends the timeout.
    /// - Returns: a complete response, or the start of a range whose connection has failed. The caller then asks for
    ///   the rest.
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

    /// Sends one part of a multipart upload. The part is retried through an outage, and after an isolated rejection, so
    /// that the upload need not start over.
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

    /// Makes one attempt at a request. Each attempt uses the current credentials, so a multipart upload can continue
    /// after its first credentials expire.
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
        // The request that completes a multipart upload can report an error in its body after a status of success.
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

    /// Describes a failure to get credentials or a response.
    /// - Parameter isKnown: whether the failed step has worked before, in which case it is retried for longer.
    private func retryableFailure(_ reason: String, isKnown: Bool) -> RetryableFailure {
        RetryableFailure(
            error: OperationError("\(settings.url): \(reason)"), reason: reason,
            allowed: isKnown ? timeouts.busy : timeouts.unknown)
    }

    private func limits(of request: Request, attempt: Int) -> (silence: Duration, whole: Duration) {
        let whole: Duration =
            timeouts.silence + .seconds((request.body.count + request.expecting) / S3Timeouts.leastBytesPerSecond)
        // The idle timeout does not apply while the other side may be working silently. A store does that while it
        // joins the parts of an upload. So does a proxy that has received a whole body and forwards it slowly.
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
        // A bucket with Object Lock requires the header `Content-MD5` on uploads.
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

    /// Takes the region and the time from an error response. The store rejects a signature with a wrong time or region,
    /// and its response has the right ones.
    /// - Returns: the values for the next attempt, which another thread may also have updated.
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
