import Base
import Checkers
import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import TestSupport

// Those who watch.
extension WatchLoad {
    /// Keeps a client's watches open, at one member after the other.
    func watch(_ client: Int) async {
        var random = SeededGenerator(seed: ~seed &* 1_000 &+ UInt64(client))
        let isSlow = client < settings.slow
        // A client that does not read holds up its event loop: it needs one of its own.
        let group = isSlow ? MultiThreadedEventLoopGroup(numberOfThreads: 1) : nil
        var server = client
        while !state.withLock({ $0.isOver }) {
            server += 1
            let options = servers[server % servers.count]
            guard let connection = try? await UnaryClient.connect(to: options, on: group?.any()) else {
                try? await Task.sleep(for: .milliseconds(20))
                continue
            }
            let number = state.withLock { $0.reopen(client) }
            var pauses = SeededGenerator(seed: random.next())
            let delay = isSlow ? UInt32(pauses.next(below: 3_000)) : 0
            let stream = connection.open("/etcdserverpb.Watch/Watch", metadata: [("hasleader", "true")]) { event in
                if delay > 0 { usleep(delay) }
                self.state.withLock { $0.receive(event, client, number) }
            }
            for request in state.withLock({ $0.requests(of: client) }) {
                if let bytes = try? request.serializedBytes() as [UInt8] { stream.send(bytes) }
            }
            await stay(client, for: .milliseconds(100 + random.next(below: settings.longestStay)), stream)
            state.withLock { $0.clients[client].isOpen = false }
            await connection.close()
        }
        try? await group?.shutdownGracefully()
    }

    /// Returns when the stream has ended, or the time is over. When no more is written, nobody leaves a stream that
    /// works.
    private func stay(_ client: Int, for time: Duration, _ stream: GRPCClientStream) async {
        let end = ContinuousClock.now + time
        while true {
            try? await Task.sleep(for: .milliseconds(10))
            let new = state.withLock { state -> [Etcdserverpb_WatchRequest]? in
                let stays = state.hasEndedWriting || ContinuousClock.now < end
                return state.clients[client].isOpen && stays && !state.isOver ? state.replaceCancelled(client) : nil
            }
            guard let new else { return }
            for request in new { if let bytes = try? request.serializedBytes() as [UInt8] { stream.send(bytes) } }
        }
    }
}

extension WatchLoad.State {
    /// The client begins a new stream; what still comes from the one before is passed over.
    /// - Returns: the new one's number.
    fileprivate mutating func reopen(_ client: Int) -> Int {
        for trace in clients[client].watches.values where !traces[trace].isOver { traces[trace].reopen() }
        clients[client].stream += 1
        clients[client].isOpen = true
        counts.streams += 1
        return clients[client].stream
    }

    /// What creates all watches of a client.
    fileprivate func requests(of client: Int) -> [Etcdserverpb_WatchRequest] {
        clients[client].watches.sorted { $0.key < $1.key }.filter { !traces[$0.value].isOver }.map(request)
    }

    private func request(_ id: Int64, _ trace: Int) -> Etcdserverpb_WatchRequest {
        let trace = traces[trace]
        return .with {
            $0.createRequest.watchID = id
            $0.createRequest.key = Data(trace.subject.key.utf8)
            $0.createRequest.rangeEnd = Data((trace.subject.end ?? "").utf8)
            $0.createRequest.startRevision = trace.resumeRevision ?? 0
            $0.createRequest.prevKv = trace.subject.hasPrevious
            $0.createRequest.fragment = id % 2 == 0
            $0.createRequest.progressNotify = true
            if trace.subject.omitsPuts { $0.createRequest.filters = [.noput] }
            if trace.subject.omitsDeletions { $0.createRequest.filters = [.nodelete] }
        }
    }

    fileprivate mutating func receive(_ event: GRPCClientStream.Event, _ client: Int, _ stream: Int) {
        guard clients[client].stream == stream, clients[client].isOpen else { return }
        guard case .message(let bytes) = event, let response = try? Etcdserverpb_WatchResponse(serializedBytes: bytes)
        else {
            clients[client].isOpen = false
            return
        }
        counts.events += response.events.count
        if response.watchID == -1 {
            for trace in clients[client].watches.values where traces[trace].isActive {
                traces[trace].receive(ObservedResponse(response))
            }
        } else if let trace = clients[client].watches[response.watchID] {
            traces[trace].receive(ObservedResponse(response))
        }
    }

    /// A watch whose history has been compacted begins anew behind the gap, as its client would have to.
    /// - Returns: what creates the new ones.
    fileprivate mutating func replaceCancelled(_ client: Int) -> [Etcdserverpb_WatchRequest] {
        var requests: [Etcdserverpb_WatchRequest] = []
        for (id, trace) in clients[client].watches.sorted(by: { $0.key < $1.key }) where traces[trace].isOver {
            clients[client].watches[id] = nil
            counts.cancelled += 1
            watch(traces[trace].subject, from: compacted, client: client)
            requests.append(request(Int64(traces.count), traces.count - 1))
        }
        return requests
    }
}
