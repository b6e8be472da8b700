internal import Base
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

/// Lists by `RangeStream`, beginning at random keys.
struct StreamedLists: RequestSource {
    let resource: Resource
    let keys: Int
    var generator: SeededGenerator = SeededGenerator(seed: 5)

    /// The keys of one list.
    var size: Int { min(keys, 5 * Pages.size) }

    mutating func next() -> (request: Request, tag: Int) {
        let first: Int = .random(in: 0...(keys - size), using: &generator)
        let range: Request = .range(resource.key(first), to: resource.key(first + size))
        return (Request(path: Request.streamPath, message: range.message), 0)
    }

    /// - Parameter response: all messages of a stream.
    mutating func receive(_ response: WireMessage, tag: Int) throws {
        let count: Int = try response.messages(1).reduce(0) { try $0 + $1.contents(2).count }
        guard count == size else { throw LoadFailure(description: "a stream has \(count) keys instead of \(size)") }
    }
}

extension GRPCClientConnection {
    /// The messages of a stream are concatenated. To be called on the event loop.
    func response(to request: Request) -> EventLoopFuture<[UInt8]> {
        guard request.path == Request.streamPath else {
            return call(path: request.path, message: request.message, metadata: request.metadata)
        }
        let whole: EventLoopPromise<[UInt8]> = eventLoop.makePromise()
        let received: NIOLoopBoundBox<[UInt8]> = NIOLoopBoundBox([], eventLoop: eventLoop)
        let stream: GRPCClientStream = open(path: request.path) { event in
            switch event {
            case .message(let bytes): received.value += bytes
            case .ended(let status) where status.code == GRPCStatus.ok: whole.succeed(received.value)
            case .ended(let status): whole.fail(status)
            }
        }
        stream.send(request.message)
        stream.halfClose()
        return whole.futureResult
    }
}
