import Base
import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import Synchronization
import TestSupport

/// The responses on a watch stream in one step of a session, in the form in which two servers are compared.
///
/// Events are collected per watch, because servers batch them differently: etcd sends one response per revision to a
/// synced watch and up to 1,000 revisions in one response to others; Martlet sends one response for all changes that it
/// applied together (`docs/using/guarantees.md`). For the same reason the header revisions of events
/// and the cuts between fragments are not compared.
struct StreamRecord: Sendable {
    /// Responses without events, in order: created, refused and cancelled watches, progress notifications.
    var controls: [Etcdserverpb_WatchResponse] = []
    /// By watch ID.
    var events: [Int64: [Mvccpb_Event]] = [:]
    /// Violations of the protocol, which are errors even if both servers commit them.
    var faults: [String] = []

    mutating func append(_ other: StreamRecord) {
        controls += other.controls
        events.merge(other.events, uniquingKeysWith: +)
        faults += other.faults
    }

    var text: String {
        let responses = controls.map { "response\n" + $0.textFormatString() }
        let all = events.sorted { $0.key < $1.key }.flatMap { id, events in
            events.map { "event of watch \(id)\n" + $0.textFormatString() }
        }
        return (responses + all + faults.map { $0 + "\n" }).joined()
    }
}

/// An open watch stream that records its responses.
///
/// Each stream has one additional watch, the fence. The event of a put to its key arrives after the events of all
/// earlier revisions, and the response to its creation after the responses to all earlier requests on the stream.
/// Neither the responses of the fence nor events of its key on other watches are recorded.
final class WatchRecorder: Sendable {
    struct TimedOut: Error, CustomStringConvertible {
        var what: String
        var description: String { "timed out waiting for \(what)" }
    }

    struct State: Sendable {
        fileprivate(set) var record = StreamRecord()
        /// The revision of the last event of each active watch; 0 before the first.
        fileprivate(set) var watches: [Int64: Int64] = [:]
        /// The ID of the watch created last; nil if the last request was refused.
        fileprivate(set) var newest: Int64?
        /// How often the fence has been created.
        fileprivate var fences = 0
        fileprivate var fenceRevision: Int64 = 0
    }

    fileprivate static let fence: Int64 = 1 << 40
    static let fenceKey = Data("~fence".utf8)
    /// Longer values are replaced by their length and checksum.
    fileprivate static let longestValue = 1_000

    private let log: Log
    private let stream: GRPCClientStream

    private final class Log: Sendable { let state = Mutex(State()) }

    /// Opens a stream without watches, not even the fence.
    init(_ client: UnaryClient) {
        let log = Log()
        self.log = log
        stream = client.open("/etcdserverpb.Watch/Watch") { event in log.state.withLock { $0.receive(event) } }
    }

    /// Sends a request and waits for the response, if there is one.
    func send(_ request: Etcdserverpb_WatchRequest) async throws {
        stream.send(try request.serializedBytes())
        try await renewFence()
    }

    /// Creates the fence, again if it exists.
    func renewFence() async throws {
        let fences = log.state.withLock { $0.fences }
        if fences > 0 {
            stream.send(try Etcdserverpb_WatchRequest.with { $0.cancelRequest.watchID = Self.fence }.serializedBytes())
        }
        let create = Etcdserverpb_WatchRequest.with {
            $0.createRequest.key = Self.fenceKey
            $0.createRequest.watchID = Self.fence
        }
        stream.send(try create.serializedBytes())
        try await wait("the response to a new watch") { $0.fences > fences }
    }

    /// Waits for the fence's event of a revision.
    func awaitFence(_ revision: Int64) async throws {
        try await wait("the event of revision \(revision)") { $0.fenceRevision >= revision }
    }

    func wait(_ what: String, until condition: (State) -> Bool) async throws {
        guard await becomesTrue({ log.state.withLock { condition($0) } }) else { throw TimedOut(what: what) }
    }

    var newestWatch: Int64? { log.state.withLock { $0.newest } }

    /// Returns the responses since the last call.
    func take() -> StreamRecord { log.state.withLock { $0.take() } }

    func close() { stream.cancel() }
}

extension WatchRecorder.State {
    fileprivate mutating func take() -> StreamRecord {
        defer { record = StreamRecord() }
        return record
    }

    fileprivate mutating func receive(_ event: GRPCClientStream.Event) {
        switch event {
        case .message(let bytes):
            do {
                receive(try Etcdserverpb_WatchResponse(serializedBytes: bytes))
            } catch { record.faults.append("\(error)") }
        case .ended(let status): record.faults.append("the stream ended: \(status)")
        }
    }

    private mutating func receive(_ response: Etcdserverpb_WatchResponse) {
        let id = response.watchID
        if id == WatchRecorder.fence {
            if response.created { fences += 1 }
            fenceRevision = response.events.last?.kv.modRevision ?? fenceRevision
            return
        }
        guard let last = response.events.last else { return receiveControl(response) }
        if watches[id] == nil { record.faults.append("event for watch \(id), which is not active") }
        if response.header.revision < last.kv.modRevision {
            record.faults.append(
                "header revision \(response.header.revision) below event revision \(last.kv.modRevision)")
        }
        watches[id] = last.kv.modRevision
        record.events[id, default: []] += response.events.filter {
            $0.kv.key != WatchRecorder.fenceKey
        }.map(Self.shorten)
    }

    private mutating func receiveControl(_ response: Etcdserverpb_WatchResponse) {
        if response.created { newest = response.canceled ? nil : response.watchID }
        if response.created, !response.canceled {
            watches[response.watchID] = 0
        } else if response.canceled, !response.created {
            watches[response.watchID] = nil
        }
        var response = response
        KVAnswer.settle(&response.header)
        record.controls.append(response)
    }

    private static func shorten(_ event: Mvccpb_Event) -> Mvccpb_Event {
        func shorten(_ value: inout Data) {
            guard value.count > WatchRecorder.longestValue else { return }
            value = Data("\(value.count) bytes, CRC-32C \(CRC32C.checksum([UInt8](value)))".utf8)
        }
        var event = event
        shorten(&event.kv.value)
        if event.hasPrevKv { shorten(&event.prevKv.value) }
        return event
    }
}
