internal import MartletAuth
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletUsage
internal import NIOCore
internal import Platform

/// Adds up the sizes of the keys under a prefix, for `martletctl du`. The scan works like a `RangeStream` call: it
/// reads one revision, has the caller's permissions, and holds one batch of keys in memory at a time. Used on its
/// service's event loop only.
final class UsageScan {
    private let service: CallService<ServerConnection>
    private let credentials: CallCredentials
    private let isWanted: () -> Bool
    private let end: (Result<KeyUsage, EtcdError>) -> Void
    private var counter: UsageCounter

    /// Starts a scan. `end` is called exactly once, even if the result is no longer wanted.
    static func start(
        _ query: KeyUsage.Query, for credentials: CallCredentials, on service: CallService<ServerConnection>,
        while isWanted: @escaping () -> Bool, end: @escaping (Result<KeyUsage, EtcdError>) -> Void
    ) {
        var request: [UInt8] = []
        Wire.appendBytesField(1, query.prefix.isEmpty ? [0] : query.prefix, to: &request)
        Wire.appendBytesField(2, KeyListing.end(of: query.prefix) ?? [0], to: &request)
        UsageScan(query, credentials, service, isWanted, end).read(.rangeStream(request))
    }

    private init(
        _ query: KeyUsage.Query, _ credentials: CallCredentials, _ service: CallService<ServerConnection>,
        _ isWanted: @escaping () -> Bool, _ end: @escaping (Result<KeyUsage, EtcdError>) -> Void
    ) {
        self.service = service
        self.credentials = credentials
        self.isWanted = isWanted
        self.end = end
        counter = UsageCounter(query)
    }

    private func read(_ body: ClientRequest.Body) {
        guard isWanted() else { return end(.failure(.canceled)) }
        service.ask(body, for: credentials) { response, bytes in
            if let error = response.error { return self.end(.failure(error)) }
            let part: WireFields = WireFields(bytes, response.range)[1]
            self.add(bytes.span, part.range)
            guard let next = response.next else {
                return self.end(.success(self.counter.finish(at: Int64(clamping: part[1].number(3)))))
            }
            self.service.observation?.scans.take(on: self.service.eventLoop) { self.read(.rangePart(next)) }
        }
    }

    /// Counts the keys of the encoded `RangeResponse` at the position `response` in `bytes`.
    private func add(_ bytes: Span<UInt8>, _ response: Range<Int>) {
        var rows: WireCursor = WireCursor(response)
        while let (field, value) = try? rows.next(in: bytes) {
            guard field == 2, case .bytes(let row) = value else { continue }
            var fields = WireCursor(row)
            var key = 0..<0
            var valueBytes = 0
            while let (field, value) = try? fields.next(in: bytes) {
                guard case .bytes(let contents) = value else { continue }
                if field == 1 { key = contents } else if field == 5 { valueBytes = contents.count }
            }
            counter.add(bytes.extracting(key), valueBytes: valueBytes)
        }
    }
}

extension CallService {
    /// Submits one request to the member on behalf of a client. Do not call this while handling a response from the
    /// member.
    func ask(
        _ body: ClientRequest.Body, for credentials: CallCredentials, within timeout: TimeAmount? = nil,
        _ receive: @escaping InnerReceiver
    ) {
        requests.removeAll(keepingCapacity: true)
        // Without a deadline, a member that has not caught up would hold the request indefinitely.
        let end: NIODeadline = .now() + (timeout ?? limits.probeTimeout)
        let deadline: Instant = Instant(nanoseconds: end.uptimeNanoseconds)
        let callID: UInt64 = pendingCalls.insert(.inner(receive))
        requests.append(ClientRequest(callID: callID, body: body, deadline: deadline, credentials: credentials.current))
        submit()
    }
}
