package import Base

/// Builds one page of the console's listing of the keys under a prefix. The page shows either one level, like a
/// directory in which each subdirectory is one entry, or the keys that contain a search text.
///
/// The caller reads the range that ``read`` names and passes the result to ``add(_:count:revision:)``, until `read` is
/// nil. Subdirectories are skipped, so a level takes at most one read per entry, however many keys there are.
package struct KeyListing: Sendable {
    package static let path: String = "/martlet/v1/keys"
    /// A search examines this many keys for one page of results, and then reports where to continue. `searchedBytes`
    /// limits the total size of the examined keys in the same way.
    package static let searchedKeys: Int = 50_000
    package static let searchedBytes: Int = 4 << 20
    /// The total size in bytes of the listed names at which a page ends early.
    package static let nameBytes: Int = 1 << 20
    private static let separator: UInt8 = UInt8(ascii: "/")
    private static let mostRows: Int = 2048

    package struct Query: Sendable, Equatable {
        package static let limits: ClosedRange<Int> = 1...1000

        package var prefix: [UInt8] = []
        /// The first key of the page. Earlier keys are neither listed nor counted.
        package var from: [UInt8] = []
        /// The exclusive upper bound of the keys that are listed and counted, or empty for no bound.
        package var to: [UInt8] = []
        package var limit: Int = 100
        /// The text to search for in the part of each key after the prefix, ignoring ASCII case. If it is empty, the
        /// page lists one level instead.
        package var contains: [UInt8] = []

        package init() {}

        package init(parsing text: Substring) throws(ValueError) {
            for parameter in try QueryParameters.parse(text) {
                switch parameter.name {
                case "prefix": prefix = parameter.value
                case "from": from = parameter.value
                case "to": to = parameter.value
                case "limit": limit = try parameter.number(in: Self.limits)
                case "contains":
                    guard parameter.value.count <= 256 else { throw ValueError("contains takes at most 256 bytes") }
                    contains = parameter.value
                default: throw ValueError("unknown parameter; there are prefix, from, to, limit and contains")
                }
            }
        }
    }

    /// A keys-only range that the listing needs to have read.
    package struct Read: Sendable, Equatable {
        package var key: [UInt8]
        /// The exclusive end of the range, or nil to read to the last key.
        package var end: [UInt8]?
        package var limit: Int
        /// The revision to read at, or 0 for the current revision.
        package var revision: Int64
    }

    package struct Entry: Sendable, Equatable {
        package var name: [UInt8]
        package var isPrefix: Bool = false
        package var keys: Int = 1
        /// The key's mod revision, or 0 if the entry is a prefix.
        package var modRevision: Int64

        package init(name: [UInt8], modRevision: Int64) {
            self.name = name
            self.modRevision = modRevision
        }
    }

    /// The range to read next, or nil when the page is complete.
    package private(set) var read: Read?
    package private(set) var entries: [Entry] = []
    /// The `from` parameter for the next page, or nil if this is the last page.
    package private(set) var next: [UInt8]?
    private let query: Query
    private let search: SubstringSearch
    private var revision: Int64 = 0
    /// `total` is the number of keys from the page's start to the end of the query's range. `sinceLast` is the number
    /// from the last listed entry to that end.
    private var total: Int = 0
    private var sinceLast: Int = 0
    private var searched: Int = 0
    private var seenBytes: Int = 0
    private var listedBytes: Int = 0

    package init(_ query: Query) {
        self.query = query
        search = SubstringSearch(query.contains)
        let ends: [[UInt8]] = [Self.end(of: query.prefix) ?? [], query.to].filter { !$0.isEmpty }
        let end: [UInt8]? = ends.min { $0.lexicographicallyPrecedes($1) }
        let start: [UInt8] = [[0], query.prefix, query.from].max { $0.lexicographicallyPrecedes($1) } ?? [0]
        read = Read(key: start, end: end, limit: query.contains.isEmpty ? query.limit + 1 : Self.mostRows, revision: 0)
        // An empty range is still read, so that the caller's permissions are checked.
        if let end, !start.lexicographicallyPrecedes(end) { read?.end = start }
    }

    /// Returns the smallest key that is greater than all keys with `prefix`, or nil if there is none.
    package static func end(of prefix: [UInt8]) -> [UInt8]? {
        prefix.lastIndex { $0 < 0xFF }.map { prefix[..<$0] + [prefix[$0] + 1] }
    }

    /// Lowers the limit of ``read`` after its response was too large.
    /// - Returns: false if the limit cannot be lowered any further.
    package mutating func shorten() -> Bool {
        guard let limit = read?.limit, limit > 1 else { return false }
        read?.limit = (limit + 7) / 8
        return true
    }

    /// Adds the result of ``read`` to the page, and works out the next read.
    /// - Parameter count: the number of all keys in the range that was read, including those beyond its limit.
    package mutating func add(_ rows: [Entry], count: Int, revision: Int64) {
        guard var read else { preconditionFailure("the page is complete") }
        if read.revision == 0 {
            self.revision = revision
            read.revision = revision
            total = count
        }
        self.read = nil
        let before: Int = entries.count
        var resume: [UInt8]? = read.key
        for (index, row) in rows.enumerated() {
            let entry: Entry = entry(for: row)
            if entry.isPrefix, entry.name == entries.last?.name { continue }
            closeEntry(keysLeft: count - index)
            if entries.count == query.limit || listedBytes >= Self.nameBytes || seenBytes >= Self.searchedBytes {
                return next = resume
            }
            resume = entry.isPrefix ? Self.end(of: entry.name) : entry.name + [0]
            seenBytes += entry.name.count
            guard search.isFound(in: entry.name.dropFirst(query.prefix.count)) else { continue }
            entries.append(entry)
            sinceLast = count - index
            listedBytes += entry.name.count
        }
        guard rows.count < count, let resume, read.end.map({ resume.lexicographicallyPrecedes($0) }) ?? true else {
            return closeEntry(keysLeft: 0)
        }
        searched += rows.count
        if query.contains.isEmpty {
            // Read more keys at a time if the last read yielded several entries, and fewer if most of its keys were
            // skipped.
            read.limit = entries.count - before > 1 ? min(2 * read.limit, Self.mostRows) : max(read.limit / 8, 2)
        } else if searched >= Self.searchedKeys {
            return next = resume
        }
        read.key = resume
        self.read = read
    }

    /// Returns the entry under which a key appears in the listing: the key itself, or the prefix of its subdirectory. A
    /// slash in the key's first byte does not form a subdirectory.
    private func entry(for row: Entry) -> Entry {
        guard query.contains.isEmpty,
            let end = row.name.dropFirst(max(query.prefix.count, 1)).firstIndex(of: Self.separator)
        else { return row }
        var entry: Entry = Entry(name: Array(row.name[...end]), modRevision: 0)
        entry.isPrefix = true
        return entry
    }

    private mutating func closeEntry(keysLeft: Int) {
        if entries.last?.isPrefix == true { entries[entries.count - 1].keys = sinceLast - keysLeft }
    }

    /// The page as JSON. As in the gateway, keys are in Base64 and revisions are strings.
    package var json: JSON {
        let list: [JSON] = entries.map {
            .fields([
                "name": .base64($0.name), "is_prefix": .bool($0.isPrefix), "keys": .integer($0.keys),
                "mod_revision": .string("\($0.modRevision)"),
            ])
        }
        return .fields([
            "revision": .string("\(revision)"), "keys": .integer(total), "entries": .array(list),
            "next": next.map(JSON.base64) ?? .null,
        ])
    }
}
