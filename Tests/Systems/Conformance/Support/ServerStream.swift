import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import TestSupport

/// A call whose server answers with many messages, on a connection and a thread of its own.
final class ServerStream: Sendable {
    private struct State {
        var messages: [[UInt8]] = []
        var status: GRPCStatus?
        /// From then on nothing is read from the socket.
        var stopsAfter = Int.max
    }

    private let state = Mutex(State())
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    /// - Parameters:
    ///   - requests: all that the client has to say.
    ///   - stopsAfter: how many messages it takes before it stops reading, until `resume()`.
    init(
        _ path: String, _ requests: [any Message], at server: TestServer, stopsAfter: Int = .max
    ) async throws {
        state.withLock { $0.stopsAfter = stopsAfter }
        let connection = try await GRPCClientConnection.connect(
            host: server.options.host, port: server.options.clientPort, group: group
        ).get()
        let call = connection.open(path: path) { [weak self] event in self?.receive(event) }
        for request in requests { call.send(try request.serializedBytes()) }
        call.halfClose()
    }

    /// On the thread that reads the socket, which it may hold up.
    private func receive(_ event: GRPCClientStream.Event) {
        state.withLock { state in
            switch event {
            case .message(let message): state.messages.append(message)
            case .ended(let status): state.status = status
            }
        }
        while state.withLock({ $0.messages.count >= $0.stopsAfter }) { Thread.sleep(forTimeInterval: 0.01) }
    }

    func resume() { state.withLock { $0.stopsAfter = .max } }

    var messages: [[UInt8]] { state.withLock { $0.messages } }
    /// Nil as long as the call goes on.
    var status: GRPCStatus? { state.withLock { $0.status } }

    /// Waits for so many messages, or for the end of the call.
    func wait(for count: Int = .max, timeout: Duration = patience) async throws {
        guard await becomesTrue(within: timeout, { status != nil || messages.count >= count }) else {
            throw TimedOut(messages: messages.count)
        }
    }

    struct TimedOut: Error { var messages: Int }

    func close() async throws {
        resume()
        try await group.shutdownGracefully()
    }
}
