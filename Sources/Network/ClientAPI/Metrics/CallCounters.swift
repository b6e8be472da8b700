package import Base
package import MartletAdmission
package import MartletEtcdProto
package import NIOCore

/// Counts the calls of one event loop, for the `grpc_server_*` and `etcd_network_client_*` metrics. The counters of all
/// loops are added up for each scrape.
package struct CallCounters: Sendable {
    /// The maximum number of client API versions that are counted separately. The limit is needed because clients
    /// choose the text. Further versions count as `unknown`.
    package static let versionLimit = 64
    private static let codes = 17
    /// The bucket bounds of `grpc_server_handling_seconds`, in seconds. They are the defaults of Go's Prometheus
    /// client.
    private static let durationBounds = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10]

    /// The number of calls started, indexed by method.
    package private(set) var started = [UInt64](repeating: 0, count: Method.allCases.count)
    package private(set) var messagesSent = [UInt64](repeating: 0, count: Method.allCases.count)
    /// The number of calls finished, indexed by method and then by gRPC code.
    private var handled = [UInt64](repeating: 0, count: Method.allCases.count * codes)
    /// The durations in seconds of the calls that have a ``Method/requestType``. Each method has two histograms: one
    /// for failures, then one for successes.
    private var requests = [Histogram](
        repeating: Histogram(from: 0.001, doubling: 14), count: Method.allCases.count * 2)
    /// How long unary calls took, in seconds, by method; empty when that is not measured.
    package private(set) var durations: [Histogram] = []
    /// The durations of ranges in seconds, in finer buckets: one histogram for failures, then one for successes.
    package private(set) var ranges = [Histogram](repeating: Histogram(from: 0.0001, doubling: 20), count: 2)
    /// How long it took to send copies of the backend to clients, in seconds.
    package private(set) var snapshots = Histogram(from: 0.01, doubling: 17)
    /// How long it took to hash the backend for clients, in seconds.
    package private(set) var hashes = Histogram(from: 0.01, doubling: 15)
    package private(set) var bytesReceived: UInt64 = 0
    package private(set) var bytesSent: UInt64 = 0
    /// The number of reads whose result was older than the client's staleness limit by the time it was to be sent.
    package var boundedReadsLate: UInt64 = 0
    /// The number of calls that were refused before they reached the member, by the limit that they exceeded.
    package var refusals: [RefusalCause: UInt64] = [:]
    /// The current watch gauges, which ``CallService/metrics`` fills in.
    package var watches = Watches()
    /// The load of each tenant's watches, by the tenant's name. A tenant that has had no watch is missing.
    package var tenantWatches: [String: TenantWatchLoad] = [:]
    /// The number of calls by the client's API version, in the order in which the versions were first seen.
    package private(set) var versions: [(version: String, unary: UInt64, streams: UInt64)] = [("unknown", 0, 0)]

    package struct Watches: Sendable {
        package var streams = 0
        package var watchers = 0
        /// Watchers that have not been sent all past events of their keys.
        package var unsynced = 0
        /// The number of events sent to watchers since the server started.
        package var eventsSent: UInt64 = 0
    }

    package init(measuresCalls: Bool = false) {
        guard measuresCalls else { return }
        durations = [Histogram](repeating: Histogram(bounds: Self.durationBounds), count: Method.allCases.count)
    }

    /// Counts a call that has arrived. `bytes` is the size of a unary call's request.
    package mutating func start(_ method: Method, bytes: Int, version: Int) {
        started[method.rawValue] += 1
        bytesReceived += UInt64(bytes)
        if method.isServerStream { versions[version].streams += 1 } else { versions[version].unary += 1 }
    }

    /// Counts a call that has ended. `bytes` is the size of a successful unary call's response.
    /// - Parameter time: the time since the call arrived, or zero for a call that ended at once.
    package mutating func finish(_ method: Method, _ code: GRPCCode, bytes: Int = 0, after time: TimeAmount = .zero) {
        handled[method.rawValue * Self.codes + Int(code.rawValue)] += 1
        let seconds = Double(time.nanoseconds) / 1e9
        if method.requestType != nil {
            requests[method.rawValue * 2 + (code == .ok ? 1 : 0)].observe(seconds)
        } else if method == .hash, code == .ok {
            hashes.observe(seconds)
        }
        if method == .range { ranges[code == .ok ? 1 : 0].observe(seconds) }
        if !durations.isEmpty, !method.isServerStream { durations[method.rawValue].observe(seconds) }
        if code == .ok, !method.isServerStream {
            messagesSent[method.rawValue] += 1
            bytesSent += UInt64(bytes)
        }
    }

    /// Counts a `Snapshot` call that has ended, and records its duration if it succeeded.
    package mutating func finishSnapshot(_ code: GRPCCode, after time: TimeAmount) {
        finish(.snapshot, code)
        if code == .ok { snapshots.observe(Double(time.nanoseconds) / 1e9) }
    }

    /// Counts one message sent in a streamed response.
    package mutating func send(_ method: Method, bytes: Int) {
        messagesSent[method.rawValue] += 1
        bytesSent += UInt64(bytes)
    }

    package func finished(_ method: Method, _ code: GRPCCode) -> UInt64 {
        handled[method.rawValue * Self.codes + Int(code.rawValue)]
    }

    /// Returns the durations in seconds of a method's successful calls, or of its failed calls.
    package func requests(_ method: Method, succeeded: Bool) -> Histogram {
        requests[method.rawValue * 2 + (succeeded ? 1 : 0)]
    }

    /// Returns the index of a client's API version, to pass to ``start(_:bytes:version:)``. Index 0 is `unknown`.
    package mutating func version(_ text: String) -> Int {
        if let index = versions.firstIndex(where: { $0.version == text }) { return index }
        guard versions.count < Self.versionLimit else { return 0 }
        versions.append((text, 0, 0))
        return versions.count - 1
    }

    package mutating func add(_ other: CallCounters) {
        for i in started.indices { started[i] += other.started[i] }
        for i in messagesSent.indices { messagesSent[i] += other.messagesSent[i] }
        for i in handled.indices { handled[i] += other.handled[i] }
        for i in requests.indices { requests[i].merge(other.requests[i]) }
        if durations.isEmpty {
            durations = other.durations
        } else {
            for (i, histogram) in other.durations.enumerated() { durations[i].merge(histogram) }
        }
        for i in ranges.indices { ranges[i].merge(other.ranges[i]) }
        snapshots.merge(other.snapshots)
        hashes.merge(other.hashes)
        bytesReceived += other.bytesReceived
        bytesSent += other.bytesSent
        boundedReadsLate += other.boundedReadsLate
        refusals.merge(other.refusals, uniquingKeysWith: +)
        watches.streams += other.watches.streams
        watches.watchers += other.watches.watchers
        watches.unsynced += other.watches.unsynced
        watches.eventsSent += other.watches.eventsSent
        tenantWatches.merge(other.tenantWatches) {
            TenantWatchLoad(watches: $0.watches + $1.watches, eventBytes: $0.eventBytes + $1.eventBytes)
        }
        for (text, unary, streams) in other.versions {
            let index = version(text)
            versions[index].unary += unary
            versions[index].streams += streams
        }
    }
}

/// The watches whose ranges lie within one tenant's prefix, and the events that they have been sent.
package struct TenantWatchLoad: Sendable, Equatable {
    /// The number of watches that exist now.
    package var watches: Int
    /// The bytes of the responses with events, since the server started or the tenant was defined.
    package var eventBytes: Int

    package init(watches: Int = 0, eventBytes: Int = 0) {
        self.watches = watches
        self.eventBytes = eventBytes
    }
}
