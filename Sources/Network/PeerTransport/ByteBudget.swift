/// Bytes that several connections may hold together.
package struct ByteBudget {
    private let limit: Int
    package private(set) var held = 0

    package init(limit: Int) { self.limit = limit }

    /// Counts bytes until they are released with ``release(_:)``.
    /// - Returns: false when there is no room; nothing is counted then.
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
