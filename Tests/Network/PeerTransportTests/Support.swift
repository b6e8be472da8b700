import Base
import Foundation
import Glibc
import Logging
import LoggingTestSupport
import MartletBackend
import MartletConnections
import MartletEtcdProto
import MartletIntegrity
import MartletMemberCore
import MartletMemberRuntime
import MartletMembership
import MartletPeerTransport
import MartletPlatformLinux
import MartletTLS
import NIOCore
import NIOPosix
import Platform
import RaftCore
import Synchronization
import TestSupport
import Testing

/// A member that only notes what the transport brings.
final class FakeHost: PeerHost {
    private let reports = Mutex<[PeerReport]>([])
    private let takes = Mutex(true)
    static let longKey = [UInt8](repeating: 107, count: 100_000)
    let members: [MemberStatistics.Member]

    init(members: [MemberStatistics.Member] = []) { self.members = members }

    private let copy = Mutex<(@Sendable () throws -> BackendCopy)?>(nil)

    /// Whether it gives copies of a database to those who ask, and which.
    func give(_ copy: (@Sendable () throws -> BackendCopy)?) { self.copy.withLock { $0 = copy } }

    /// Whether it takes messages.
    func take(_ takes: Bool) { self.takes.withLock { $0 = takes } }

    func report(_ report: PeerReport, isIdle: Bool) -> Bool {
        guard takes.withLock({ $0 }) else { return false }
        reports.withLock { $0.append(report) }
        return true
    }

    func submit(_ requests: [ClientRequest], sink: any ResponseSink) -> Bool {
        var batch = ResponseBatch()
        for request in requests {
            switch request.body {
            case .memberPromote(let id, _, _):
                let error: EtcdError? = id == MemberID(7) ? nil : .memberNotFound
                batch.responses.append(.init(callID: request.callID, range: 0..<0, error: error))
            // A request for lease 59 gets no answer if it comes with others, as when it waits for a revocation.
            case .lease(let question) where question.lease == LeaseID(59) && requests.count > 1: break
            case .lease(let question): answer(question, request.callID, &batch)
            case .snapshot:
                let copy = try? copy.withLock { $0 }?()
                let snapshot = copy.map { BackendSnapshot(copy: $0, storageVersion: "") }
                batch.responses.append(
                    .init(
                        callID: request.callID, range: 0..<0, error: snapshot == nil ? .stopped : nil,
                        snapshot: snapshot))
            default: batch.responses.append(.init(callID: request.callID, range: 0..<0))
            }
        }
        sink.deliver(batch)
        return true
    }

    /// Knows leases 56 and 57, and 60 with a long key; does not lead when asked for 55, and is too slow for 58.
    private func answer(_ question: LeaseRequest, _ callID: UInt64, _ batch: inout ResponseBatch) {
        let error: EtcdError? =
            switch question.lease.rawValue {
            case 55: .notPrimaryLessor
            case 56, 57, 60: nil
            case 58: .timeout
            default: .leaseNotFound
            }
        let start = batch.bytes.count
        if error == nil {
            batch.bytes +=
                question.kind == .keepAlive
                ? [0x10, 56, 0x18, 5] : [0x0a, 0, 0x10, 57, 0x18, 4, 0x20, 5, 0x2a, 1, 107]
            if question.lease == LeaseID(60) { Wire.appendBytesField(5, Self.longKey, to: &batch.bytes) }
        }
        batch.responses.append(.init(callID: callID, range: start..<batch.bytes.count, error: error))
    }

    func withStatistics(_ body: @escaping @Sendable (MemberStatistics) -> Void) -> Bool {
        var statistics = MemberStatistics()
        statistics.members = members
        statistics.clusterVersion = "3.5.0"
        body(statistics)
        return true
    }

    var messages: [Message] {
        reports.withLock { $0 }.flatMap { report -> [Message] in
            switch report {
            case .messages(let messages): messages
            case .snapshot(let message): [message]
            default: []
            }
        }
    }

    /// In the order of the requests' numbers.
    var leaseAnswers: [LeaseResponse?] {
        var found: [(number: UInt64, answer: LeaseResponse?)] = []
        for case .leasesAnswered(let answers) in all { found += answers }
        return found.sorted { $0.number < $1.number }.map(\.answer)
    }

    var all: [PeerReport] { reports.withLock { $0 } }

    func contains(_ matches: (PeerReport) -> Bool) -> Bool { reports.withLock { $0.contains(where: matches) } }
}

/// A transport on a port of its own, with a member that only takes notes.
final class TestPeer {
    let id: MemberID
    let port: Int
    let host: FakeHost
    let transport: RaftTransport
    /// What it has had to say.
    let log = RecordedLog()
    let directory: String
    static let clusterID = ClusterID(0xda30_57c8_06f9_5c7e)
    static let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private static let diskThreads: NIOThreadPool = {
        let pool = NIOThreadPool(numberOfThreads: 2)
        pool.start()
        return pool
    }()

    private let scheme: String
    var url: String { "\(scheme)://127.0.0.1:\(port)" }

    /// - Parameters:
    ///   - security: the same for listening and dialling; nil for plain connections.
    ///   - dialling: nil for what follows from `security`.
    ///   - knownMembers: the other members that its member list has.
    ///   - joining: the peer that it knows as a new member, which has no name yet; nil for an established member.
    ///   - checkDatabase: nothing for bytes that are no database.
    init(
        _ id: UInt64, clusterID: ClusterID = TestPeer.clusterID, version: String = "3.7.1",
        snapshotBytesPerSecond: UInt64 = 0, clock: any Clock = LinuxClock(), security: TLSSettings? = nil,
        dialling: ClientTLS? = nil, source: SocketAddress? = nil, servesDatabaseInsecurely: Bool = false,
        snapshotIdleTimeout: Duration = patience, connections: Int = PeerLimits.connections,
        knownMembers: [MemberStatistics.Member] = [], joining: TestPeer? = nil,
        checkDatabase: @escaping DatabaseCheck = { _, _ in }
    ) async throws {
        scheme = security == nil ? "http" : "https"
        self.id = MemberID(id)
        port = LoopbackPorts.next()
        let own = MemberStatistics.Member(
            id: MemberID(id), name: joining == nil ? "m" : "", peerURLs: ["\(scheme)://127.0.0.1:\(port)"],
            clientURLs: ["c"], isLearner: true)
        host = FakeHost(members: [own] + knownMembers)
        directory = try PackageFiles.temporaryDirectory("peer")
        let handler = log
        let logger = Logger(label: "test") { _ in handler }
        var settings = RaftTransport.Settings(
            disk: LinuxDisk(), clock: clock, snapshotDirectory: directory, checkDatabase: checkDatabase,
            diskThreads: Self.diskThreads,
            snapshotBytesPerSecond: snapshotBytesPerSecond,
            listenTLS: try security.map {
                try ServerTLS($0, offering: [], disk: LinuxDisk(), logger: logger)
            }, dialTLS: try dialling ?? security.map { try ClientTLS($0, disk: LinuxDisk(), logger: logger) },
            source: source,
            servesDatabaseInsecurely: servesDatabaseInsecurely)
        settings.snapshotIdleTimeout = snapshotIdleTimeout
        settings.connectionLimit = ConnectionLimit(maximum: connections)
        settings.peerPortRule = PeerPortRule(peers: settings.listenTLS, security ?? TLSSettings(), clients: nil)
        transport = RaftTransport(settings, eventLoop: Self.group.next(), logger: logger)
        if let joining { know(joining) }
        let identity = PeerIdentity(
            localID: self.id, clusterID: clusterID, peerURLs: ["\(scheme)://127.0.0.1:\(port)"],
            version: try #require(SemanticVersion(ofPeer: version)))
        try await transport.start(identity, host: host, listeningAt: [url])
    }

    /// Each is told of the other.
    /// - Returns: whether both have been reached.
    static func meet(_ a: TestPeer, _ b: TestPeer) async -> Bool {
        a.know(b)
        b.know(a)
        guard await a.reaches(b) else { return false }
        return await b.reaches(a)
    }

    /// Whether its member is told of a connection with `other`.
    func reaches(_ other: TestPeer) async -> Bool {
        await becomesTrue {
            host.contains { if case .activity(other.id, .some) = $0 { true } else { false } }
        }
    }

    /// Whether both streams to `other` open. Until then messages are posted, or change their way and so their order.
    func streams(to other: TestPeer) async -> Bool {
        await becomesTrue {
            log.lines(with: "established TCP streaming connection")
                .count { $0.contains("remote-peer-id=\(other.id) stream-writer-type=") } >= 2
        }
    }

    /// Where the database is that its member is told of; nil if none comes.
    func fetchedDatabase() async -> String? {
        var path: String?
        _ = await becomesTrue {
            host.contains {
                if case .corruption(.databaseFetched(.success(let fetched))) = $0 { path = fetched }
                return path != nil
            }
        }
        return path
    }

    func know(_ others: TestPeer...) {
        var work = PeerWork()
        work.changes = others.map { .add($0.id, peerURLs: [$0.url]) }
        transport.send(work)
    }

    func send(_ messages: Message...) {
        var work = PeerWork()
        work.messages = messages
        transport.send(work)
    }

    /// What the transport has counted.
    func statistics() async -> NetworkStatistics {
        await withCheckedContinuation { done in transport.withStatistics { done.resume(returning: $0) } }
    }

    func stop() async {
        await transport.stop()
        try? FileManager.default.removeItem(atPath: directory)
    }

    var files: [String] { (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? [] }
}

/// A backend file of more than one piece of a transfer.
enum LargeBackend {
    static func make(at path: String, on disk: any Disk) throws -> BackendFile {
        var options = BackendFile.Options()
        options.mapCapacity = 1 << 28
        let file = try BackendFile.open(path, on: disk, options: options)
        let backend = try BufferedBackend(try file.read())
        for n in 0..<48 as Range<UInt8> {
            backend.put([n], [UInt8](repeating: n, count: 64 << 10), in: .cluster)
        }
        if let batch = backend.freeze() { backend.committed(try batch.write(to: file)) }
        return file
    }
}

/// A connection on which any bytes can be sent.
final class RawSocket {
    private let descriptor: Int32

    init(port: Int) throws {
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(port).bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        let result = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard result == 0 else { throw CocoaError(.fileReadUnknown) }
        var timeout = timeval(tv_sec: Int(patience.components.seconds), tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
    }

    deinit { close(descriptor) }

    func send(_ bytes: [UInt8]) { _ = Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL)) }
    func send(_ text: String) { send(Array(text.utf8)) }
    func finish() { shutdown(descriptor, Int32(SHUT_WR)) }

    /// Whether the other side closes within `patience`, with nothing more to say.
    func isClosed() -> Bool {
        var byte: UInt8 = 0
        return recv(descriptor, &byte, 1, 0) == 0
    }

    /// Whether these bytes arrive within `patience`.
    func receives(_ wanted: [UInt8]) -> Bool {
        var (bytes, chunk) = ([UInt8](), [UInt8](repeating: 0, count: 4096))
        let end = ContinuousClock.now + patience
        while bytes.firstRange(of: wanted) == nil {
            let count = recv(descriptor, &chunk, chunk.count, 0)
            if count <= 0 || ContinuousClock.now > end { return false }
            bytes += chunk[..<count]
        }
        return true
    }

    /// The text that arrives until a response is whole, the other side closes, or it is silent for `patience`.
    func response() -> String {
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 4096)
        while true {
            let count = recv(descriptor, &chunk, chunk.count, 0)
            if count <= 0 { break }
            bytes += chunk[..<count]
            let text = String(decoding: bytes, as: UTF8.self)
            guard let end = text.firstRange(of: "\r\n\r\n") else { continue }
            let head = text[..<end.lowerBound].lowercased()
            if head.contains(" 204 ") { break }
            if let length = head.firstRange(of: "content-length: ") {
                let digits = head[length.upperBound...].prefix { $0.isNumber }
                if text[end.upperBound...].utf8.count >= Int(digits) ?? 0 { break }
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
