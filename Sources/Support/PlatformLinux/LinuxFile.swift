internal import Base
internal import CMartletFileSystem
internal import Glibc
internal import Platform
internal import Synchronization

/// An open file descriptor.
///
/// Any thread may close the file while others are inside a call: `uses` counts the calls, and the last one closes the
/// descriptor, so that no call can reach another file under a reused number.
final class LinuxFile: DiskFile {
    let path: String
    private let descriptor: Int32
    /// The number of running calls, plus `closedMark` once the file is closed.
    private let uses = Atomic<Int>(0)
    private static let closedMark = 1 << 40
    /// The most buffers that one `pwritev` call accepts (`IOV_MAX`).
    private static let mostVectors: Int = 1024

    init(descriptor: Int32, path: String) {
        self.descriptor = descriptor
        self.path = path
    }

    deinit {
        if uses.load(ordering: .acquiring) & LinuxFile.closedMark == 0 { unlockAndClose() }
    }

    private func use<R>(_ operation: String, _ body: (Int32) throws(DiskError) -> R) throws(DiskError) -> R {
        let before = uses.add(1, ordering: .acquiringAndReleasing).oldValue
        defer {
            if uses.subtract(1, ordering: .acquiringAndReleasing).newValue == LinuxFile.closedMark { release() }
        }
        guard before & LinuxFile.closedMark == 0 else { throw DiskError(.closed, operation: operation, path: path) }
        return try body(descriptor)
    }

    /// Closes the descriptor once the file is closed and no call is running. Of several callers only one succeeds.
    private func release() {
        let (won, _) = uses.compareExchange(
            expected: LinuxFile.closedMark, desired: LinuxFile.closedMark * 2 + LinuxFile.closedMark,
            ordering: .acquiringAndReleasing)
        if won { unlockAndClose() }
    }

    /// Releases the locks explicitly: a mapping, or a child process between `fork` and `exec`, keeps the open file
    /// description alive, and with it the locks.
    private func unlockAndClose() {
        _ = flock(descriptor, LOCK_UN)
        var whole = wholeFile(F_UNLCK)
        _ = fcntl(descriptor, openFileDescriptionSetLock, &whole)
        Glibc.close(descriptor)
    }

    func size() throws(DiskError) -> Int64 {
        try use("fstat") { descriptor throws(DiskError) in
            var status = stat()
            guard fstat(descriptor, &status) == 0 else { throw lastError("fstat", path) }
            return Int64(status.st_size)
        }
    }

    func isDirectory() throws(DiskError) -> Bool {
        try use("fstat") { descriptor throws(DiskError) in
            var status = stat()
            guard fstat(descriptor, &status) == 0 else { throw lastError("fstat", path) }
            return status.st_mode & S_IFMT == S_IFDIR
        }
    }

    func read(at offset: Int64, count: Int) throws(DiskError) -> [UInt8] {
        precondition(offset >= 0 && count >= 0)
        return try use("read") { descriptor throws(DiskError) in
            var failure: DiskError?
            let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, done in
                // SAFETY: the buffer has `count` bytes.
                let memory = UnsafeMutableRawBufferPointer(UnsafeMutableBufferPointer(rebasing: buffer[..<count]))
                (done, failure) = fill(memory, from: descriptor, at: offset)
            }
            if let failure { throw failure }
            return bytes
        }
    }

    func read(at offset: Int64, count: Int, into output: inout OutputRawSpan) throws(DiskError) {
        precondition(offset >= 0 && count >= 0 && output.freeCapacity >= count)
        try use("read") { descriptor throws(DiskError) in
            var failure: DiskError?
            output.withUnsafeMutableBytes { buffer, initialized in
                // SAFETY: the precondition says that `count` bytes are free after the initialised ones.
                let memory = UnsafeMutableRawBufferPointer(rebasing: buffer[initialized..<initialized + count])
                let done: Int
                (done, failure) = fill(memory, from: descriptor, at: offset)
                initialized += done
            }
            if let failure { throw failure }
        }
    }

    /// Reads until the memory is full or the file ends.
    /// - Returns: the number of bytes read, and the error that ended the read, if any.
    private func fill(
        _ memory: UnsafeMutableRawBufferPointer, from descriptor: Int32, at offset: Int64
    ) -> (Int, DiskError?) {
        var done = 0
        while done < memory.count {
            // SAFETY: `done` < the buffer's size, and at most the rest of it is written.
            let n = retryingInterrupts {
                pread(descriptor, memory.baseAddress! + done, memory.count - done, off_t(offset) + done)
            }
            if n == 0 { break }
            guard n > 0 else { return (done, lastError("read", path)) }
            done += n
        }
        return (done, nil)
    }

    func write(_ bytes: RawSpan, at offset: Int64) throws(DiskError) {
        precondition(offset >= 0)
        try use("write") { descriptor throws(DiskError) in
            var failure: DiskError?
            // SAFETY: the span's memory is only read, and only inside the closure.
            bytes.withUnsafeBytes { buffer in
                var done = 0
                while done < buffer.count {
                    let rest = UnsafeRawBufferPointer(rebasing: buffer[done...])
                    let n = retryingInterrupts {
                        pwrite(descriptor, rest.baseAddress, rest.count, off_t(offset) + done)
                    }
                    guard n > 0 else {
                        failure = n == 0 ? systemError(EIO, "write", path) : lastError("write", path)
                        return
                    }
                    done += n
                }
            }
            if let failure { throw failure }
        }
    }

    func write(pieces: GatheredBytes, at offset: Int64) throws(DiskError) {
        precondition(offset >= 0)
        var count: Int = 0
        pieces.forEachPiece(of: 0..<pieces.count) { _ in count += 1 }
        // SAFETY: the pieces are arrays, whose memory stays where it is while `pieces` holds them. It is only read.
        defer { extendLifetime(pieces) }
        let failure: DiskError? = withUnsafeTemporaryAllocation(of: iovec.self, capacity: count) { vectors in
            var next: Int = 0
            pieces.forEachPiece(of: 0..<pieces.count) { piece in
                let vector: iovec = piece.withUnsafeBytes {
                    iovec(iov_base: .init(mutating: $0.baseAddress), iov_len: $0.count)
                }
                vectors.initializeElement(at: next, to: vector)
                next += 1
            }
            do throws(DiskError) { try write(vectors.extracting(..<count), at: offset) } catch { return error }
            return nil
        }
        if let failure { throw failure }
    }

    /// Writes all buffers in `vectors` at `offset`. After a short write it modifies `vectors` to skip the bytes already
    /// written.
    private func write(_ vectors: UnsafeMutableBufferPointer<iovec>, at offset: Int64) throws(DiskError) {
        try use("write") { descriptor throws(DiskError) in
            var next = 0
            var done = 0
            while next < vectors.count {
                // SAFETY: the call reads no more vectors than are left.
                let rest: UnsafeMutableBufferPointer<iovec> = vectors.extracting(next...)
                var written: Int = retryingInterrupts {
                    pwritev(
                        descriptor, rest.baseAddress, Int32(min(rest.count, Self.mostVectors)), off_t(offset) + done)
                }
                guard written > 0 else {
                    throw written == 0 ? systemError(EIO, "write", path) : lastError("write", path)
                }
                done += written
                while next < vectors.count, written >= vectors[next].iov_len {
                    written -= vectors[next].iov_len
                    next += 1
                }
                // SAFETY: fewer bytes were written than this vector has.
                if written > 0 {
                    vectors[next] = iovec(
                        iov_base: vectors[next].iov_base?.advanced(by: written),
                        iov_len: vectors[next].iov_len - written)
                }
            }
        }
    }

    func makeAppender() -> (any DiskAppender)? {
        openDirectly(O_RDWR).map(DirectAppender.init)
    }

    func makeUncachedReader() -> (any UncachedReader)? { openDirectly(O_RDONLY) }

    private func openDirectly(_ access: Int32) -> DirectFile? {
        try? use("open") { descriptor throws(DiskError) in DirectFile(of: descriptor, path: path, access: access) }
    }

    func syncData() throws(DiskError) {
        try use("fdatasync") { descriptor throws(DiskError) in
            guard retryingInterrupts({ fdatasync(descriptor) }) == 0 else { throw lastError("fdatasync", path) }
        }
    }

    func sync() throws(DiskError) {
        try use("fsync") { descriptor throws(DiskError) in
            guard retryingInterrupts({ fsync(descriptor) }) == 0 else { throw lastError("fsync", path) }
        }
    }

    func releaseCache(upTo end: Int64) {
        _ = try? use("fadvise") { descriptor throws(DiskError) in
            posix_fadvise(descriptor, 0, off_t(end), POSIX_FADV_DONTNEED)
        }
    }

    /// Returns whether the byte at `offset` is in the page cache. Also returns true if the file system cannot tell, as
    /// with NFS and FUSE.
    func isCached(at offset: Int) -> Bool {
        let answer: Bool? = try? use("read") { descriptor throws(DiskError) in
            martlet_read_if_cached(descriptor, offset) >= 0 || errno != EAGAIN
        }
        return answer ?? true
    }

    /// Sets `O_NOATIME`, so that reads do not update the inode, which may wait for the journal. Only the file's owner
    /// may set this flag.
    func keepAccessTime() {
        _ = try? use("fcntl") { descriptor throws(DiskError) in
            fcntl(descriptor, F_SETFL, fcntl(descriptor, F_GETFL) | __O_NOATIME)
        }
    }

    func allocate(upTo length: Int64) throws(DiskError) {
        try use("fallocate") { descriptor throws(DiskError) in
            var status: stat = stat()
            guard fstat(descriptor, &status) == 0 else { throw lastError("fstat", path) }
            // XFS demands free space for the whole range, also for the blocks that the file has.
            let start: off_t = off_t(status.st_blocks) * 512 >= status.st_size ? status.st_size : 0
            guard start < length else {
                guard isReadOnly(descriptor) else { return }
                throw systemError(EBADF, "fallocate", path)
            }
            if retryingInterrupts({ fallocate(descriptor, 0, start, off_t(length) - start) }) == 0 { return }
            guard errno == EOPNOTSUPP || errno == ENOSYS else { throw lastError("fallocate", path) }
            // Without `fallocate`, just extend the file, as etcd does. `posix_fallocate` would write to each block,
            // which takes minutes.
            if status.st_size < length { try truncate(to: length) }
        }
    }

    func truncate(to length: Int64) throws(DiskError) {
        try use("truncate") { descriptor throws(DiskError) in
            guard retryingInterrupts({ ftruncate(descriptor, off_t(length)) }) == 0 else {
                throw lastError("truncate", path)
            }
        }
    }

    /// Whether the file is unlinked and open only here. The check takes a write lease, which the kernel grants only to
    /// a file's sole open description (fcntl(2), "Leases").
    var isOrphan: Bool {
        let answer: Bool? = try? use("fcntl") { descriptor throws(DiskError) in
            var status: stat = stat()
            guard fstat(descriptor, &status) == 0, status.st_nlink == 0 else { return false }
            // If someone opens the file while this process holds a write lease (`F_SETLEASE`), the kernel sends SIGIO,
            // which is fatal. Ask for SIGURG instead, which is ignored.
            guard fcntl(descriptor, setSignal, SIGURG) == 0, fcntl(descriptor, setLease, F_WRLCK) == 0 else {
                return false
            }
            return fcntl(descriptor, setLease, F_UNLCK) == 0
        }
        return answer ?? false
    }

    func lock(_ kind: LockKind) throws(DiskError) {
        try use("lock") { descriptor throws(DiskError) in
            // NFS 4 gives an exclusive lock only to a descriptor that may write.
            let isShared: Bool = isReadOnly(descriptor)
            var whole: flock = wholeFile(isShared ? F_RDLCK : F_WRLCK)
            let result: Int32 = retryingInterrupts {
                if kind == .openFileDescription {
                    let result: Int32 = fcntl(descriptor, openFileDescriptionSetLock, &whole)
                    // EINVAL means that `F_OFD_SETLK` is unsupported, as before Linux 3.15 and in some sandboxes. Fall
                    // back to `flock` then, as etcd does.
                    if result == 0 || errno != EINVAL { return result }
                }
                return flock(descriptor, (isShared ? LOCK_SH : LOCK_EX) | LOCK_NB)
            }
            let name: String = kind == .flock ? "flock" : "fcntl"
            // SMB reports a lock conflict as EACCES. EAGAIN means a conflict only here: at other calls, SMB uses it for
            // a server that does not answer.
            guard result == 0 || errno == EACCES || errno == EAGAIN else { throw lastError(name, path) }
            if result != 0 || hasLostPath(descriptor) { throw DiskError(.locked, operation: name, path: path) }
        }
    }

    /// Whether the file has been replaced or removed since it was opened, as the former holder of its lock may do. The
    /// lock then guards nothing.
    private func hasLostPath(_ descriptor: Int32) -> Bool {
        var own = stat()
        var named = stat()
        guard stat(path, &named) == 0 else { return errno == ENOENT }
        return fstat(descriptor, &own) == 0 && own.st_ino != named.st_ino
    }

    func map(capacity: Int) throws(DiskError) -> any DiskMapping {
        precondition(capacity > 0)
        return try use("mmap") { descriptor throws(DiskError) in
            guard let base = mmap(nil, capacity, PROT_READ, MAP_SHARED, descriptor, 0), base != MAP_FAILED else {
                throw lastError("mmap", path)
            }
            // SAFETY: `base` is a new mapping of `capacity` bytes, and only `LinuxMapping` unmaps it.
            return LinuxMapping(of: self, base: UnsafeRawPointer(base), capacity: capacity)
        }
    }

    func close() throws(DiskError) {
        let before = uses.bitwiseOr(LinuxFile.closedMark, ordering: .acquiringAndReleasing).oldValue
        guard before & LinuxFile.closedMark == 0 else { throw DiskError(.closed, operation: "close", path: path) }
        if before == 0 { release() }
    }
}

private func isReadOnly(_ descriptor: Int32) -> Bool { fcntl(descriptor, F_GETFL) & O_ACCMODE == O_RDONLY }

/// `F_OFD_SETLK`, which the Swift import of fcntl.h omits.
private let openFileDescriptionSetLock: Int32 = 37
/// `F_SETSIG` and `F_SETLEASE`, which the Swift import of fcntl.h omits.
private let setSignal: Int32 = 10
private let setLease: Int32 = 1024

/// A lock of the given type (`F_RDLCK`, `F_WRLCK`, `F_UNLCK`) on the whole file, including bytes appended later.
private func wholeFile(_ type: Int32) -> flock {
    var range = flock()
    range.l_type = Int16(type)
    range.l_whence = Int16(SEEK_SET)
    return range
}
