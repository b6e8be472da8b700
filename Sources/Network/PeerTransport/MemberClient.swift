internal import Base
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMemberCore
internal import NIOCore
internal import Platform
internal import Synchronization

/// Submits the requests of peers to the member, as a client would. Used on its event loop only.
final class MemberClient {
    private unowned let core: TransportCore
    private var sink: LoopResponseSink?
    private var waiting: [UInt64: (Result<[UInt8], EtcdError>) -> Void] = [:]
    private var waitingForCopies: [UInt64: (Result<BackendSnapshot, EtcdError>) -> Void] = [:]
    private var lastCallID: UInt64 = 0

    init(_ core: TransportCore) { self.core = core }

    /// - Parameter finish: called once, on the event loop, with the error if there is one.
    func send(_ body: ClientRequest.Body, finish: @escaping (EtcdError?) -> Void) {
        submit(body) { result in
            switch result {
            case .success: finish(nil)
            case .failure(let error): finish(error)
            }
        }
    }

    /// - Parameter finish: called once, on the event loop, with the encoded response to a lease request.
    func send(_ request: LeaseRequest, finish: @escaping (Result<[UInt8], EtcdError>) -> Void) {
        submit(.lease(request), deadline: core.now() + Self.leaseTimeout, finish)
    }

    /// Submits lease requests together.
    /// - Parameter finish: called once for each request, on the event loop, with the request's position in `requests`.
    func send(_ requests: [LeaseRequest], finish: @escaping (Int, Result<[UInt8], EtcdError>) -> Void) {
        let deadline = core.now() + Self.leaseTimeout
        submit(requests.enumerated().map { index, lease in request(.lease(lease), deadline) { finish(index, $0) } })
    }

    /// How long a forwarded lease request may wait for this member to catch up. The member first has to apply the
    /// entries that were committed before the request arrived.
    private static let leaseTimeout: Duration = .seconds(1)

    /// Asks the member for the hash of its keys at `revision`, and cancels the computation if the requesting peer stops
    /// waiting.
    /// - Parameter isAwaited: returns whether the peer still waits. etcd waits only for seconds, and hashing a large
    ///   store takes minutes.
    func hash(
        atRevision revision: Int64, isAwaited: @escaping () -> Bool,
        finish: @escaping (Result<HashResponse, EtcdError>) -> Void
    ) {
        var request: [UInt8] = []
        Wire.appendVarintField(1, UInt64(bitPattern: revision), to: &request)
        cancel(lastCallID + 1, unless: isAwaited)
        submit(.hashKV(request)) { result in
            finish(result.flatMap { bytes in HashResponse(bytes).map { .success($0) } ?? .failure(.stopped) })
        }
    }

    private func cancel(_ callID: UInt64, unless isAwaited: @escaping () -> Bool) {
        core.eventLoop.assumeIsolated().scheduleTask(in: core.requestTimeout) { [weak self, weak core] in
            guard let self, core != nil, waiting[callID] != nil else { return }
            if isAwaited() { return cancel(callID, unless: isAwaited) }
            submit([ClientRequest(callID: callID, body: .cancel, deadline: nil, isFromPeer: true)])
        }
    }

    /// Asks the member for a copy of its database. `finish` is called once, on the event loop.
    func snapshot(finish: @escaping (Result<BackendSnapshot, EtcdError>) -> Void) {
        let callID = lastCallID + 1
        waitingForCopies[callID] = finish
        submit(.snapshot) { [weak self] result in
            // Only errors arrive here. On success, `receive(_:)` passes the database copy to the callback in
            // `waitingForCopies`.
            if case .failure(let error) = result {
                self?.waitingForCopies.removeValue(forKey: callID)?(.failure(error))
            }
        }
    }

    /// - Parameter finish: called once, on the event loop; with nil when the member does not respond.
    func statistics(_ finish: @escaping (MemberStatistics?) -> Void) {
        let eventLoop = core.eventLoop
        let once = OnceOnLoop(finish)
        let bound = NIOLoopBound(once, eventLoop: eventLoop)
        let timeout = eventLoop.scheduleTask(in: core.requestTimeout) { bound.value.call(nil) }
        let isSubmitted =
            core.host?.withStatistics { statistics in
                eventLoop.execute {
                    timeout.cancel()
                    bound.value.call(statistics)
                }
            } ?? false
        if !isSubmitted {
            timeout.cancel()
            once.call(nil)
        }
    }

    private func submit(
        _ body: ClientRequest.Body, deadline: Instant? = nil, _ finish: @escaping (Result<[UInt8], EtcdError>) -> Void
    ) {
        submit([request(body, deadline, finish)])
    }

    private func request(
        _ body: ClientRequest.Body, _ deadline: Instant?, _ finish: @escaping (Result<[UInt8], EtcdError>) -> Void
    ) -> ClientRequest {
        lastCallID += 1
        waiting[lastCallID] = finish
        return ClientRequest(callID: lastCallID, body: body, deadline: deadline, isFromPeer: true)
    }

    private func submit(_ requests: [ClientRequest]) {
        guard core.host?.submit(requests, sink: sink ?? makeSink()) != true else { return }
        for request in requests { waiting.removeValue(forKey: request.callID)?(.failure(.tooManyRequests)) }
    }

    private func makeSink() -> LoopResponseSink {
        let bound = NIOLoopBound(self, eventLoop: core.eventLoop)
        let made = LoopResponseSink(core.eventLoop) { bound.value.receive($0) }
        sink = made
        return made
    }

    private func receive(_ batch: ResponseBatch) {
        for response in batch.responses {
            if let copy = response.snapshot {
                waiting[response.callID] = nil
                guard let finish = waitingForCopies.removeValue(forKey: response.callID) else {
                    copy.copy.close()
                    continue
                }
                finish(.success(copy))
                continue
            }
            guard let finish = waiting.removeValue(forKey: response.callID) else { continue }
            if let error = response.error {
                finish(.failure(error))
            } else {
                finish(.success(Array(batch.bytes[response.range])))
            }
        }
    }
}

/// Delivers the member's responses to the event loop.
private final class LoopResponseSink: ResponseSink {
    private let eventLoop: any EventLoop
    private let receive: @Sendable (ResponseBatch) -> Void

    init(_ eventLoop: any EventLoop, _ receive: @escaping @Sendable (ResponseBatch) -> Void) {
        self.eventLoop = eventLoop
        self.receive = receive
    }

    func deliver(_ batch: consuming ResponseBatch) {
        let batch = batch
        eventLoop.execute { [receive] in receive(batch) }
    }
}

/// Wraps a callback so that only the first call runs it.
private final class OnceOnLoop<Value> {
    private var body: ((Value) -> Void)?
    init(_ body: @escaping (Value) -> Void) { self.body = body }
    func call(_ value: Value) { body.take()?(value) }
}

/// The response of `/members/hashkv`.
struct HashResponse {
    /// The member's newest revision.
    var newestRevision: Int64 = 0
    var hash: UInt64 = 0
    var compactRevision: Int64 = 0
    /// The last revision that the hash covers.
    var hashRevision: Int64 = 0

    /// Decodes a `HashKVResponse`. Returns nil if the bytes are malformed.
    init?(_ bytes: [UInt8]) {
        do throws(WireError) {
            let response = try WireMessage(bytes)
            newestRevision = try response.message(1)?.signed(3) ?? 0
            hash = try response.unsigned(2)
            compactRevision = try response.signed(3)
            hashRevision = try response.signed(4)
        } catch { return nil }
    }

    /// Returns the hash response as JSON, with the member's ID in its `header` field. etcd up to 3.5 reads that ID when
    /// it raises an alarm, although its own responses omit the ID.
    func json(of member: MemberID) -> JSON {
        func number(_ name: String, _ value: some BinaryInteger) -> JSON.Member {
            JSON.Member(name, .number(String(value)))
        }
        return .object([
            .init("header", .object([number("member_id", member.rawValue), number("revision", newestRevision)])),
            number("hash", hash),
            number("compact_revision", compactRevision), number("hash_revision", hashRevision),
        ])
    }
}
