import Base
import MartletClientAPI
import MartletUsage
import NIOCore
import Testing

@Suite struct ActivityTests {
    private let counters = ActivityCounters(start: .uptimeNanoseconds(0), seed: 1)

    private func call(
        _ key: String, from host: String = "10.0.0.1", port: Int = 1, user: String = "", bytes: Int = 10,
        at time: Double
    ) throws {
        let (now, key) = (NIODeadline.uptimeNanoseconds(UInt64(time * 1e9)), Array(key.utf8))
        let factor = counters.sample(bytes: bytes, at: now)
        guard factor > 0 else { return }
        let origin = CallOrigin(address: .init(try SocketAddress(ipAddress: host, port: port)), user: .name(user))
        counters.count(.init(writes: 1, requestBytes: bytes), times: factor, of: origin, key: key.span, at: now)
    }

    private func report(at seconds: UInt64) -> Activity {
        counters.report(at: .uptimeNanoseconds(seconds * 1_000_000_000))
    }

    @Test func countsAFewCallsExactlyAndForgetsThem() throws {
        try call("/registry/pods/default/a", user: "ann", at: 1)
        try call("/registry/pods/b", port: 2, user: "ann", at: 6)
        try call("app/a", from: "2001:db8::1", at: 6)
        try call("/flat", from: "::ffff:10.0.0.1", at: 6)
        let activity = report(at: 7)
        #expect(activity.milliseconds == 7000 && !activity.isSampled && activity.total.writes == 4)
        #expect(
            activity.prefixes.mapValues(\.writes)
                == [Array("/registry/pods/".utf8): 2, Array("app/".utf8): 1, Array("/flat".utf8): 1])
        #expect(
            activity.clients.mapValues(\.writes) == [
                .init(address: "10.0.0.1", user: "ann"): 2, .init(address: "[2001:db8::1]", user: ""): 1,
                .init(address: "10.0.0.1", user: ""): 1,
            ])
        #expect(activity.connections[.init(address: "10.0.0.1:2", user: "ann")]?.writes == 1)
        #expect(Activity(try JSON.parse(activity.json().text.utf8)) == activity)
        #expect(report(at: 11).total.writes == 3 && report(at: 11).milliseconds == 6000)
        #expect(report(at: 15).clients.isEmpty)
    }

    /// 50,000 calls a second, most with a name of their own.
    @Test func aFloodOfNamesHidesNoHeavyOne() throws {
        var random = SeededGenerator(seed: 2)
        for index in 0..<200_000 {
            let time = Double(index) / 50_000
            if random.chance(1, in: 10) {
                try call("/hot/key", from: "10.9.9.9", at: time)
            } else {
                try call("k\(index)", from: "10.1.\(index >> 8 & 255).\(index & 255)", at: time)
            }
            if index.isMultiple(of: 50_000) { try call("/large/key", from: "10.8.8.8", bytes: 8 << 20, at: time) }
        }
        let activity = report(at: 4)
        #expect(activity.isSampled && (180_000...220_000).contains(activity.total.writes))
        #expect(activity.prefixes.count <= 256 && activity.clients.count <= 128)
        #expect(Activity.busiest(activity.clients, limit: 2).map(\.key.address) == ["10.8.8.8", "10.9.9.9"])
        #expect((15_000...25_000).contains(activity.prefixes[Array("/hot/".utf8)]?.writes ?? 0))
        #expect(activity.prefixes[Array("/large/".utf8)]?.writes == 4)
        // When the flood is over every call counts again.
        for _ in 0..<50 { try call("after", at: 20) }
        #expect(report(at: 21).total.writes == 50 && !report(at: 21).isSampled)
    }
}
