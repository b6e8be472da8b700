import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport

/// An answer to a call of a session.
enum SessionAnswer: Sendable {
    /// Also an error of any other service.
    case kv(KVAnswer)
    case service(any HeaderedResponse)

    var text: String {
        switch self {
        case .kv(let answer): answer.text
        case .service(let response): response.textFormatString()
        }
    }

    var revision: Int64? {
        switch self {
        case .kv(let answer): answer.revision
        case .service(let response): response.header.revision
        }
    }

    /// Of a transaction's two faults etcd 3.7 names the earlier one; 3.5 and Martlet name that of a put.
    mutating func alignFirstFault(with other: SessionAnswer) {
        guard case .kv(.failure(_, let own)) = self, case .kv(.failure(.outOfRange, let theirs)) = other,
            own.hasSuffix("lease not found") || own.hasSuffix("key not found"), theirs.contains("required revision")
        else { return }
        self = other
    }

    /// Replaces the remaining seconds of a lease by those of another server's answer if they are within `tolerance`.
    mutating func alignTimeToLive(with other: SessionAnswer, tolerance: Duration) {
        guard case .service(var own as Etcdserverpb_LeaseTimeToLiveResponse) = self,
            case .service(let reference as Etcdserverpb_LeaseTimeToLiveResponse) = other,
            own.ttl >= 0, reference.ttl >= 0, Duration.seconds(abs(own.ttl - reference.ttl)) <= tolerance
        else { return }
        own.ttl = reference.ttl
        self = .service(own)
    }
}

/// The result of a step at one server.
struct SessionObservation: Sendable {
    /// Responses to the calls that ended in this step.
    var answers: [SessionAnswer] = []
    /// By the numbers of the streams.
    var streams: [Int: StreamRecord] = [:]
    /// The newest revision of the store that a response has shown.
    var revision: Int64 = 1
    /// Set if the step could not be finished.
    var failure: String?
}

/// Runs the steps of a session at one server and records the responses and events.
///
/// After each step that can change keys it waits until all streams have delivered the events, so that the record of a
/// step does not depend on timing.
actor SessionClient {
    /// The stream number of the record of `progressWithoutWatches`.
    static let temporaryStream = -1

    private let client: UnaryClient
    /// For streams with odd numbers: the server may handle another connection on another thread.
    private let secondClient: UnaryClient
    private(set) var leases = LeaseIDMap()
    private var streams: [Int: WatchRecorder] = [:]
    /// Watches the whole key space.
    private var history: WatchRecorder?
    private var waiting: Task<SessionAnswer, any Error>?
    private var hasWaitingEnded = false
    private var revision: Int64 = 1

    init(_ server: TestServer) async throws {
        client = try await UnaryClient.connect(to: server)
        secondClient = try await UnaryClient.connect(to: server)
    }

    /// Starts to record all events of the store, with previous values, for `takeHistory()`.
    func recordHistory() async throws {
        let history = WatchRecorder(client)
        let create = Etcdserverpb_WatchCreateRequest.with {
            $0.key = Data([0])
            $0.rangeEnd = Data([0])
            $0.prevKv = true
        }
        try await history.send(.with { $0.createRequest = create })
        self.history = history
    }

    /// The events since the last call.
    func takeHistory() -> [Mvccpb_Event] { history?.take().events[0] ?? [] }

    /// - Parameter current: the store's revision before the step.
    func perform(_ step: SessionStep, at current: Int64) async -> SessionObservation {
        var observation = SessionObservation()
        do {
            observation.answers = try await carryOut(step, at: current, &observation.streams)
        } catch {
            observation.failure = "\(error)"
        }
        observation.streams.merge(takeRecords()) { $1 }
        if case .watch(let request, let number) = step, request.createRequest.startRevision < 0 {
            // etcd 3.5 reports a compaction only if its timer syncs the watch before `cancelNewest` ends it.
            observation.streams[number]?.controls.removeAll { !$0.created && $0.compactRevision != 0 }
        }
        observation.revision = revision
        return observation
    }

    /// Responses and events of all streams since the last call.
    func takeRecords() -> [Int: StreamRecord] { streams.mapValues { $0.take() } }

    func close() async {
        await client.close()
        await secondClient.close()
    }

    // MARK: - Steps

    private func carryOut(
        _ step: SessionStep, at current: Int64, _ records: inout [Int: StreamRecord]
    ) async throws -> [SessionAnswer] {
        var answers: [SessionAnswer] = []
        switch step {
        case .call(let call):
            answers = [try await ask(call)]
            guard call.changesKeys else { return answers }
        case .begin(let call, let key): try await begin(call, key)
        case .release(let call):
            answers = [try await ask(call)]
            if let waiting { answers.append(try await waiting.value) }
            waiting = nil
        case .open(let number):
            guard streams[number] == nil else { break }
            let stream = WatchRecorder(number % 2 == 0 ? client : secondClient)
            streams[number] = stream
            try await stream.renewFence()
        case .close(let number): streams.removeValue(forKey: number)?.close()
        case .watch(let request, let number):
            guard let stream = streams[number] else { break }
            try await stream.send(request)
            guard case .createRequest(let create) = request.requestUnion else { break }
            if create.startRevision < 0 { try await cancelNewest(stream) }
            if (1...current).contains(create.startRevision) { try await catchUp(create, stream) }
        case .advance(let target):
            guard revision < target else { return answers }
            while revision < target - 1 { try await putFence() }
        case .progressWithoutWatches:
            let stream = WatchRecorder(client)
            try await stream.send(.with { $0.progressRequest = Etcdserverpb_WatchProgressRequest() })
            records[Self.temporaryStream] = stream.take()
            stream.close()
        }
        try await awaitEvents()
        return answers
    }

    private func ask(_ call: SessionCall) async throws -> SessionAnswer {
        let answer = try await decode(client.call(call.path, leases.encode(call.message)), to: call)
        revision = max(revision, answer.revision ?? 0)
        recordLease(in: answer, to: call)
        return answer
    }

    private func decode(_ answer: Answer, to call: SessionCall) throws -> SessionAnswer {
        switch (answer, call) {
        case (_, .kv(let request)): return .kv(try KVAnswer(answer, to: request))
        case (.failure(let code, let text), _):
            // The code depends on whether the client or the server detects the timeout first.
            return .kv(.failure(code == .deadlineExceeded ? .unknown : code, text))
        case (.message(let bytes), .service(let call)):
            var response = try call.response.init(serializedBytes: bytes)
            KVAnswer.settle(&response.header)
            if var left = response as? Etcdserverpb_LeaseTimeToLiveResponse {
                // Their order is not specified.
                left.keys.sort { $0.lexicographicallyPrecedes($1) }
                return .service(left)
            }
            return .service(response)
        }
    }

    private func recordLease(in answer: SessionAnswer, to call: SessionCall) {
        switch (call, answer) {
        case (.kv(.leaseGrant(let request)), .kv(.leaseGrant(let response))) where request.id == 0:
            leases.append(response.id)
        case (.service(let call), .service(let response as V3lockpb_LockResponse)):
            guard let request = call.request as? V3lockpb_LockRequest, request.lease == 0,
                let id = Int64(
                    String(decoding: response.key.dropFirst(request.name.count + 1), as: UTF8.self), radix: 16)
            else { return }
            leases.append(id)
        default: break
        }
    }

    /// Starts a call and returns when the server has put its key into the queue of the lock or election.
    private func begin(_ call: SessionCall, _ key: String) async throws {
        hasWaitingEnded = false
        waiting = Task {
            defer { self.hasWaitingEnded = true }
            return try await self.ask(call)
        }
        let hasBegun = try await becomesTrue { @Sendable [client] in
            guard case .range(let found) = try await client.call(EdgeCase.range(key)), found.count == 0 else {
                return true
            }
            // In a shortened session the call may fail immediately.
            return await self.hasWaitingEnded
        }
        guard hasBegun else { throw WatchRecorder.TimedOut(what: "the key \(key)") }
    }

    // MARK: - Watches

    /// Puts the fence key and waits until all streams have delivered the event.
    private func awaitEvents() async throws {
        try await putFence()
        for stream in streams.values { try await stream.awaitFence(revision) }
        try await history?.awaitFence(revision)
    }

    /// Waits until a watch that starts at a past revision is synced, which takes etcd up to 100 ms; before that a
    /// compaction can cancel it. A change of a key that it watches shows that: it is synced when the event arrives.
    private func catchUp(_ create: Etcdserverpb_WatchCreateRequest, _ stream: WatchRecorder) async throws {
        try await change(.put(.with { $0.key = create.firstKey }))
        if create.filters.contains(.noput) { try await change(.deleteRange(.with { $0.key = create.firstKey })) }
        guard let watch = stream.newestWatch, Set(create.filters).count < 2 else { return }
        let revision = revision
        try await stream.wait("watch \(watch) to reach revision \(revision)") {
            $0.watches[watch].map { $0 >= revision } ?? true
        }
    }

    /// Cancels a watch with a negative start revision, if the server has created it: other watches that etcd 3.5 syncs
    /// together with it miss their events.
    private func cancelNewest(_ stream: WatchRecorder) async throws {
        guard let watch = stream.newestWatch else { return }
        try await stream.send(.with { $0.cancelRequest.watchID = watch })
    }

    private func putFence() async throws { try await change(.put(.with { $0.key = WatchRecorder.fenceKey })) }

    private func change(_ request: KVRequest) async throws {
        let answer = try await client.call(request)
        guard let new = answer.revision else { throw WatchRecorder.TimedOut(what: "\(request.text): \(answer.text)") }
        revision = max(revision, new)
    }
}
