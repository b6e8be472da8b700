package import Base

/// The keys attached to all leases, sorted by lease and then by key, so that a query about a lease need not visit all
/// of its keys.
///
/// Invariant: the entries of all chunks ascend, and each chunk has between 1 and `chunkCapacity` of them.
package struct AttachedKeys: Sendable {
    fileprivate struct Entry {
        let lease: LeaseID
        let key: [UInt8]

        func isBefore(_ key: [UInt8], of lease: LeaseID) -> Bool {
            self.lease == lease ? precedes(self.key, key) : self.lease < lease
        }
    }

    /// The keys that a lease had at one moment, ascending. Later changes do not affect them.
    package struct Keys: Sequence, IteratorProtocol {
        fileprivate let lease: LeaseID
        fileprivate var chunk: ArraySlice<Entry>
        fileprivate var following: ArraySlice<[Entry]>

        /// An estimate of the number of keys left to iterate. It is accurate to within a small factor, plus the length
        /// of one of the arrays (chunks) that store the keys.
        package var estimatedCount: Int { chunk.count + following.count * (following.first?.count ?? 0) }

        package mutating func next() -> [UInt8]? {
            if chunk.isEmpty, let next = following.popFirst() { chunk = next[...] }
            return chunk.first?.lease == lease ? chunk.removeFirst().key : nil
        }
    }

    private let chunkCapacity: Int
    private var chunks: [[Entry]] = []

    package init(chunkCapacity: Int = 256) { self.chunkCapacity = chunkCapacity }

    package var isEmpty: Bool { chunks.isEmpty }
    package var chunkCount: Int { chunks.count }

    /// The first key of a lease that is not before `start`. O(log n).
    package func first(of lease: LeaseID, from start: [UInt8] = []) -> [UInt8]? {
        guard let (chunk, slot) = seek(start, of: lease), chunks[chunk][slot].lease == lease else { return nil }
        return chunks[chunk][slot].key
    }

    /// Returns the keys that a lease has now, in O(log n); later changes do not affect the result. While the result
    /// exists, the next change has to copy the outer array `chunks`.
    package func keys(of lease: LeaseID) -> Keys {
        guard let (chunk, slot) = seek([], of: lease) else { return Keys(lease: lease, chunk: [], following: []) }
        let end: Int = max(chunk + 1, partitionPoint(of: chunks) { $0[0].lease <= lease })
        return Keys(lease: lease, chunk: chunks[chunk][slot...], following: chunks[(chunk + 1)..<end])
    }

    /// Adds a key that the lease does not have.
    package mutating func insert(_ key: [UInt8], of lease: LeaseID) {
        let entry: Entry = Entry(lease: lease, key: key)
        guard let (chunk, slot) = seek(key, of: lease) else {
            // Leases are granted in ascending order, so most chunks are filled from their end.
            let isFull: Bool = chunks.last?.count ?? chunkCapacity == chunkCapacity
            return isFull ? chunks.append([entry]) : chunks[chunks.count - 1].append(entry)
        }
        chunks[chunk].insert(entry, at: slot)
        guard chunks[chunk].count > chunkCapacity else { return }
        let whole = chunks[chunk]
        let half = chunkCapacity / 2
        chunks.replaceSubrange(chunk...chunk, with: [Array(whole[..<half]), Array(whole[half...])])
    }

    /// Removes a key that the lease has.
    package mutating func remove(_ key: [UInt8], of lease: LeaseID) {
        guard let (chunk, slot) = seek(key, of: lease), chunks[chunk][slot].lease == lease,
            chunks[chunk][slot].key == key
        else { preconditionFailure("a key of lease \(lease) is not in its list") }
        chunks[chunk].remove(at: slot)
        if chunks[chunk].isEmpty { chunks.remove(at: chunk) } else { mergeIfSparse(chunk) }
        mergeIfSparse(chunk - 1)
    }

    /// Merges `chunks[chunk]` with the next array of keys if both are sparse. Otherwise a few long-lived keys would
    /// hold on to the memory of many.
    private mutating func mergeIfSparse(_ chunk: Int) {
        guard chunk >= 0, chunk + 1 < chunks.count, chunks[chunk].count + chunks[chunk + 1].count <= chunkCapacity / 2
        else { return }
        let successor: [Entry] = chunks.remove(at: chunk + 1)
        chunks[chunk] += successor
    }

    /// Returns the position of the first entry that is not before `key` of `lease`, or nil if there is none.
    private func seek(_ key: [UInt8], of lease: LeaseID) -> (chunk: Int, slot: Int)? {
        let chunk: Int = partitionPoint(of: chunks) { $0[$0.count - 1].isBefore(key, of: lease) }
        guard chunk < chunks.count else { return nil }
        return (chunk, partitionPoint(of: chunks[chunk]) { $0.isBefore(key, of: lease) })
    }
}

/// Returns the number of elements for which `isBefore` holds, by binary search. Those elements must precede all others.
/// O(log n).
package func partitionPoint<Element>(of elements: [Element], _ isBefore: (Element) -> Bool) -> Int {
    var low = 0
    var high = elements.count
    while low < high {
        let middle: Int = (low + high) / 2
        if isBefore(elements[middle]) { low = middle + 1 } else { high = middle }
    }
    return low
}
