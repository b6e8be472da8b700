package import NIOCore

/// Limits a client's pings by the rules of grpc-go's server, because clients are tuned for it.
package struct PingPolicy {
    /// How often a client may ping too early. One more early ping ends the connection.
    package static let maxStrikes = 2
    /// The minimum time between two pings of a client that has no open call, unless `permitWithoutStream` is set.
    package static let idleInterval = TimeAmount.hours(2)

    private let minTime: TimeAmount
    private let permitWithoutStream: Bool
    private var strikes = 0
    private var lastPing: NIODeadline?
    /// True if the server has sent data since the client's last ping. The next ping is then tolerated, because grpc-go
    /// reacts to data with a ping that measures the bandwidth.
    package private(set) var serverSentData = false

    package init(minTime: TimeAmount, permitWithoutStream: Bool) {
        self.minTime = minTime
        self.permitWithoutStream = permitWithoutStream
    }

    /// Records that the server has sent headers or data. Clients react with a ping that measures the round trip, so the
    /// next ping does not count as too early.
    package mutating func noteServerSentData() { serverSentData = true }

    /// - Returns: false when the client has pinged too often.
    package mutating func receivePing(now: NIODeadline, hasOpenCalls: Bool) -> Bool {
        defer { lastPing = now }
        if serverSentData {
            serverSentData = false
            strikes = 0
            return true
        }
        let interval = hasOpenCalls || permitWithoutStream ? minTime : Self.idleInterval
        if let lastPing, lastPing + interval > now { strikes += 1 }
        return strikes <= Self.maxStrikes
    }
}
