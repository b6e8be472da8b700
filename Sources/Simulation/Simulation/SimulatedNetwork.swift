internal import Base
public import Platform

/// Decides when messages between the nodes of a simulation arrive, and which are lost. It only computes delays, and the
/// caller delivers the messages, so it works for any kind of message.
///
/// As on a TCP connection, messages of one direction keep their order, unless the link reorders them.
///
/// ```swift
/// var network = SimulatedNetwork(nodes: 3, seed: 7)
/// network[from: 0, to: 1].isCut = true                       // one direction only
/// for delay in network.delays(from: 1, to: 2, at: scheduler.now) {
///     scheduler.schedule(after: delay) { nodes[2].receive(message) }
/// }
/// ```
public struct SimulatedNetwork: Sendable {
    /// The latency and the faults of one direction between two nodes.
    public struct Link: Sendable {
        /// The least and the greatest time that a message takes.
        public var latency: ClosedRange<Duration> = .microseconds(100)...(.microseconds(600))
        /// Whether latencies are occasionally much longer; see `SeededGenerator.longTailedFactor(for:)`.
        public var hasLongTail: Bool = false
        /// How many of a thousand messages are lost, arrive twice, or arrive behind later ones.
        public var lost = 0
        public var duplicated = 0
        public var reordered = 0
        public var isCut = false

        public init() {}
    }

    private var links: [Link]
    /// When the last message of each link arrives.
    private var lastArrivals: [UInt64]
    private var nodes: Int
    private var random: SeededGenerator

    public init(nodes: Int, seed: UInt64) {
        precondition(nodes > 0, "a network has nodes")
        self.nodes = nodes
        links = Array(repeating: Link(), count: nodes * nodes)
        lastArrivals = Array(repeating: 0, count: nodes * nodes)
        random = SeededGenerator(seed: seed)
    }

    public subscript(from sender: Int, to receiver: Int) -> Link {
        get { links[sender * nodes + receiver] }
        set { links[sender * nodes + receiver] = newValue }
    }

    /// Adds a node whose links have no faults. O(n²).
    /// - Returns: the new node's number.
    public mutating func addNode() -> Int {
        let former = self
        nodes += 1
        links = Array(repeating: Link(), count: nodes * nodes)
        lastArrivals = Array(repeating: 0, count: nodes * nodes)
        for sender in 0..<former.nodes {
            for receiver in 0..<former.nodes {
                links[sender * nodes + receiver] = former.links[sender * former.nodes + receiver]
                lastArrivals[sender * nodes + receiver] = former.lastArrivals[sender * former.nodes + receiver]
            }
        }
        return nodes - 1
    }

    /// Decides whether and when one message arrives.
    /// - Returns: the delay of each delivery: none if the message is lost, and two if it is duplicated.
    public mutating func delays(from sender: Int, to receiver: Int, at now: Instant) -> [Duration] {
        let number = sender * nodes + receiver
        let link = links[number]
        if link.isCut || happens(link.lost) { return [] }
        let copies = happens(link.duplicated) ? 2 : 1
        return (0..<copies).map { _ in
            let least = link.latency.lowerBound.inNanoseconds
            let greatest = link.latency.upperBound.inNanoseconds
            var latency = least + Int64(random.next(below: Int(greatest - least) + 1))
            if link.hasLongTail { latency *= Int64(random.longTailedFactor(for: link.latency)) }
            var arrival = now.nanoseconds + UInt64(latency)
            if happens(link.reordered) {
                arrival += UInt64(random.next(below: 20_000_000))
            } else {
                arrival = max(arrival, lastArrivals[number])
                lastArrivals[number] = arrival
            }
            return .nanoseconds(Int64(arrival - now.nanoseconds))
        }
    }

    private mutating func happens(_ perMille: Int) -> Bool { perMille > 0 && random.chance(perMille, in: 1000) }
}
