internal import Base

/// Gives benchmarks access to a key index, which is internal to the store.
package struct IndexProbe {
    private var index = KeyIndex()

    package init() {}

    /// Puts keys, each at a revision of its own.
    package mutating func put(_ keys: [[UInt8]], from revision: Int64) {
        for i in keys.indices {
            let key = keys[i]
            index.put(key.span.bytes, at: Revision(main: revision + Int64(i)), bytes: key.count, hasLease: false)
        }
    }

    /// The number of `keys` that exist.
    package func find(_ keys: [[UInt8]]) -> Int {
        keys.reduce(0) { $0 + (index.record(of: $1.span.bytes) == nil ? 0 : 1) }
    }

    package var count: Int { index.count }
    package var allocatedBytes: Int { index.allocatedBytes }
}
