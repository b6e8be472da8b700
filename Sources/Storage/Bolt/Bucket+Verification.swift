extension Bucket {
    /// Calls `body` with the value of `key`, like ``withValue(for:_:)``, but relies on no earlier verification of its
    /// page. Use it for a value that is written again, or that decides what is written.
    ///
    /// The page is verified after the call, so that the verification covers the bytes that `body` has seen.
    /// - Returns: false if the key is missing or names a bucket.
    /// - Throws: `.corrupted` for a damaged page. The caller must then discard what `body` has read.
    /// - Complexity: O(log n) and the size of the value's leaf.
    package func withVerifiedValue(for key: Span<UInt8>, _ body: (Span<UInt8>) -> Void) throws(BoltError) -> Bool {
        defer { withExtendedLifetime(transaction) {} }
        let root: Page = try root()
        return try withBytes(key) { (key) throws(BoltError) -> Bool in
            var version: DatabaseVersion = transaction.version
            guard let (page, element) = try version.find(key, from: root), !element.isBucket else {
                // Damage to any page on the way may have hidden the key.
                version.verifiesEveryRead = true
                _ = try version.find(key, from: try place.page(in: version))
                return false
            }
            try page.value(element).withSpan { (value) throws(BoltError) in body(value) }
            // The page of an inline bucket is only a part of the page that has the checksum.
            try version.verify(page.id, try version.unverifiedPage(page.id).bytes)
            return true
        }
    }
}
