import Base
import HTTP2TestSupport

/// A client of HTTP/2 and gRPC that keeps to no rule: calls to every method that break off anywhere, and frames that no
/// library sends. The same seed sends the same.
struct HostileCaller {
    private var random: SeededGenerator
    private var nextStream: UInt32 = 1

    private static let methods = [
        "etcdserverpb.KV/Range", "etcdserverpb.KV/Put", "etcdserverpb.KV/DeleteRange", "etcdserverpb.KV/Txn",
        "etcdserverpb.KV/Compact", "etcdserverpb.Watch/Watch", "etcdserverpb.Lease/LeaseGrant",
        "etcdserverpb.Lease/LeaseRevoke", "etcdserverpb.Lease/LeaseKeepAlive", "etcdserverpb.Lease/LeaseTimeToLive",
        "etcdserverpb.Lease/LeaseLeases", "etcdserverpb.Cluster/MemberAdd", "etcdserverpb.Cluster/MemberRemove",
        "etcdserverpb.Cluster/MemberUpdate", "etcdserverpb.Cluster/MemberList", "etcdserverpb.Cluster/MemberPromote",
        "etcdserverpb.Maintenance/Alarm", "etcdserverpb.Maintenance/Status", "etcdserverpb.Maintenance/Defragment",
        "etcdserverpb.Maintenance/HashKV", "etcdserverpb.Maintenance/Snapshot", "etcdserverpb.Maintenance/MoveLeader",
        "etcdserverpb.Maintenance/Downgrade", "v3lockpb.Lock/Lock", "v3lockpb.Lock/Unlock",
        "v3electionpb.Election/Campaign", "v3electionpb.Election/Proclaim", "v3electionpb.Election/Leader",
        "v3electionpb.Election/Observe", "v3electionpb.Election/Resign", "grpc.health.v1.Health/Check", "no.Such/Call",
        "etcdserverpb.KV/Nothing", "", "/",
    ]

    /// Messages that mean something to at least one method and do no lasting harm with any: the key or name `a`, the
    /// number 1, a watch of `a` on, a lease of a minute, a put, and what nobody can read.
    private static let messages: [[UInt8]] = [
        [], [0x0a, 1, 97], [0x08, 1], [0x0a, 6, 0x0a, 1, 97, 0x12, 1, 0], [0x08, 60], [0x0a, 1, 97, 0x12, 1, 98],
        [0x0a, 255, 255, 255, 255, 15], [255, 255, 255],
    ]

    private static let oddFields = [
        ("grpc-timeout", "0n"), ("grpc-timeout", "99999999H"), ("grpc-timeout", "-1S"), ("grpc-timeout", "3m"),
        ("grpc-timeout", "soon"), ("grpc-encoding", "gzip"), ("grpc-encoding", "snappy"), ("content-type", "text/html"),
        ("te", "gzip"), (":method", "GET"), ("hasleader", "true"), ("token", "none"), ("content-length", "3"),
        ("connection", "close"), ("X-Upper", "a"), ("", "b"), ("x-a", "a\0b"), (":path", "*"), (":scheme", ""),
    ]

    private static let extremes: [UInt32] = [0, 1, 100, 16_384, 65_535, 1 << 24, 1 << 31 - 1, 1 << 31, .max]

    init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    /// What a new connection begins with: mostly as it must be.
    mutating func hello() -> [UInt8] {
        nextStream = 1
        if random.chance(1, in: 20) { return garbage(100) }
        return Frame.preface + (random.chance(1, in: 2) ? Frame.emptySettings : settings())
    }

    /// The next thing to say: mostly a call, seldom what ends the connection.
    mutating func next() -> [UInt8] {
        switch random.next(below: 40) {
        case 0: return settings()
        case 1, 2: return Frame.windowUpdate(anyStream(), pick(Self.extremes))
        case 3: return Frame.ping()
        case 4: return Frame.priority(anyStream())
        case 5, 6, 7: return Frame.reset(anyStream(), UInt32(random.next(below: 16)))
        case 8, 9: return Frame.data(anyStream(), garbage(40), end: random.chance(1, in: 2))
        case 10: return Frame.headers(anyStream(), [("x-late", "a")], end: true)
        case 11: return Frame.headers(newStream(), [("x-long", String(repeating: "a", count: 100_000))])
        case 12:
            return Frame.raw(type: UInt8(10 + random.next(below: 240)), flags: 255, stream: anyStream(), garbage(20))
        case 13 where random.chance(1, in: 4): return breach()
        default: return call()
        }
    }

    /// Whether it closes the connection here.
    mutating func leaves() -> Bool { random.chance(1, in: 50) }

    private mutating func call() -> [UInt8] {
        let stream = newStream()
        var fields = Call.fields("/" + pick(Self.methods))
        if random.chance(1, in: 4) { fields.append(pick(Self.oddFields)) }
        var bytes = Frame.headers(stream, fields, end: random.chance(1, in: 20))
        for _ in 0..<(random.chance(1, in: 6) ? random.next(below: 5) : 1) {
            var message = Call.message(pick(Self.messages), compressed: random.chance(1, in: 20) ? 1 : 0)
            if random.chance(1, in: 10) { message.removeLast(random.next(below: message.count)) }
            let cut = random.chance(1, in: 4) ? random.next(below: message.count + 1) : 0
            if cut > 0 { bytes += Frame.data(stream, Array(message[..<cut])) }
            bytes += Frame.data(stream, Array(message[cut...]))
        }
        if !random.chance(1, in: 6) { bytes += Frame.data(stream, [], end: true) }
        if random.chance(1, in: 5) { bytes += Frame.reset(stream) }
        return bytes
    }

    /// After most of these a server closes the connection.
    private mutating func breach() -> [UInt8] {
        switch random.next(below: 8) {
        case 0: garbage(200)
        case 1: Frame.raw(type: 9, flags: 4, stream: anyStream(), garbage(10))
        case 2: Frame.headers(newStream(), Call.fields("/a/b"), endHeaders: false) + Frame.ping()
        case 3: Frame.headers(2, Call.fields("/a/b"))
        case 4: Frame.raw(type: 5, flags: 4, stream: 1, [0, 0, 0, 2])
        case 5: Frame.goAway(pick(Self.extremes))
        case 6: Frame.raw(type: 0, flags: 0, stream: anyStream(), [], length: 1 << 24 - 1)
        default: Frame.raw(type: 1, flags: 5, stream: newStream(), garbage(60))
        }
    }

    private mutating func settings() -> [UInt8] {
        var pairs: [(UInt16, UInt32)] = []
        for _ in 0..<random.next(below: 4) { pairs.append((UInt16(random.next(below: 9)), pick(Self.extremes))) }
        return Frame.settings(pairs)
    }

    private mutating func newStream() -> UInt32 {
        defer { nextStream += 2 }
        return nextStream
    }

    private mutating func anyStream() -> UInt32 { UInt32(random.next(below: Int(nextStream) + 3)) }

    private mutating func garbage(_ limit: Int) -> [UInt8] {
        (0..<random.next(below: limit)).map { _ in UInt8(random.next(below: 256)) }
    }

    private mutating func pick<Element>(_ elements: [Element]) -> Element {
        elements[random.next(below: elements.count)]
    }
}
