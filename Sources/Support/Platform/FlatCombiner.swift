public import Base
public import Synchronization

/// Serialises access to a state. Callers post elements to a mailbox, and each *iteration* processes the waiting
/// elements against the state, usually on the thread of one of the callers.
///
/// A caller that posts while the state is free runs the iteration at once, on its own thread, so no other thread has to
/// be woken. A caller that posts while another thread holds the state leaves the element to that thread. This is flat
/// combining (Hendler, Incze, Shavit and Tzafrir, SPAA 2010). A dedicated thread runs the iterations that are due by
/// the clock, and those that a caller hands to it.
///
/// Invariants:
/// 1. An iteration runs under the lock of `guarded`: iterations exclude one another, and each sees the effects of the
///    one before it.
/// 2. A thread that releases the lock checks the mailbox afterwards. A caller that found the lock taken had put its
///    element into the mailbox before, so that check sees it.
/// 3. The dedicated thread sleeps no longer than until the deadline that the last iteration returned.
///
/// The methods are inlinable, because the state and the elements belong to other modules, and the code would otherwise
/// run unspecialised.
public final class FlatCombiner<State, Element: Sendable>: Sendable {
    /// Handles all elements that have arrived since the last iteration.
    /// - Returns: when to run the next iteration even if nothing arrives; nil for never.
    public typealias Iteration = @Sendable (inout State, _ batch: inout [Element], CallerLoad) -> Instant?

    @usableFromInline let core: FlatCombinerCore<State, Element>
    @usableFromInline let thread: any RunningThread

    /// - Parameters:
    ///   - name: the thread's name; the kernel keeps 15 bytes.
    ///   - limit: the most elements that may wait when one is offered; 0 if only `post` is used.
    ///   - state: owned by the combiner from here on.
    ///   - consecutiveIterations: how many iterations a caller runs, from the second on for other callers, before the
    ///     thread has to continue.
    ///   - iteration: gets the state and all elements that have arrived since the last iteration; also called, with an
    ///     empty batch, at the start and when the deadline that it returned has passed. Elements that it leaves in the
    ///     batch are dropped. Returns when to call it again even if nothing arrives; nil for never.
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

    /// Offers an element from outside. Its iteration may have run, on this thread or another, when the call returns.
    /// - Returns: false, and keeps nothing, if the mailbox is full or the combiner has stopped: the caller reports the
    ///   error.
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

    /// Posts internal work: accepted even if the mailbox is full. Dropped only after `stop`.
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

    /// Runs an iteration for elements posted with `.deferred`, unless another thread holds the state. Elements for
    /// which the dedicated thread has been woken are left to that thread.
    @inlinable public func runDeferred() {
        if core.hasDeferred.load(ordering: .relaxed), core.hasDeferred.exchange(false, ordering: .acquiring) {
            core.iterate(as: .busy)
        }
    }

    /// Waits for the state's lock, then runs iterations until the mailbox is empty.
    @inlinable public func catchUp() { core.catchUp() }

    /// Stops the combiner; call this only once. It ends the dedicated thread, and then, on the calling thread, drains
    /// the mailbox, calls `quiesce`, which must stop all other callers, drains what they have posted meanwhile, and
    /// calls `finish`.
    @inlinable public func stop(quiesce: (inout State) -> Void, finish: (inout State) -> Void) {
        core.stopping.store(true, ordering: .releasing)
        core.parker.unpark()
        thread.join()
        core.finish(quiesce: quiesce, finish: finish)
    }
}

/// Where the iteration for an element runs.
@frozen public enum IterationPlace: Sendable {
    /// The iteration runs on the caller's thread, unless another thread holds the state.
    case here
    /// The iteration runs on the combiner's dedicated thread, unless another thread holds the state.
    case thread
    /// The element waits for the next iteration on any thread. The caller must make sure that `runDeferred` is called.
    case deferred
}

/// Whether the thread that runs an iteration can do the work that the iteration defers.
@frozen public enum CallerLoad: Sendable {
    /// The calling thread has other work, so it does not do the deferred work.
    case busy
    /// The calling thread has no other work, so it does the deferred work after the iteration.
    case idle
}

/// The data that a `FlatCombiner`, its dedicated thread and its callers share.
@usableFromInline final class FlatCombinerCore<State, Element: Sendable>: Sendable {
    @usableFromInline let mailbox: Mailbox<Element>
    @usableFromInline let parker: any Parking
    @usableFromInline let stopping = Atomic<Bool>(false)
    /// Whether an element was posted with `.deferred` and `runDeferred` has not been called since. Release and acquire
    /// ordering ensure that the thread which clears the flag tries the lock after the post, as invariant 2 requires.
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

    /// Arranges the iteration for the first element of an empty mailbox.
    @inlinable func schedule(at place: IterationPlace, as load: CallerLoad) {
        switch place {
        case .here: iterate(as: load)
        case .thread: parker.unpark()
        case .deferred: hasDeferred.store(true, ordering: .releasing)
        }
    }

    /// Runs iterations on a caller's thread until the mailbox is empty or another thread holds the state.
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

/// The part of a `FlatCombiner` that its lock guards: the state, and the bookkeeping of its iterations.
@usableFromInline struct FlatCombinerState<State, Element: Sendable> {
    @usableFromInline var state: State
    @usableFromInline let iteration: FlatCombiner<State, Element>.Iteration
    @usableFromInline var batch: [Element] = []
    /// When the next iteration is due even if nothing arrives. The first one is due at once.
    @usableFromInline var deadline: Instant? = Instant(nanoseconds: 0)
    /// The deadline until which the dedicated thread sleeps.
    @usableFromInline var threadDeadline: Instant?
    @usableFromInline var hasEnded = false

    @inlinable init(
        state: State,
        iteration: @escaping FlatCombiner<State, Element>.Iteration
    ) {
        self.state = state
        self.iteration = iteration
    }

    /// Runs one iteration for all waiting elements; none if the mailbox is empty.
    /// - Returns: whether the thread has to be woken because the deadline is now earlier.
    @inlinable mutating func iterate(from mailbox: Mailbox<Element>, as load: CallerLoad) -> Bool {
        if hasEnded { return false }
        mailbox.drain(into: &batch)
        if batch.isEmpty { return false }
        iterate(as: load)
        guard let deadline, threadDeadline.map({ deadline < $0 }) ?? true else { return false }
        threadDeadline = deadline
        return true
    }

    /// Runs one iteration if elements wait or the deadline has passed.
    /// - Returns: until when the thread may sleep.
    @inlinable mutating func iterateOnThread(from mailbox: Mailbox<Element>, at now: Instant) -> Instant? {
        assert(!hasEnded, "the thread must have ended before the state does")
        mailbox.drain(into: &batch)
        if !batch.isEmpty || deadline.map({ $0 <= now }) ?? false { iterate(as: .busy) }
        threadDeadline = deadline
        return deadline
    }

    /// Runs iterations until the mailbox is empty.
    @inlinable mutating func drain(_ mailbox: Mailbox<Element>) {
        while !hasEnded, !mailbox.isEmpty { _ = iterate(from: mailbox, as: .busy) }
    }

    @inlinable mutating func iterate(as load: CallerLoad) {
        deadline = iteration(&state, &batch, load)
        batch.removeAll(keepingCapacity: true)
    }
}
