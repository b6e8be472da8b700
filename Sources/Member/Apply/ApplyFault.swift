/// Faults that can be injected in a debug build. In a release build `Applier.has(_:)` is the constant false.
package enum ApplyFault: Sendable {
    /// Stores the applied index with every eighth entry only.
    case storeIndexLate
    /// Applies changes without a check of the user's permissions.
    case trustProposer
}

extension Applier {
    @inline(__always) func has(_ fault: ApplyFault) -> Bool {
        #if DEBUG
            self.fault == fault
        #else
            false
        #endif
    }
}
