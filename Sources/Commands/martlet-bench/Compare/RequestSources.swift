internal import Base
internal import Foundation
internal import MartletEtcdProto

/// Generates the requests of a workload and verifies their responses. Without the verification, a server that gives
/// wrong answers could look fast.
protocol RequestSource: Sendable {
    /// Returns the next request, and a tag that is passed to `receive` with its response.
    mutating func next() -> (request: Request, tag: Int)
    mutating func receive(_ response: WireMessage, tag: Int) throws
}

/// A block of random bytes. Each value that the benchmark writes is a prefix of this block, so values cannot be
/// compressed.
private let noise: [UInt8] = {
    var generator: SeededGenerator = SeededGenerator(seed: 1)
    return (0..<(1 << 20)).map { _ in UInt8(truncatingIfNeeded: generator.next()) }
}()

/// Reads single keys at random.
struct Reads: RequestSource {
    let resource: Resource
    let keys: Int
    var isSerializable: Bool = false
    var generator: SeededGenerator = SeededGenerator(seed: 2)

    mutating func next() -> (request: Request, tag: Int) {
        (.range(resource.key(.random(in: 0..<keys, using: &generator)), isSerializable: isSerializable), 0)
    }

    func receive(_ response: WireMessage, tag: Int) throws {
        guard try response.contents(2).count == 1 else { throw LoadFailure(description: "a key is missing") }
    }
}

/// Puts every key in turn, or keys at random.
struct Puts: RequestSource {
    let resource: Resource
    let keys: Int
    let bytes: Int
    var isRandom: Bool = false
    var generator: SeededGenerator = SeededGenerator(seed: 3)
    var sent: Int = 0

    mutating func next() -> (request: Request, tag: Int) {
        defer { sent += 1 }
        let number: Int = isRandom ? .random(in: 0..<keys, using: &generator) : sent % keys
        return (.put(resource.key(number), noise.prefix(bytes)), 0)
    }

    func receive(_ response: WireMessage, tag: Int) throws {
        guard try response.revision > 1 else { throw LoadFailure(description: "a put has made no revision") }
    }
}

/// Creates objects and then updates them in turn, each in a transaction that compares the key's mod revision.
struct Updates: RequestSource {
    let resource: Resource
    let keys: Int
    let bytes: ClosedRange<Int>
    /// Whether value sizes are distributed log-uniformly rather than uniformly.
    var favoursSmall: Bool = false
    var generator: SeededGenerator = SeededGenerator(seed: 4)
    var revisions: [Int64] = []
    /// The numbers of the keys that have no request in flight.
    var idle: ArraySlice<Int> = []

    mutating func next() -> (request: Request, tag: Int) {
        let number: Int = (revisions.count < keys ? nil : idle.popFirst()) ?? revisions.count
        if number == revisions.count { revisions.append(0) }
        let logarithms: ClosedRange<Double> = log(Double(bytes.lowerBound))...log(Double(bytes.upperBound))
        let size: Int =
            favoursSmall
            ? Int(exp(Double.random(in: logarithms, using: &generator))) : .random(in: bytes, using: &generator)
        let value: ArraySlice<UInt8> = noise.prefix(size)
        return (.update(resource.key(number), value, ifAt: revisions[number]), number)
    }

    mutating func receive(_ response: WireMessage, tag: Int) throws {
        guard try response.bool(2) else { throw LoadFailure(description: "a compare has failed") }
        revisions[tag] = try response.revision
        idle.append(tag)
    }
}

/// Reads pages of a list, beginning at random keys.
struct Pages: RequestSource {
    static let size: Int = 500

    let resource: Resource
    let keys: Int
    /// Whether each group of 20 pages is read at the revision of its first page, as in a paginated Kubernetes list.
    var isPinned: Bool = false
    /// Whether every request reads the first page of the list. The server counts all keys from the page's start to the
    /// end of the range, so the first page has the most keys to count.
    var isFirst: Bool = false
    var generator: SeededGenerator = SeededGenerator(seed: 5)
    var revision: Int64 = 0
    var sent: Int = 0

    mutating func next() -> (request: Request, tag: Int) {
        defer { sent += 1 }
        if sent % 20 == 0 { revision = 0 }
        let first: Int = isFirst ? 0 : .random(in: 0...(keys - Self.size), using: &generator)
        return (.range(resource.key(first), to: resource.end, limit: Self.size, at: revision), first)
    }

    mutating func receive(_ response: WireMessage, tag: Int) throws {
        guard try response.contents(2).count == Self.size, try response.signed(4) == Int64(keys - tag) else {
            throw LoadFailure(description: "a page has the wrong size or count")
        }
        if isPinned, revision == 0 { revision = try response.revision }
    }
}
