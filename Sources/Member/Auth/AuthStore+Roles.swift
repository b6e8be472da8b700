package import MartletMVCC

extension AuthStore {
    /// Returns the keys that the permissions of these roles let a user read. Takes O(p log p) for p permissions.
    package func readableKeys(ofRoles names: [[UInt8]]) -> KeyRangeSet {
        let permissions: [Permission] = names.flatMap { role($0)?.permissions ?? [] }
        return KeyRangeSet(permissions.filter(\.kind.allowsReads).map { KeyRange(key: $0.key, rangeEnd: $0.rangeEnd) })
    }
}
