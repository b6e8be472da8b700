import Base
import Logging
import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import MartletPlatformLinux
import NIOCore
import NIOEmbedded
import Synchronization

/// A member that keeps what it is asked until the test answers it.
final class FakeMember: MemberHandle {
    struct State {
        var submissions: [[ClientRequest]] = []
        var sinks: [any ResponseSink] = []
        var isFull = false
        var servesClients = true
        var currentState: MemberState = .serving
        var statistics: MemberStatistics? = MemberStatistics()
        /// What probes are answered with at once; nil leaves them to the test.
        var probeAnswer: (@Sendable (_ linearizable: Bool) -> EtcdError?)?
    }

    let state = Mutex(State())

    func submit(_ requests: [ClientRequest], sink: any ResponseSink, isIdle: Bool) -> Bool {
        let (accepted, batch) = state.withLock { state -> (Bool, ResponseBatch) in
            var batch = ResponseBatch()
            if state.isFull { return (false, batch) }
            var waiting: [ClientRequest] = []
            for request in requests {
                if case .probe(let linearizable) = request.body, let answer = state.probeAnswer {
                    batch.responses.append(.init(callID: request.callID, range: 0..<0, error: answer(linearizable)))
                } else {
                    waiting.append(request)
                }
            }
            if !waiting.isEmpty {
                state.submissions.append(waiting)
                state.sinks.append(sink)
            }
            return (true, batch)
        }
        if !batch.responses.isEmpty { sink.deliver(batch) }
        return accepted
    }

    func withStatistics(_ body: @escaping @Sendable (MemberStatistics) -> Void) -> Bool {
        let (isFull, statistics) = state.withLock { ($0.isFull, $0.statistics) }
        if isFull { return false }
        if let statistics { body(statistics) }
        return true
    }

    var servesClients: Bool { state.withLock { $0.servesClients } }
    var currentState: MemberState { state.withLock { $0.currentState } }

    var submissions: [[ClientRequest]] { state.withLock { $0.submissions } }

    /// Answers requests, each with its own bytes or error, in one batch.
    /// - Parameter next: what follows them in their streamed ranges.
    func answer(
        _ answers: [(callID: UInt64, Result<[UInt8], EtcdError>)], age: StateAge? = nil, next: RangeCursor? = nil
    ) {
        var batch = ResponseBatch()
        for (callID, result) in answers {
            switch result {
            case .success(let bytes):
                let start = batch.bytes.count
                batch.bytes += bytes
                batch.responses.append(.init(callID: callID, range: start..<batch.bytes.count, age: age, next: next))
            case .failure(let error):
                batch.responses.append(.init(callID: callID, range: 0..<0, error: error))
            }
        }
        let sink = state.withLock { $0.sinks.last }
        sink?.deliver(batch)
    }

    func deliver(_ batch: ResponseBatch) { state.withLock { $0.sinks.last }?.deliver(batch) }
}

/// A connection that writes down what it is told.
final class FakeConnection: CallConnection {
    enum Event: Equatable {
        case respond(StreamID, [UInt8])
        case fail(StreamID, UInt8, String)
        case send(StreamID, [UInt8])
        case piece(StreamID, [UInt8], left: Int)
        case end(StreamID)
        case flush
        case pause(StreamID)
        case resume(StreamID)
    }

    let id: UInt32
    let remoteAddress: SocketAddress? = nil
    var workBytes = 0
    var room = Int.max
    var events: [Event] = []

    init(id: UInt32) { self.id = id }

    func client(of stream: StreamID) -> UInt32 { id }
    func reserve(_ bytes: Int, for stream: StreamID) -> Bool { bytes <= room }
    func hold(_ bytes: Int, for stream: StreamID) {}
    func lastProgress(of stream: StreamID) -> NIODeadline? { nil }
    func beginWork(requestBytes: Int) { workBytes += requestBytes }
    func endWork(requestBytes: Int) { workBytes -= requestBytes }
    func respond(_ stream: StreamID, message: ArraySlice<UInt8>) { events.append(.respond(stream, Array(message))) }
    func send(_ stream: StreamID, message: ArraySlice<UInt8>) { events.append(.send(stream, Array(message))) }
    func send(_ stream: StreamID, piece: ArraySlice<UInt8>, left: Int) {
        events.append(.piece(stream, Array(piece), left: left))
    }
    func end(_ stream: StreamID) { events.append(.end(stream)) }
    func fail(_ stream: StreamID, code: UInt8, message: String) { events.append(.fail(stream, code, message)) }
    func flush() { events.append(.flush) }
    func pauseReading(_ stream: StreamID) { events.append(.pause(stream)) }
    func resumeReading(_ stream: StreamID) { events.append(.resume(stream)) }
}

let passwords = Authentication(passwords: LinuxPasswords())

let silent = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

func makeService(
    _ loop: EmbeddedEventLoop, _ member: FakeMember, limits: CallLimits = CallLimits()
) -> CallService<FakeConnection> {
    CallService(eventLoop: loop, member: member, limits: limits, logins: Logins(passwords), logger: silent) {
        loop.makeSucceededFuture(CallCounters())
    }
}

func call(
    _ stream: StreamID, _ method: Method, _ message: [UInt8] = [], deadline: NIODeadline? = nil,
    metadata: CallMetadata? = nil
) -> UnaryCall {
    UnaryCall(stream: stream, method: method.rawValue, message: message, deadline: deadline, metadata: metadata)
}

/// `RangeRequest` or `PutRequest` of a key.
func keyed(_ key: String) -> [UInt8] {
    var bytes: [UInt8] = []
    Wire.appendBytesField(1, key.utf8, to: &bytes)
    return bytes
}

final class Counter: Sendable {
    private let count = Mutex(0)
    func add() { count.withLock { $0 += 1 } }
    var value: Int { count.withLock { $0 } }
}
