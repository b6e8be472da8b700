public import Platform
internal import Synchronization

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Musl
#endif

/// A running kernel thread. Detached if the handle is deinitialised before `join`.
public final class ThreadHandle: RunningThread, @unchecked Sendable {
    // SAFETY: `thread` is set once before the handle is handed out; `joined` is atomic.
    private let thread: pthread_t
    private let joined = Atomic<Bool>(false)

    fileprivate init(_ thread: pthread_t) { self.thread = thread }

    deinit {
        if !joined.load(ordering: .relaxed) { pthread_detach(thread) }
    }

    /// Waits until the thread's body has returned. Calls after the first return at once. Traps if a thread joins
    /// itself.
    public func join() {
        precondition(pthread_equal(thread, pthread_self()) == 0, "a thread cannot wait for itself")
        if joined.exchange(true, ordering: .relaxed) { return }
        let result = pthread_join(thread, nil)
        precondition(result == 0, "pthread_join: \(result)")
    }
}

/// The name and the body of a new thread.
private final class ThreadStart {
    let name: String
    let body: () -> Void

    init(name: String, body: @escaping () -> Void) {
        self.name = name
        self.body = body
    }
}

/// Starts a thread that runs `body`.
/// - Parameters:
///   - name: shown by `top -H` and debuggers; the kernel keeps 15 bytes.
///   - body: owns its captures; no other thread may use them.
/// - Throws: `EAGAIN` if the process may have no more threads.
public func spawnThread(named name: String, body: sending @escaping () -> Void) throws(DiskError) -> ThreadHandle {
    let start = Unmanaged.passRetained(ThreadStart(name: name, body: body))
    #if canImport(Glibc)
        var thread = pthread_t()
    #else
        var thread: pthread_t! = nil
    #endif
    // SAFETY: the pointer is the retained ThreadStart above; the new thread takes over that one reference.
    let result = pthread_create(
        &thread, nil,
        { raw in
            guard let raw else { return nil }
            let start = Unmanaged<ThreadStart>.fromOpaque(raw).takeRetainedValue()
            nameCurrentThread(start.name)
            start.body()
            return nil
        }, start.toOpaque())
    guard result == 0 else {
        start.release()
        throw systemError(result, "pthread_create", name)
    }
    return ThreadHandle(thread)
}

/// Sets the calling thread's name, and ignores errors. It writes to `/proc`, because the Swift import of pthread.h
/// omits `pthread_setname_np`.
private func nameCurrentThread(_ name: String) {
    // Use a plain `write`, because this /proc file refuses a write at an offset.
    let file: Int32 = open("/proc/thread-self/comm", O_WRONLY | O_CLOEXEC)
    guard file >= 0 else { return }
    _ = write(file, name, min(name.utf8.count, 15))
    close(file)
}
