// The only file of this module that uses pointers. All other code works on the bounds-checked views below.

internal import CMartletPrefetch
internal import Platform
internal import Synchronization

/// A view of bytes that another object owns: a page in the mapping, an item of a node, a caller's key.
///
/// Every access is checked against `count`; an access outside is a bug of this module and traps.
///
/// SAFETY: the user of a view retains the owner of the memory while it uses the view: the transaction (which retains
/// the mapping and, as a registered reader or as the writer, prevents its pages from being overwritten), the node, or
/// the closure of `withBytes`. The view itself only reads, so it may cross threads.
@usableFromInline
struct PageBytes: @unchecked Sendable {
    @usableFromInline let base: UnsafeRawPointer
    @usableFromInline let count: Int

    fileprivate init(base: UnsafeRawPointer, count: Int) {
        assert(count >= 0, "a negative length passes the checks of the bounds")
        self.base = base
        self.count = count
    }

    /// A view of zero bytes.
    static var empty: PageBytes {
        // SAFETY: the address is a placeholder; with a count of 0 nothing is read at it.
        PageBytes(base: UnsafeRawPointer(bitPattern: 16).unsafelyUnwrapped, count: 0)
    }

    @inline(__always) func u16(at offset: Int) -> UInt16 { UInt16(littleEndian: load(offset)) }
    @inline(__always) func u32(at offset: Int) -> UInt32 { UInt32(littleEndian: load(offset)) }
    @inline(__always) func u64(at offset: Int) -> UInt64 { UInt64(littleEndian: load(offset)) }

    @inline(__always) private func load<T: FixedWidthInteger & BitwiseCopyable>(_ offset: Int) -> T {
        precondition(offset >= 0 && offset <= count &- MemoryLayout<T>.size)
        // SAFETY: the precondition keeps the load inside the view.
        return base.loadUnaligned(fromByteOffset: offset, as: T.self)
    }

    @inline(__always) func slice(_ start: Int, _ length: Int) -> PageBytes {
        precondition(start >= 0 && length >= 0 && start <= count &- length)
        // SAFETY: the precondition keeps the slice inside the view.
        return PageBytes(base: base + start, count: length)
    }

    /// Returns a negative number, zero or a positive number if these bytes are below, equal to or above `other` in
    /// bytewise order.
    @inline(__always) func compare(_ other: PageBytes) -> Int {
        let n = min(count, other.count)
        var i = 0
        // SAFETY: `i + 8 <= n` and `i < n` keep every load inside both views.
        while i &+ 8 <= n {
            let a = UInt64(bigEndian: base.loadUnaligned(fromByteOffset: i, as: UInt64.self))
            let b = UInt64(bigEndian: other.base.loadUnaligned(fromByteOffset: i, as: UInt64.self))
            if a != b { return a < b ? -1 : 1 }
            i &+= 8
        }
        while i < n {
            let a = base.load(fromByteOffset: i, as: UInt8.self)
            let b = other.base.load(fromByteOffset: i, as: UInt8.self)
            if a != b { return a < b ? -1 : 1 }
            i &+= 1
        }
        return count - other.count
    }

    /// The first 8 bytes as a big-endian number, padded with zeros. These numbers sort in the same order as the bytes,
    /// but different byte strings may have the same number.
    @inline(__always) var leadingWord: UInt64 {
        // SAFETY: the whole word lies inside the view.
        if count >= 8 { return UInt64(bigEndian: base.loadUnaligned(as: UInt64.self)) }
        var word: UInt64 = 0
        for i in 0..<count {
            // SAFETY: `i` is below `count`.
            word |= UInt64(base.load(fromByteOffset: i, as: UInt8.self)) &<< (56 &- 8 &* UInt64(i))
        }
        return word
    }

    /// Prefetches the first cache lines of the view. The hardware prefetcher fetches the rest once those are read.
    @inline(__always) func prefetch() {
        // SAFETY: a prefetch does not dereference its address.
        for offset in stride(from: 0, to: min(count, 256), by: 64) { martlet_prefetch(base + offset) }
    }

    /// A copy of the bytes.
    var array: [UInt8] {
        // SAFETY: the buffer has exactly the view's extent and is copied at once.
        [UInt8](UnsafeRawBufferPointer(start: base, count: count))
    }

    /// Calls `body` with the bytes.
    @inlinable @inline(__always)
    func withSpan<R>(_ body: (Span<UInt8>) throws(BoltError) -> R) throws(BoltError) -> R {
        // SAFETY: the span cannot leave the call, during which the owner is alive.
        let buffer = UnsafeBufferPointer(start: base.assumingMemoryBound(to: UInt8.self), count: count)
        return try body(buffer.span)
    }

    /// A checksum of the first `length` bytes, a multiple of 8. See docs/formats/bolt.md, "PageChecksum".
    ///
    /// Each mixing step is a bijection both of the running state and of the input word. A change within one 8-byte word
    /// is therefore always detected. Any other change is missed with a probability of 2^-64.
    func checksum(_ length: Int) -> UInt64 {
        precondition(length >= 0 && length <= count && length & 7 == 0)
        let prime: UInt64 = 0x9E37_79B9_7F4A_7C15
        var lanes: (UInt64, UInt64, UInt64, UInt64) = (
            0x243F_6A88_85A3_08D3, 0x1319_8A2E_0370_7344, 0xA409_3822_299F_31D0, UInt64(length)
        )
        @inline(__always) func mix(_ lane: UInt64, _ offset: Int) -> UInt64 {
            // SAFETY: the loops below read only words that end at or before `length`, which is at most `count`.
            let word = UInt64(littleEndian: base.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
            let product = (lane ^ word) &* prime
            return product &<< 29 | product &>> 35
        }
        var i = 0
        while i &+ 32 <= length {
            lanes.0 = mix(lanes.0, i)
            lanes.1 = mix(lanes.1, i &+ 8)
            lanes.2 = mix(lanes.2, i &+ 16)
            lanes.3 = mix(lanes.3, i &+ 24)
            i &+= 32
        }
        while i < length {
            lanes.0 = mix(lanes.0, i)
            i &+= 8
        }
        var sum = (lanes.0 ^ lanes.0 &>> 32 ^ lanes.1) &* prime
        sum = (sum ^ sum &>> 32 ^ lanes.2) &* prime
        sum = (sum ^ sum &>> 32 ^ lanes.3) &* prime
        return sum ^ sum &>> 29
    }

    fileprivate func copy(to destination: UnsafeMutableRawPointer) {
        assert(base + count <= destination || destination + count <= base, "source and destination overlap")
        // SAFETY: the caller has checked that `count` bytes fit at `destination`; the two never overlap.
        destination.copyMemory(from: base, byteCount: count)
    }
}

/// Calls `body` with a view of an array's bytes.
@inline(__always)
func withBytes<R>(_ array: [UInt8], _ body: (PageBytes) throws(BoltError) -> R) throws(BoltError) -> R {
    try withBytes(array.span, body)
}

/// Calls `body` with a view of a span's bytes.
@inline(__always)
func withBytes<R>(_ span: Span<UInt8>, _ body: (PageBytes) throws(BoltError) -> R) throws(BoltError) -> R {
    try span.withUnsafeBufferPointer { (buffer) throws(BoltError) -> R in
        guard let base = buffer.baseAddress else { return try body(.empty) }
        // SAFETY: the span's memory does not move during the closure.
        return try body(PageBytes(base: UnsafeRawPointer(base), count: buffer.count))
    }
}

/// Calls `body` with a view of raw bytes.
func withBytes<R>(raw span: RawSpan, _ body: (PageBytes) throws(BoltError) -> R) throws(BoltError) -> R {
    try span.withUnsafeBytes { (buffer) throws(BoltError) -> R in
        guard let base = buffer.baseAddress else { return try body(.empty) }
        // SAFETY: the span's memory does not move during the closure.
        return try body(PageBytes(base: base, count: buffer.count))
    }
}

/// The memory mapping of a database file. All transactions of the file read their pages through it, and share its
/// record of checksums, of verified pages and of damage.
///
/// SAFETY: its properties are constant or atomic; the mapping is read-only memory at a fixed address, and callers read
/// only pages below the high-water mark of a committed version, which lie inside the file.
final class PageSource: @unchecked Sendable {
    let path: String
    let pageSize: Int
    let capacity: Int
    private let mapping: any DiskMapping
    fileprivate let base: UnsafeRawPointer
    /// The size of the reserved address space, in pages.
    private let pageCapacity: Int
    let verified: VerifiedPages
    let checksums: KnownChecksums = KnownChecksums()
    /// The first damage that a reader or the writer has found in the file since it was opened.
    let damage: Mutex<BoltError?> = Mutex(nil)

    init(path: String, pageSize: Int, mapping: any DiskMapping) {
        precondition(Layout.isPageSize(pageSize), "the page size is validated before the file is mapped")
        self.path = path
        self.pageSize = pageSize
        self.capacity = mapping.capacity
        pageCapacity = mapping.capacity / pageSize
        verified = VerifiedPages(capacity: pageCapacity)
        self.mapping = mapping
        // SAFETY: this object retains `mapping` and uses `base` only while it exists.
        self.base = mapping.base
    }

    /// Returns a view of `pages` pages that start at page `id`. The caller guarantees that they lie inside the file.
    @inline(__always) func bytes(_ id: UInt64, pages: Int) -> PageBytes {
        precondition(pages > 0 && id <= UInt64(pageCapacity &- pages))
        // SAFETY: the precondition keeps the view inside the mapping, and the caller keeps it inside the file.
        return PageBytes(base: base + Int(id) &* pageSize, count: pages &* pageSize)
    }
}

extension PageSource {
    /// Prefetches the cache line at `offset` of page `id` without waiting for it. Has no effect if the page is not
    /// mapped.
    @inline(__always) func prefetch(_ id: UInt64, at offset: Int) {
        let address = UInt(bitPattern: base) &+ UInt(truncatingIfNeeded: id) &* UInt(pageSize) &+ UInt(offset)
        // SAFETY: nothing is read, and the processor ignores an unmapped address, so `id` may be wrong.
        martlet_prefetch(UnsafeRawPointer(bitPattern: address))
    }

    func isResident(_ id: UInt64, pages: Int) -> Bool { mapping.isResident(range(id, pages)) }

    /// Starts reading the pages from the disk into the page cache, without waiting for them.
    func request(_ id: UInt64, pages: Int) { mapping.prefetch(range(id, pages)) }

    /// Blocks until the pages are in memory. They must lie inside the file.
    func touch(_ id: UInt64, pages: Int) {
        let view: PageBytes = bytes(id, pages: pages)
        // SAFETY: each offset is inside the view.
        for offset in stride(from: 0, to: view.count, by: 4096) { martlet_touch(view.base + offset) }
    }

    private func range(_ id: UInt64, _ pages: Int) -> Range<Int> { Int(id) * pageSize..<(Int(id) + pages) * pageSize }
}

/// A bitmap of the pages whose checksums have been verified recently, so that reads need not verify them again. Readers
/// on any thread test and set its bits.
///
/// SAFETY: the words below `covered` are initialized, and are only accessed atomically. The other words are never
/// touched, so they take address space but no memory.
final class VerifiedPages: @unchecked Sendable {
    private let words: UnsafeMutablePointer<Atomic<UInt64>>
    private let capacity: Int
    private let covered: Atomic<Int> = Atomic(0)

    /// - Parameter capacity: the most pages that the file can have.
    init(capacity: Int) {
        self.capacity = capacity / 64 + 1
        // SAFETY: `deinit` frees the memory.
        words = .allocate(capacity: self.capacity)
    }

    deinit { words.deallocate() }

    /// Extends the bitmap to all pages below `pageCount`. Only the database's single writer calls this.
    func cover(_ pageCount: UInt64) {
        let start = covered.load(ordering: .relaxed)
        let end = min(capacity, Int(pageCount / 64) + 1)
        guard start < end else { return }
        for index in start..<end { (words + index).initialize(to: Atomic(0)) }
        covered.store(end, ordering: .releasing)
    }

    @inline(__always) func contains(_ id: UInt64) -> Bool {
        let index: Int = Int(truncatingIfNeeded: id / 64)
        return index < covered.load(ordering: .acquiring) && words[index].load(ordering: .relaxed) & 1 &<< id != 0
    }

    func insert(_ id: UInt64) {
        let index: Int = Int(id / 64)
        guard index < covered.load(ordering: .acquiring) else { return }
        words[index].bitwiseOr(1 &<< id, ordering: .relaxed)
    }

    func removeAll() {
        for index in 0..<covered.load(ordering: .acquiring) { words[index].store(0, ordering: .relaxed) }
    }
}

/// An append-only buffer for the keys and values of an in-memory node. A view into it is valid until the next append.
final class GrowingBytes {
    private var base: UnsafeMutableRawPointer
    private var capacity: Int
    private(set) var count = 0

    init(capacity: Int) {
        self.capacity = max(64, capacity)
        // SAFETY: this object owns the memory, and frees it in `deinit` or `reserve`.
        base = .allocate(byteCount: self.capacity, alignment: 16)
    }

    deinit { base.deallocate() }

    /// Appends a copy and returns its offset. `bytes` must not be a view into this buffer.
    func append(_ bytes: PageBytes) -> Int {
        assert(bytes.base + bytes.count <= base || bytes.base >= base + capacity, "growing would free the source")
        let start = count
        reserve(start + bytes.count)
        // SAFETY: `reserve` has ensured capacity for `bytes.count` bytes at `start`.
        bytes.copy(to: base + start)
        count += bytes.count
        return start
    }

    /// Replaces bytes in place.
    func overwrite(at start: Int, with bytes: PageBytes) {
        precondition(start >= 0 && start + bytes.count <= count)
        // SAFETY: the precondition keeps the copy inside the bytes written so far.
        bytes.copy(to: base + start)
    }

    @inline(__always) func slice(_ start: Int, _ length: Int) -> PageBytes {
        precondition(start >= 0 && length >= 0 && start <= count &- length)
        // SAFETY: the view lies inside the bytes written so far, and is used before the next append.
        return PageBytes(base: UnsafeRawPointer(base + start), count: length)
    }

    private func reserve(_ needed: Int) {
        guard needed > capacity else { return }
        let larger = max(needed, capacity * 2)
        // SAFETY: the old block is copied whole and freed once.
        let block = UnsafeMutableRawPointer.allocate(byteCount: larger, alignment: 16)
        block.copyMemory(from: base, byteCount: count)
        base.deallocate()
        base = block
        capacity = larger
    }
}

/// A block of memory in which pages are laid out before they are written.
///
/// SAFETY: one write transaction at a time owns a chunk: the database passes its chunks to the active writer.
final class PageChunk: @unchecked Sendable {
    let capacity: Int
    private let base: UnsafeMutableRawPointer

    init(capacity: Int) {
        precondition(capacity > 0, "a chunk has room for a page")
        self.capacity = capacity
        // This memory is deliberately not page-aligned. For an aligned allocation glibc looks for a larger block than
        // requested, so it could not reuse the block of a freed `PageChunk` for the next one.
        // SAFETY: `deinit` frees the memory.
        base = .allocate(byteCount: capacity, alignment: 16)
    }

    deinit { base.deallocate() }

    func writer(at offset: Int, count: Int) -> PageWriter {
        precondition(offset >= 0 && count > 0 && offset + count <= capacity)
        // SAFETY: the range lies inside the chunk, which the transaction retains until it ends.
        return PageWriter(base: base + offset, count: count)
    }

    func bytes(at offset: Int, count: Int) -> PageBytes {
        precondition(offset >= 0 && count >= 0 && offset + count <= capacity)
        // SAFETY: the range lies inside the chunk, which the caller retains. Only completely written pages are read.
        return PageBytes(base: UnsafeRawPointer(base + offset), count: count)
    }

    /// Writes `count` bytes from `offset` to the file.
    func write(from offset: Int, count: Int, to file: any DiskFile, at position: Int64) throws(DiskError) {
        precondition(offset >= 0 && count >= 0 && offset + count <= capacity)
        // SAFETY: the span ends with the call, and the chunk is alive through it.
        let buffer = UnsafeRawBufferPointer(start: base + offset, count: count)
        try file.write(buffer.bytes, at: position)
    }
}

/// Writes the bytes of one page and its overflow pages into a `PageChunk`, with bounds checks.
struct PageWriter {
    private let base: UnsafeMutableRawPointer
    let count: Int

    fileprivate init(base: UnsafeMutableRawPointer, count: Int) {
        self.base = base
        self.count = count
    }

    @inline(__always) func put<T: FixedWidthInteger & BitwiseCopyable>(_ value: T, at offset: Int) {
        precondition(offset >= 0 && offset <= count &- MemoryLayout<T>.size)
        // SAFETY: the precondition keeps the store inside the page.
        base.storeBytes(of: value.littleEndian, toByteOffset: offset, as: T.self)
    }

    @inline(__always) func put(_ bytes: RawSpan, at offset: Int) {
        bytes.withUnsafeBytes { buffer in
            // SAFETY: the span's memory does not move during the closure.
            if let start = buffer.baseAddress { put(PageBytes(base: start, count: buffer.count), at: offset) }
        }
    }

    @inline(__always) func put(_ bytes: PageBytes, at offset: Int) {
        precondition(offset >= 0 && offset <= count &- bytes.count)
        // SAFETY: the precondition keeps the copy inside the page.
        bytes.copy(to: base + offset)
    }

    /// The page as written so far.
    var bytes: PageBytes {
        // SAFETY: the view covers exactly this writer's memory, and the owner of this value is the page's only writer.
        PageBytes(base: UnsafeRawPointer(base), count: count)
    }

    /// Writes zeros from `offset` to the end, so that no bytes of an earlier use of the memory reach the file.
    func zero(from offset: Int) {
        precondition(offset >= 0 && offset <= count)
        // SAFETY: the precondition keeps `offset` inside the page, and the zeros end where the page ends.
        (base + offset).initializeMemory(as: UInt8.self, repeating: 0, count: count - offset)
    }
}
