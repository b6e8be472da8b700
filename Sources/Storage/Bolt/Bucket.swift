/// A bucket of a read transaction: keys with values, and named nested buckets, in one bytewise order.
///
/// A `Bucket` retains its transaction. Looking up a bucket costs a tree search, so keep the value for as long as you
/// use the transaction.
public struct Bucket: Sendable {
    public let transaction: ReadTransaction
    let place: BucketRoot

    /// The bucket's sequence counter. Its meaning is up to the caller.
    public var sequence: UInt64 { place.header.sequence }
    /// Whether the bucket is stored in its parent's page.
    public var isInline: Bool { place.inline != nil }
    /// The root page's id, 0 for an inline bucket.
    public var rootPage: UInt64 { place.header.root }

    func root() throws(BoltError) -> Page {
        try transaction.checkOpen()
        return try place.page(in: transaction.version)
    }

    /// The bucket called `name` inside this one, or nil.
    /// - Throws: `.incompatibleValue` if the name is a key with a value.
    /// - Complexity: O(log n).
    public func bucket(_ name: [UInt8]) throws(BoltError) -> Bucket? {
        let root = try root()
        let place = try withBytes(name) { (name) throws(BoltError) in
            try BucketRoot.find(name, below: root, in: transaction.version)
        }
        return place.map { Bucket(transaction: transaction, place: $0) }
    }

    /// A copy of the value of `key`, or nil if there is none or the key names a bucket.
    /// - Complexity: O(log n) and the value's length.
    public func get(_ key: [UInt8]) throws(BoltError) -> [UInt8]? {
        guard let value = try valueBytes(of: key.span) else { return nil }
        return withExtendedLifetime(transaction) { value.array }
    }

    /// Calls `body` with the value of `key` in the mapped file, without a copy. Returns nil without a call if there is
    /// none or the key names a bucket. `body` must not close the transaction.
    /// - Complexity: O(log n).
    @inlinable
    public func withValue<R>(
        for key: [UInt8], _ body: (Span<UInt8>) throws(BoltError) -> R
    ) throws(BoltError) -> R? {
        try withValue(for: key.span, body)
    }

    /// Calls `body` with the value of `key` without copying it, for a key that is given as a span. Returns nil if the
    /// key is missing or names a bucket.
    @inlinable
    public func withValue<R>(
        for key: Span<UInt8>, _ body: (Span<UInt8>) throws(BoltError) -> R
    ) throws(BoltError) -> R? {
        guard let value = try valueBytes(of: key) else { return nil }
        // The transaction pins the page, and nothing else here retains the transaction.
        return try withExtendedLifetime(transaction) { () throws(BoltError) in try value.withSpan(body) }
    }

    /// Returns a view of the value of `key` in the mapped file, or nil if the key is missing or names a bucket. The
    /// view is valid while the transaction is retained.
    @usableFromInline
    func valueBytes(of key: Span<UInt8>) throws(BoltError) -> PageBytes? {
        let root = try root()
        return try withBytes(key) { (key) throws(BoltError) -> PageBytes? in
            guard let (page, element) = try transaction.version.find(key, from: root), !element.isBucket else {
                return nil
            }
            return page.value(element)
        }
    }

    /// Returns a cursor over the bucket. Position it with `first`, `last` or `seek` before reading from it.
    public func cursor() -> Cursor { Cursor(self) }

    /// The names of the buckets directly inside this one, ascending.
    /// - Complexity: O(n) in all items of this bucket.
    public func bucketNames() throws(BoltError) -> [[UInt8]] {
        var names: [[UInt8]] = []
        var cursor = cursor()
        var more = try cursor.first()
        while more {
            if cursor.isBucket { names.append(cursor.key) }
            more = try cursor.next()
        }
        // The cursor refuses keys that are out of order, so this assertion holds for damaged files too.
        assert(zip(names, names.dropFirst()).allSatisfy { $0.lexicographicallyPrecedes($1) }, "names must ascend")
        return names
    }
}
