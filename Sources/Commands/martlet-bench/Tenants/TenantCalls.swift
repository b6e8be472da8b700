internal import MartletHTTP2
internal import NIOCore

/// What a stream of watches has brought.
enum WatchNews {
    case created
    /// The numbers with which the values of the events begin; see ``WatchMessages``.
    case events([Int])
    case failed(reason: String)

    fileprivate init(_ event: GRPCClientStream.Event) {
        switch event {
        case .ended(let status): self = .failed(reason: "a stream of watches has ended: \(status)")
        case .message(let message):
            var numbers: [Int] = []
            switch try? WatchMessages.read(message, { numbers.append($0) }) {
            case .created: self = .created
            case .events: self = .events(numbers)
            case .cancelled: self = .failed(reason: "the server has cancelled a watch")
            case nil: self = .failed(reason: "the server has sent no WatchResponse")
            }
        }
    }
}

// The quiet tenants and the noisy one make these calls as users who have logged in.
extension GRPCClientConnection {
    func call(_ request: Request, deadline: NIODeadline? = nil) -> EventLoopFuture<[UInt8]> {
        call(path: request.path, message: request.message, metadata: request.metadata, deadline: deadline)
    }

    func openWatchStream(token: String, _ receive: @escaping @Sendable (WatchNews) -> Void) -> GRPCClientStream {
        open(path: "/etcdserverpb.Watch/Watch", metadata: [("token", token)]) { receive(WatchNews($0)) }
    }
}
