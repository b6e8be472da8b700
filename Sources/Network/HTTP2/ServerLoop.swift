internal import MartletConnections
internal import NIOCore

/// State shared by all connections of one event loop. Used on that loop only.
final class ServerLoop {
    let service: any GRPCService
    let configuration: HTTP2ServerConfiguration
    let paths: PathTable
    /// The buffer in which a connection assembles its next write. Its memory is reused once NIO has written it.
    var output = ByteBuffer()

    /// Counts the memory of this event loop's connections against the budget for all clients.
    let memory: MemoryShare
    /// The number of open streams over all connections of this event loop.
    var openStreams = 0
    /// The connections, by ID, that wait for memory for their requests, or for the service to be ready.
    let waiters: Waiters<UInt32>
    let turns: SocketTurns

    private let eventLoop: any EventLoop
    private var connections: [UInt32: ServerConnection] = [:]
    private var nextID: UInt32 = 0
    private var dirty: [ServerConnection] = []
    private var flushing: [ServerConnection] = []
    /// True once the server is shutting down. New connections are then refused.
    private(set) var isDraining = false

    init(eventLoop: any EventLoop, service: any GRPCService, configuration: HTTP2ServerConfiguration) {
        self.eventLoop = eventLoop
        self.service = service
        self.configuration = configuration
        paths = PathTable(service: service)
        waiters = Waiters(eventLoop: eventLoop)
        turns = SocketTurns(eventLoop: eventLoop)
        memory = MemoryShare(of: configuration.memory, on: eventLoop)
        memory.findStalled = { [weak self] level in self?.connections.values.compactMap { $0.findStalled(level) } ?? []
        }
    }

    /// Registers a connection under an ID that the last 2^32 connections of this loop did not have.
    /// - Returns: the connection, or nil if the server is shutting down.
    func register(_ make: (UInt32) throws -> ServerConnection) rethrows -> ServerConnection? {
        guard !isDraining else { return nil }
        while connections[nextID] != nil { nextID &+= 1 }
        let connection = try make(nextID)
        connections[nextID] = connection
        nextID &+= 1
        return connection
    }

    func unregister(_ connection: ServerConnection) { connections[connection.id] = nil }

    /// Writes the connection's queued data at the end of this iteration of the event loop.
    func scheduleFlush(_ connection: ServerConnection) {
        dirty.append(connection)
        if dirty.count > 1 { return }
        eventLoop.assumeIsolated().execute { [self] in
            swap(&dirty, &flushing)
            for connection in flushing { connection.flushNow() }
            flushing.removeAll(keepingCapacity: true)
        }
    }

    var connectionCount: Int { connections.count }

    /// Sends every client a GOAWAY and lets open calls finish.
    func drain() {
        isDraining = true
        service.drain()
        for id in connections.keys.sorted() { connections[id]?.drain() }
    }

    func closeAll() {
        isDraining = true
        for id in connections.keys.sorted() { connections[id]?.close() }
    }
}

/// Caches the method number that the service has returned for each gRPC path.
final class PathTable {
    /// The maximum number of cached paths, far more than etcd's services have methods. Further paths are resolved on
    /// each call.
    static let limit = 256

    private let service: any GRPCService
    private var known: [(path: [UInt8], method: Int)] = []
    private var last = 0
    /// The numbers of the client-streaming methods that have been resolved so far.
    private var streaming: Set<Int> = []

    init(service: any GRPCService) { self.service = service }

    /// Returns whether a method is client-streaming. Its path must have been resolved before.
    func isStreaming(_ method: Int) -> Bool { !streaming.isEmpty && streaming.contains(method) }

    /// Returns the cached method of a path, or nil if the path has not been resolved before.
    func method<Path: RandomAccessCollection<UInt8>>(of path: Path) -> Int? {
        if last < known.count, Self.equal(known[last].path, path) { return known[last].method }
        for (index, entry) in known.enumerated() where Self.equal(entry.path, path) {
            last = index
            return entry.method
        }
        return nil
    }

    /// Asks the service for the method number of a gRPC path, and caches the result.
    func resolve(_ path: [UInt8]) throws(GRPCStatus) -> Int {
        let text = String(decoding: path, as: UTF8.self)
        let name = path.first == UInt8(ascii: "/") ? path[1...] : path[...]
        guard let slash = name.lastIndex(of: UInt8(ascii: "/")) else {
            throw GRPCStatus(code: GRPCStatus.unimplemented, message: "malformed method name: \"\(text)\"")
        }
        let service = String(decoding: name[..<slash], as: UTF8.self)
        switch self.service.resolve(path) {
        case .unary(let method):
            if known.count < Self.limit { known.append((path, method)) }
            return method
        case .streaming(let method):
            if known.count < Self.limit { known.append((path, method)) }
            streaming.insert(method)
            return method
        case .unknownMethod:
            let method = String(decoding: name[(slash + 1)...], as: UTF8.self)
            throw GRPCStatus(
                code: GRPCStatus.unimplemented, message: "unknown method \(method) for service \(service)")
        case .unknownService:
            throw GRPCStatus(code: GRPCStatus.unimplemented, message: "unknown service \(service)")
        }
    }

    private static func equal<Path: RandomAccessCollection<UInt8>>(_ known: [UInt8], _ path: Path) -> Bool {
        known.count == path.count && known.elementsEqual(path)
    }
}
