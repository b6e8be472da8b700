/// Limits the total number of bytes that several connections hold.
package struct ByteBudget {
    private let limit: Int
    package private(set) var held = 0

    package init(limit: Int) { self.limit = limit }

    /// Counts bytes until they are released with ``release(_:)``.
    /// - Returns: false if the bytes would exceed the limit. Nothing is counted then.
    package mutating func reserve(_ bytes: Int) -> Bool {
        guard bytes <= limit - held else { return false }
        held += bytes
        return true
    }

    package mutating func release(_ bytes: Int) {
        held -= bytes
        precondition(held >= 0, "more bytes given back than were held")
    }
}
