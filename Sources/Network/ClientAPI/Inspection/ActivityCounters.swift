internal import Base
package import MartletUsage
package import NIOCore

/// Counts the calls of one event loop by client and by key prefix, for `martletctl top`. Counting allocates nothing and
/// takes no lock. Under load, only a sample of the calls is counted. Used on that loop only.
package final class ActivityCounters {
    /// The length of a counting period in nanoseconds. A report covers the current period and the previous one.
    private static let period: UInt64 = 5_000_000_000
    /// The interval in nanoseconds after which the sampling rate doubles again.
    private static let recovery: UInt64 = 250_000_000
    /// The number of samples within one `recovery` interval after which the sampling rate is halved.
    private static let samplesAtOneRate: Int = 256
    /// The size in bytes from which a call is always counted. Such calls are rare, so a sample would miss them.
    private static let largeCall: Int = 16 << 10
    /// The number of path components that make up a key's prefix, as in `/registry/pods/`.
    private static let levels: Int = 2

    private struct Tables {
        var clients: LoadTable
        var connections: LoadTable
        var prefixes: LoadTable
        var total: Activity.Load = Activity.Load()
        var isSampled: Bool = false

        init(seed: UInt64) {
            clients = LoadTable(capacity: 128, seed: seed)
            connections = LoadTable(capacity: 128, seed: seed)
            prefixes = LoadTable(capacity: 256, seed: seed)
        }

        mutating func removeAll() {
            clients.removeAll()
            connections.removeAll()
            prefixes.removeAll()
            total = Activity.Load()
            isSampled = false
        }
    }

    private var current: Tables
    private var previous: Tables
    /// The number of the current period, counted from the clock's start, so that all event loops agree on it.
    private var periodNumber: UInt64
    private let start: UInt64
    private var random: SeededGenerator
    /// One call in 2^`shift` is counted.
    private var shift: Int = 0
    private var samples: Int = 0
    private var lastRecovery: UInt64
    /// A reused buffer for the name under which a client is counted: its address, followed by its user name.
    private var name: [UInt8] = []

    package init(start: NIODeadline, seed: UInt64) {
        current = Tables(seed: seed)
        previous = Tables(seed: seed)
        self.start = start.uptimeNanoseconds
        periodNumber = self.start / Self.period
        lastRecovery = self.start
        random = SeededGenerator(seed: seed)
        name.reserveCapacity(LoadTable.nameBytes)
    }

    /// Decides whether to count a call. Returns the number of calls that this one stands for, or 0 to skip it. That
    /// number is the inverse of the sampling probability, so the sums are unbiased.
    package func sample(bytes: Int, at now: NIODeadline) -> Int {
        if bytes >= Self.largeCall { return 1 }
        let elapsed: UInt64 = max(now.uptimeNanoseconds, lastRecovery) - lastRecovery
        if elapsed >= Self.recovery {
            shift = max(0, shift - Int(min(elapsed / Self.recovery, 64)))
            samples = 0
            lastRecovery = now.uptimeNanoseconds
        }
        let factor: Int = 1 << shift
        guard random.next() & UInt64(factor - 1) == 0 else { return 0 }
        samples += 1
        if samples == Self.samplesAtOneRate {
            samples = 0
            shift += 1
        }
        return factor
    }

    /// Adds a sampled call to the counters of its client, its connection and its key's prefix.
    /// - Parameters:
    ///   - factor: the result of ``sample(bytes:at:)``.
    ///   - key: the call's key, which is empty for a call without one.
    package func count(
        _ call: Activity.Load, times factor: Int, of origin: CallOrigin, key: Span<UInt8>, at now: NIODeadline
    ) {
        advance(to: now)
        let load: Activity.Load = Activity.Load(
            reads: call.reads * factor, writes: call.writes * factor, requestBytes: call.requestBytes * factor,
            responseBytes: call.responseBytes * factor)
        current.total.add(load)
        if factor > 1 { current.isSampled = true }
        // Move the buffer into a local variable, because a span cannot borrow a property of a class.
        var name: [UInt8] = []
        swap(&name, &self.name)
        defer { swap(&name, &self.name) }
        name.removeAll(keepingCapacity: true)
        origin.address.append(to: &name)
        origin.user.append(to: &name, limit: LoadTable.nameBytes - ClientAddress.byteCount)
        current.connections.add(load, to: name.span)
        // Zero the port, so that all connections from one host and user count as one client.
        name[0] = 0
        name[1] = 0
        current.clients.add(load, to: name.span)
        if !key.isEmpty { current.prefixes.add(load, to: key.extracting(first: Self.prefixLength(of: key))) }
    }

    package func report(at now: NIODeadline) -> Activity {
        advance(to: now)
        var activity: Activity = Activity()
        let since: UInt64 = max(start, (max(periodNumber, 1) - 1) * Self.period)
        activity.milliseconds = Int((max(now.uptimeNanoseconds, since) - since) / 1_000_000)
        func client(_ name: [UInt8]) -> Activity.Client {
            Activity.Client(
                address: ClientAddress(bytes: name).text,
                user: String(decoding: name.dropFirst(ClientAddress.byteCount), as: UTF8.self))
        }
        for tables in [previous, current] {
            activity.total.add(tables.total)
            activity.isSampled = activity.isSampled || tables.isSampled
            for (name, load) in tables.clients.rows { activity.clients[client(name), default: .init()].add(load) }
            for (name, load) in tables.connections.rows {
                activity.connections[client(name), default: .init()].add(load)
            }
            for (name, load) in tables.prefixes.rows { activity.prefixes[name, default: .init()].add(load) }
        }
        return activity
    }

    private func advance(to now: NIODeadline) {
        let number: UInt64 = now.uptimeNanoseconds / Self.period
        guard number > periodNumber else { return }
        swap(&current, &previous)
        current.removeAll()
        if number > periodNumber + 1 { previous.removeAll() }
        periodNumber = number
    }

    /// Returns the length of the key's first two path components, with the trailing slash. A key without a slash after
    /// its first byte is its own prefix.
    private static func prefixLength(of key: Span<UInt8>) -> Int {
        var length = key.count
        var found = 0
        for index in 1..<min(key.count, LoadTable.nameBytes) where key[index] == UInt8(ascii: "/") {
            length = index + 1
            found += 1
            if found == levels { break }
        }
        return length
    }
}
