internal import MartletAuth
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMemberCore
internal import MartletUsage
internal import NIOCore

/// The state with which a ``CallService`` observes its callers: the counters for `martletctl top`, and the audit log.
final class CallObservation {
    /// The maximum number of simple tokens whose users are cached. The cache is cleared when it is full.
    fileprivate static let tokenLimit: Int = 4096
    /// The maximum length in bytes of a simple token. No member issues a longer one.
    fileprivate static let longestToken: Int = 64

    let activity: ActivityCounters = ActivityCounters(start: .now(), seed: .random(in: 0 ... .max))
    let audit: AuditRecorder?
    let scans: ScanTurns = ScanTurns()
    fileprivate var holders: [String: TokenHolder] = [:]
    /// The token that was looked up last. It is cached because most calls carry the same token as the previous call.
    fileprivate var last: (token: String, holder: TokenHolder)?

    init(audit: AuditRecorder.Output?) { self.audit = audit.map(AuditRecorder.init) }
}

extension CallService {
    /// Returns the user and address of an arriving call. If the call has a simple auth token whose user is not cached,
    /// a lookup of the user's name is added to `requests`. The member answers that lookup before the call itself.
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
        // After a failed lookup of the user's name, wait until the retry time before asking again. With the audit log
        // on, ask at once, because the log needs the name for this call.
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

    /// Counts and audits the member's response to a call, or one part of that response. The client may be gone by now.
    /// - Parameter isPart: whether this is one part of a long response. Parts are not audited: while the audit log is
    ///   on, only reads are split, and successful reads are not logged.
    func observe(_ call: Call, _ response: ResponseBatch.Response, _ bytes: [UInt8], _ now: NIODeadline, isPart: Bool) {
        count(call.method, of: call.origin, call.message, response.range.count, isLast: response.next == nil, now)
        if isPart { return }
        observation?.audit?.record(
            call.method, of: call.origin, request: call.message, response: response.range, in: bytes,
            error: response.error, at: now)
    }

    /// Counts and audits a call that ended without a direct response from the member. Examples are an invalid call, and
    /// `Lock`, which the server builds from several requests.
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

    /// Adds a call to the counters for `martletctl top`, if the call is picked as a sample.
    /// - Parameter isLast: false for a part that is not the last of its response. Such a part adds only its bytes.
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

    /// Adds the events of a watch to the counters for `martletctl top`, if they are picked as a sample. They count as
    /// bytes of responses, and not as calls.
    /// - Parameter key: the first key of the watched range.
    func count(eventBytes: Int, key: [UInt8], of origin: CallOrigin, _ now: NIODeadline) {
        guard let activity = observation?.activity else { return }
        let factor: Int = activity.sample(bytes: eventBytes, at: now)
        if factor == 0 { return }
        activity.count(Activity.Load(responseBytes: eventBytes), times: factor, of: origin, key: key.span, at: now)
    }

    /// Counts and audits a watch that the member has refused.
    func observe(watchRefusal reason: String, of origin: CallOrigin) {
        let error: EtcdError = EtcdError.refusals.first { $0.textInGo == reason } ?? .permissionDenied
        observe(.watch, of: origin, request: [], .failure(error))
    }

    /// Returns the position of a request's key, and whether the request is a write. For a transaction, the key is that
    /// of its first operation.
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
    /// A write request re-encoded as it goes into the raft log, or nil for other requests. The audit log's simple
    /// parser reads these bytes instead of the client's, because an unusual encoding could hide keys from it.
    var canonicalChange: [UInt8]? {
        switch self {
        case .put(let bytes), .deleteRange(let bytes), .txn(let bytes, .write): bytes
        default: nil
        }
    }
}
