package import FoundationEssentials
package import MartletClient
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Lists one level of the key space like a directory, at one revision: the keys directly under a prefix, and the
/// prefixes of the levels below. Call `next` for each page. The keys of lower levels are skipped, so the cost depends
/// on the number of listed entries.
package struct KeyLevel: Sendable {
    package struct Entry: Sendable, Equatable {
        package var name: Data
        package var isPrefix: Bool
    }

    private static let pageSizes: ClosedRange<Int64> = 16...4096

    private let prefix: Data
    private let separator: UInt8
    private let client: EtcdClient
    /// The key range that is still to be read, or nil at the end.
    private var rest: (key: Data, end: Data)?
    private var pageSize: Int64 = 256
    package private(set) var revision: Int64 = 0

    package init(under prefix: Data, separator: UInt8, at client: EtcdClient) {
        self.prefix = prefix
        self.separator = separator
        self.client = client
        rest = KeyRange.prefix(ByteString(bytes: prefix)).bounds()
    }

    /// Returns the next entries in key order, or nil at the end.
    package mutating func next() async throws -> [Entry]? {
        guard let keys = rest else { return nil }
        let page: Etcdserverpb_RangeResponse = try await client.range(keys, at: revision) {
            $0.keysOnly = true
            $0.limit = pageSize
        }
        if revision == 0 { revision = page.header.revision }
        var entries: [Entry] = []
        for row in page.kvs {
            // A separator in a key's first byte belongs to the name of its first level, and does not end a level.
            let end: Int? = row.key.dropFirst(max(prefix.count, 1)).firstIndex(of: separator)
            let entry: Entry = Entry(name: end.map { Data(row.key[...$0]) } ?? row.key, isPrefix: end != nil)
            if entry != entries.last { entries.append(entry) }
        }
        // The page size of range reads grows while enough of the keys read are listed, and shrinks while most are
        // skipped as belonging to lower levels.
        pageSize = Int64(entries.count) * 64 >= pageSize ? pageSize * 2 : pageSize / 2
        pageSize = min(max(pageSize, Self.pageSizes.lowerBound), Self.pageSizes.upperBound)
        rest = nil
        if page.more, let last = entries.last {
            let next: Data =
                last.isPrefix ? KeyRange.prefix(ByteString(bytes: last.name)).bounds().end : last.name + [0]
            if next != Data([0]) { rest = (next, keys.end) }
        }
        return entries
    }
}
