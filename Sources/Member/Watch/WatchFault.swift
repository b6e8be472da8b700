/// Faults that can be injected in a debug build, to show that the tests' checks of watch histories detect them.
///
/// Each is a plausible bug of a watch implementation; etcd has had some of them. In a release build
/// `WatchLimits.has(_:)` is the constant false.
package enum WatchFault: String, Sendable, CaseIterable {
    /// A watch skips the changes that it could not receive while its stream was full.
    case loseOnResync
    /// A watch whose stream is full continues one revision too early, and so repeats events.
    case repeatOnResync
    /// A large response is split anywhere, even if the client does not allow fragments, and without the fragment flag.
    case cutRevisions
    /// A progress notification reports the store's revision, not the revision up to which the watches have received
    /// events.
    case progressAhead
    /// A watch receives its history before `created`.
    case eventsBeforeCreated
    /// A watch for new changes begins after the last revision that was sent to watches, which may be older than the
    /// store's current revision.
    case beginTooEarly
    /// A watch whose history has been compacted continues after the gap.
    case passOverCompacted
}

extension WatchLimits {
    @inline(__always) func has(_ fault: WatchFault) -> Bool {
        #if DEBUG
            self.fault == fault
        #else
            false
        #endif
    }
}
