internal import Base

// The log and the console name the prefix that fills the store, and an operator may delete its keys. So a prefix is
// named only if it accounts for a good part of the growth.
extension SpaceLedger {
    /// The key prefix that has grown most since all rows were first counted. If the store has not grown by a fiftieth
    /// since, the newest rows decide. Many prefixes that grow together are named by their common first level. A nil
    /// `prefix` says that no one prefix is to blame. O(prefixes).
    package var fastestGrowingPrefix: (prefix: [UInt8]?, bytes: Int) {
        let growth: [[UInt8]?: Int] = recentGrowth
        let least: Int = growth.values.reduce(0, +) / 8
        var byFirstLevel: [[UInt8]?: Int] = [:]
        for (prefix, bytes) in growth { byFirstLevel[prefix.map(Self.firstLevel), default: 0] += bytes }
        guard let level = Self.largest(of: byFirstLevel, atLeast: least) else { return (nil, others.bytes) }
        let below: [[UInt8]?: Int] = growth.filter { $0.key.map(Self.firstLevel) == level }
        if let prefix = Self.largest(of: below, atLeast: least) { return (prefix, account(of: prefix).bytes) }
        return (level, accounts.reduce(0) { $0 + ($1.key.starts(with: level) ? $1.value.bytes : 0) })
    }

    /// The bytes that each prefix has added lately. The key nil stands for the prefixes without an account.
    private var recentGrowth: [[UInt8]?: Int] {
        var growth: [[UInt8]?: Int] = [nil: others.bytes - others.scanned]
        for (prefix, account) in accounts { growth[prefix] = account.bytes - account.scanned }
        if growth.values.reduce(0, +) > bytes / 50 { return growth }
        var newest: [[UInt8]?: Int] = [:]
        var left: Int = bytes / 10 + 1
        for (_, added) in additions.sorted(by: { $0.key > $1.key }) where left > 0 {
            for (prefix, count) in added {
                // A compaction may have removed the rows since.
                let kept: Int = min(count, prefix.map { account(of: $0).bytes } ?? others.bytes)
                newest[prefix, default: 0] += kept
                left -= kept
            }
        }
        return newest
    }

    /// Returns the prefix with the most bytes. It is nil if the prefixes without an account have more, or none has
    /// `least`.
    private static func largest(of bytes: [[UInt8]?: Int], atLeast least: Int) -> [UInt8]? {
        let best = bytes.max { $0.value != $1.value ? $0.value < $1.value : precedes($1.key ?? [], $0.key ?? []) }
        return best.flatMap { $0.value >= max(least, 1) ? $0.key : nil }
    }

    private static func firstLevel(of prefix: [UInt8]) -> [UInt8] {
        prefix.dropFirst().firstIndex(of: UInt8(ascii: "/")).map { Array(prefix[...$0]) } ?? prefix
    }
}
