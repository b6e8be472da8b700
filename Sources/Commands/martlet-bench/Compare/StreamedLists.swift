internal import Base
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

/// Reads lists with `RangeStream`, each beginning at a random key.
struct StreamedLists: RequestSource {
    let resource: Resource
    let keys: Int
    var generator: SeededGenerator = SeededGenerator(seed: 5)

    /// The number of keys in one list.
    var size: Int { min(keys, 5 * Pages.size) }

    mutating func next() -> (request: Request, tag: Int) {
        let first: Int = .random(in: 0...(keys - size), using: &generator)
        let range: Request = .range(resource.key(first), to: resource.key(first + size))
        return (Request(path: Request.streamPath, message: range.message), 0)
    }

    /// Verifies the number of keys in a list.
    /// - Parameter response: the concatenated messages of one stream.
    mutating func receive(_ response: WireMessage, tag: Int) throws {
        let count: Int = try response.messages(1).reduce(0) { try $0 + $1.contents(2).count }
        guard count == size else { throw LoadFailure(description: "a stream has \(count) keys instead of \(size)") }
    }
}

extension GRPCClientConnection {
    /// Sends a request and returns its response, concatenating the messages of a stream. Call this on the event loop.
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
