internal import MartletAuth
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMemberCore
internal import MartletUsage
internal import NIOCore

/// What a service keeps about its callers: the counters of `martletctl top`, and the audit log.
final class CallObservation {
    /// Simple tokens whose users are remembered; then all are forgotten.
    fileprivate static let tokenLimit: Int = 4096
    /// Bytes. No member issues a longer simple token.
    fileprivate static let longestToken: Int = 64

    let activity: ActivityCounters = ActivityCounters(start: .now(), seed: .random(in: 0 ... .max))
    let audit: AuditRecorder?
    let scans: ScanTurns = ScanTurns()
    fileprivate var holders: [String: TokenHolder] = [:]
    /// Most calls have the token of the one before.
    fileprivate var last: (token: String, holder: TokenHolder)?

    init(audit: AuditRecorder.Output?) { self.audit = audit.map(AuditRecorder.init) }
}

extension CallService {
    /// The origin of a call that arrives. For an unknown simple token it adds a question to `requests`, which the
    /// member answers before the call.
    func origin(_ credentials: CallCredentials, _ address: @autoclosure () -> SocketAddress?) -> CallOrigin {
        guard let observation else { return CallOrigin() }
        let user: CallOrigin.User =
            switch credentials.credentials {
            case .none, .invalidToken, .certificate(""): .none
            case .claims(let identity), .boundClaims(let identity, _), .authenticated(let identity):
                .bytes(identity.user)
            case .root: .bytes(AuthStore.rootUser)
            case .certificate(let name): .name(name)
            case .simpleToken(let token) where token.utf8.count > CallObservation.longestToken: .none
            case .simpleToken(let token): .holder(holder(of: token, observation))
            }
        return CallOrigin(address: ClientAddress(address()), user: user)
    }

    private func holder(of token: String, _ observation: CallObservation) -> TokenHolder {
        let holder: TokenHolder
        if let last = observation.last, last.token == token {
            holder = last.holder
        } else if let known = observation.holders[token] {
            holder = known
        } else {
            if observation.holders.count >= CallObservation.tokenLimit { observation.holders.removeAll() }
            holder = TokenHolder()
            observation.holders[token] = holder
        }
        observation.last = (token, holder)
        // The counters can do without a name for a while; a line of the audit log cannot.
        guard let retry = holder.retry, observation.audit != nil || retry <= .now() else { return holder }
        let waiter: Waiter = .inner { response, bytes in
            holder.name = Array(bytes[response.range])
            if holder.name.isEmpty { holder.retry = .now() + .seconds(1) }
        }
        let callID: UInt64 = pendingCalls.insert(waiter)
        holder.retry = nil
        requests.append(ClientRequest(callID: callID, body: .auth(.userName), credentials: .simpleToken(token)))
        return holder
    }

    /// The member has answered a call, or a part of it. Its client may be gone.
    /// - Parameter isPart: with an audit log only reads have parts, and those get no line.
    func observe(_ call: Call, _ response: ResponseBatch.Response, _ bytes: [UInt8], _ now: NIODeadline, isPart: Bool) {
        count(call.method, of: call.origin, call.message, response.range.count, isLast: response.next == nil, now)
        if isPart { return }
        observation?.audit?.record(
            call.method, of: call.origin, request: call.message, response: response.range, in: bytes,
            error: response.error, at: now)
    }

    /// A call has ended that was not one request to the member.
    func observe(_ method: Method, of origin: CallOrigin, request: [UInt8], _ result: Result<[UInt8]?, any Error>) {
        let bytes: [UInt8] = (try? result.get()) ?? []
        let now = NIODeadline.now()
        let error: EtcdError? =
            switch result {
            case .success: nil
            case .failure(let error as EtcdError): error
            case .failure(is CancellationError): .canceled
            case .failure(let error): EtcdError(.unknown, "\(error)")
            }
        count(method, of: origin, request, bytes.count, isLast: true, now)
        observation?.audit?.record(
            method, of: origin, request: request, response: bytes.indices, in: bytes, error: error, at: now)
    }

    /// - Parameter isLast: false for a part of a response, which adds only its bytes.
    private func count(
        _ method: Method, of origin: CallOrigin, _ request: [UInt8], _ responseBytes: Int, isLast: Bool,
        _ now: NIODeadline
    ) {
        guard let activity = observation?.activity else { return }
        let requestBytes: Int = isLast ? request.count : 0
        let factor: Int = activity.sample(bytes: requestBytes + responseBytes, at: now)
        if factor == 0 { return }
        let (key, isWrite): (Range<Int>, Bool) = Self.subject(method, request)
        let load: Activity.Load = Activity.Load(
            reads: isLast && !isWrite ? 1 : 0, writes: isLast && isWrite ? 1 : 0, requestBytes: requestBytes,
            responseBytes: responseBytes)
        activity.count(load, times: factor, of: origin, key: request.span.extracting(key), at: now)
    }

    /// The member has refused a watch.
    func observe(watchRefusal reason: String, of origin: CallOrigin) {
        let error: EtcdError = EtcdError.refusals.first { $0.textInGo == reason } ?? .permissionDenied
        observe(.watch, of: origin, request: [], .failure(error))
    }

    /// The key of a request, and whether it asks for a change. A transaction has the key of its first operation.
    private static func subject(_ method: Method, _ message: [UInt8]) -> (key: Range<Int>, isWrite: Bool) {
        let request: WireFields = WireFields(message)
        switch method {
        case .range, .rangeStream: return (request[1].range, false)
        case .put, .deleteRange, .lock, .unlock, .campaign: return (request[1].range, true)
        case .txn:
            var key = 0..<0
            var isWrite = false
            for branch in 2...3 {
                var steps: WireCursor = WireCursor(request.range)
                while !isWrite, let (kind, step) = request.next(branch, &steps)?.operation {
                    if key.isEmpty, kind != .txn { key = step[1].range }
                    isWrite = kind != .range
                }
            }
            return (key, isWrite)
        case .alarm: return (0..<0, request.number(1) != 0)
        case .hash, .hashKV, .snapshot, .userGet, .userList, .roleGet, .roleList: return (0..<0, false)
        default: return (0..<0, method.isAudited)
        }
    }
}

extension ClientRequest.Body {
    /// A change of keys as it goes into the log. An unusual encoding could hide its keys from a simple reader.
    var canonicalChange: [UInt8]? {
        switch self {
        case .put(let bytes), .deleteRange(let bytes), .txn(let bytes, .write): bytes
        default: nil
        }
    }
}
