public import Base
public import Synchronization

/// Serialises access to a mutable state. Callers post elements to a queue, the *mailbox*. An *iteration* is one call of
/// a closure with the state and all waiting elements, usually on the thread of one of the callers.
///
/// A caller that posts while the state is free runs the iteration at once, on its own thread, so no other thread has to
/// be woken. A caller that posts while another thread holds the state leaves the element to that thread. This is flat
/// combining (Hendler, Incze, Shavit and Tzafrir, SPAA 2010). A dedicated thread runs the iterations that are due by
/// the clock, and those that a caller hands to it.
///
/// Invariants:
/// 1. An iteration runs under the state's lock: iterations exclude one another, and each sees the effects of the one
///    before it.
/// 2. A thread that releases the lock checks the mailbox afterwards. A caller adds its element before it tries the
///    lock, so if the lock was taken, that check sees the element.
/// 3. The dedicated thread never sleeps past the deadline that the last iteration returned.
///
/// The methods are inlinable, because the state and the elements belong to other modules, and the code would otherwise
/// run unspecialised.
public final class FlatCombiner<State, Element: Sendable>: Sendable {
    /// The closure that updates the state with all elements that have arrived since its last call.
    /// - Returns: when to call it again even if nothing arrives; nil for never.
    public typealias Iteration = @Sendable (inout State, _ batch: inout [Element], CallerLoad) -> Instant?

    @usableFromInline let core: FlatCombinerCore<State, Element>
    @usableFromInline let thread: any RunningThread

    /// Creates a combiner, and starts its dedicated thread.
    /// - Parameters:
    ///   - name: the dedicated thread's name; the kernel keeps 15 bytes.
    ///   - limit: the most waiting elements that `offer` allows; 0 if only `post` is used.
    ///   - state: owned by the combiner from here on.
    ///   - consecutiveIterations: how many batches a caller processes in a row before the dedicated thread takes over.
    ///     The batches after the first hold other callers' elements.
    ///   - iteration: processes a batch, which is all elements that have arrived since its last call. It returns a
    ///     deadline for its next call, or nil for none. It is also called with an empty batch at the start and at that
    ///     deadline. Elements that it leaves in the batch are dropped.
    @inlinable public init(
        named name: String, limit: Int, threads: any Threads, clock: any Clock, state: sending State,
        consecutiveIterations: Int = 4, iteration: @escaping Iteration
    ) throws(DiskError) {
        let core = FlatCombinerCore(
            state: state, iteration: iteration, consecutiveIterations: consecutiveIterations, limit: limit,
            parker: threads.makeParker(), clock: clock)
        self.core = core
        thread = try threads.spawn(named: name) { core.runThread() }
    }

    /// Adds an element, subject to the queue's limit. The element may already have been processed when this returns, on
    /// this thread or another.
    /// - Returns: false if the queue is full or the combiner has stopped. The element is then dropped, and the caller
    ///   must report the error.
    @inlinable public func offer(
        _ element: consuming sending Element, at place: IterationPlace = .here, as load: CallerLoad = .busy
    ) -> Bool {
        switch core.mailbox.offer(contentsOf: CollectionOfOne(element)) {
        case .refused: return false
        case .behindOthers: return true
        case .first:
            core.schedule(at: place, as: load)
            return true
        }
    }

    /// Adds an element even if the queue is full. Use it for the server's own work. The element is dropped only after
    /// `stop`.
    @inlinable public func post(
        _ element: consuming sending Element, at place: IterationPlace = .here, as load: CallerLoad = .busy
    ) {
        post(contentsOf: CollectionOfOne(element), at: place, as: load)
    }

    /// Posts all elements, in order.
    @inlinable public func post(
        contentsOf batch: some Collection<Element>, at place: IterationPlace = .here, as load: CallerLoad = .busy
    ) {
        if core.mailbox.post(contentsOf: batch) { core.schedule(at: place, as: load) }
    }

    /// Processes the elements that were posted with `.deferred`, unless another thread holds the lock. If the
    /// combiner's dedicated thread has already been woken for them, they are left to that thread.
    @inlinable public func runDeferred() {
        if core.hasDeferred.load(ordering: .relaxed), core.hasDeferred.exchange(false, ordering: .acquiring) {
            core.iterate(as: .busy)
        }
    }

    /// Waits for the state's lock, then processes queued elements on the calling thread until none is left.
    @inlinable public func catchUp() { core.catchUp() }

    /// Stops the combiner. Call this only once. It ends the dedicated thread, and then does this on the calling thread:
    /// 1. It processes the queued elements.
    /// 2. It calls `quiesce`, which must stop all other callers.
    /// 3. It processes the elements that those callers have posted meanwhile.
    /// 4. It calls `finish`.
    @inlinable public func stop(quiesce: (inout State) -> Void, finish: (inout State) -> Void) {
        core.stopping.store(true, ordering: .releasing)
        core.parker.unpark()
        thread.join()
        core.finish(quiesce: quiesce, finish: finish)
    }
}

/// The thread on which a `FlatCombiner` processes a posted element.
@frozen public enum IterationPlace: Sendable {
    /// The caller's thread processes the element, unless another thread holds the combiner's lock.
    case here
    /// The combiner's dedicated thread processes the element, unless another thread holds the combiner's lock.
    case thread
    /// The element waits until any thread processes the next batch. The caller must make sure that `runDeferred` is
    /// called.
    case deferred
}

/// Whether the thread that processes a `FlatCombiner`'s batch has time for the follow-up work that the batch creates.
@frozen public enum CallerLoad: Sendable {
    /// The calling thread has other work, so it does not do the batch's follow-up work.
    case busy
    /// The calling thread has no other work, so it does the follow-up work itself after the batch.
    case idle
}

/// The data that a `FlatCombiner`, its dedicated thread and its callers share.
@usableFromInline final class FlatCombinerCore<State, Element: Sendable>: Sendable {
    @usableFromInline let mailbox: Mailbox<Element>
    @usableFromInline let parker: any Parking
    @usableFromInline let stopping = Atomic<Bool>(false)
    /// Whether an element was posted with `.deferred` and `runDeferred` has not been called since. With release and
    /// acquire ordering, the thread that clears this flag tries the lock only after the element is queued. So whichever
    /// thread holds the lock will see the element.
    @usableFromInline let hasDeferred = Atomic<Bool>(false)
    @usableFromInline let clock: any Clock
    @usableFromInline let guarded: Mutex<FlatCombinerState<State, Element>>

    @usableFromInline let consecutiveIterations: Int

    @inlinable init(
        state: sending State,
        iteration: @escaping FlatCombiner<State, Element>.Iteration,
        consecutiveIterations: Int, limit: Int, parker: any Parking, clock: any Clock
    ) {
        precondition(consecutiveIterations > 0, "a caller runs at least one iteration")
        self.consecutiveIterations = consecutiveIterations
        mailbox = Mailbox(limit: limit)
        self.parker = parker
        self.clock = clock
        guarded = Mutex(FlatCombinerState(state: state, iteration: iteration))
    }

    /// Arranges for an element to be processed after it was added to an empty queue.
    @inlinable func schedule(at place: IterationPlace, as load: CallerLoad) {
        switch place {
        case .here: iterate(as: load)
        case .thread: parker.unpark()
        case .deferred: hasDeferred.store(true, ordering: .releasing)
        }
    }

    /// Processes batches on a caller's thread until the queue is empty or another thread holds the lock. After
    /// `consecutiveIterations` batches, the dedicated thread takes over.
    @inlinable func iterate(as load: CallerLoad) {
        for _ in 0..<consecutiveIterations {
            guard let isEarlier = guarded.withLockIfAvailable({ $0.iterate(from: mailbox, as: load) }) else { return }
            if isEarlier { parker.unpark() }
            if mailbox.isEmpty { return }
        }
        parker.unpark()
    }

    @inlinable func runThread() {
        while !stopping.load(ordering: .acquiring) {
            let deadline = guarded.withLock { $0.iterateOnThread(from: mailbox, at: clock.now()) }
            if mailbox.isEmpty { parker.park(until: deadline) }
        }
    }

    @inlinable func catchUp() {
        guarded.withLock { $0.drain(mailbox) }
    }

    @inlinable func finish(quiesce: (inout State) -> Void, finish: (inout State) -> Void) {
        guarded.withLock { guarded in
            precondition(!guarded.hasEnded, "the combiner is stopped twice")
            guarded.drain(mailbox)
            quiesce(&guarded.state)
            guarded.drain(mailbox)
            mailbox.close()
            finish(&guarded.state)
            guarded.hasEnded = true
        }
    }
}

/// The part of a `FlatCombiner` that its lock guards: the state, and the bookkeeping for processing batches.
@usableFromInline struct FlatCombinerState<State, Element: Sendable> {
    @usableFromInline var state: State
    @usableFromInline let iteration: FlatCombiner<State, Element>.Iteration
    @usableFromInline var batch: [Element] = []
    /// When `iteration` must next be called even if nothing arrives. The first call is due at once.
    @usableFromInline var deadline: Instant? = Instant(nanoseconds: 0)
    /// The deadline until which the combiner's dedicated thread sleeps.
    @usableFromInline var threadDeadline: Instant?
    @usableFromInline var hasEnded = false

    @inlinable init(
        state: State,
        iteration: @escaping FlatCombiner<State, Element>.Iteration
    ) {
        self.state = state
        self.iteration = iteration
    }

    /// Processes all waiting elements as one batch. Does nothing if there are none.
    /// - Returns: whether the combiner's dedicated thread must be woken, because its deadline has become earlier.
    @inlinable mutating func iterate(from mailbox: Mailbox<Element>, as load: CallerLoad) -> Bool {
        if hasEnded { return false }
        mailbox.drain(into: &batch)
        if batch.isEmpty { return false }
        iterate(as: load)
        guard let deadline, threadDeadline.map({ deadline < $0 }) ?? true else { return false }
        threadDeadline = deadline
        return true
    }

    /// Processes one batch on the combiner's dedicated thread, if elements are waiting or the deadline has passed.
    /// - Returns: the time until which that thread may sleep.
    @inlinable mutating func iterateOnThread(from mailbox: Mailbox<Element>, at now: Instant) -> Instant? {
        assert(!hasEnded, "the thread must have ended before the state does")
        mailbox.drain(into: &batch)
        if !batch.isEmpty || deadline.map({ $0 <= now }) ?? false { iterate(as: .busy) }
        threadDeadline = deadline
        return deadline
    }

    /// Processes batches until `mailbox` is empty.
    @inlinable mutating func drain(_ mailbox: Mailbox<Element>) {
        while !hasEnded, !mailbox.isEmpty { _ = iterate(from: mailbox, as: .busy) }
    }

    @inlinable mutating func iterate(as load: CallerLoad) {
        deadline = iteration(&state, &batch, load)
        batch.removeAll(keepingCapacity: true)
    }
}
