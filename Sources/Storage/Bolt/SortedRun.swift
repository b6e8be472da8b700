public import Base

/// A batch of keys with values in one block of bytes, the keys strictly ascending.
///
/// Fill it, pass it to `WriteTransaction.putSorted`, empty it with `removeAll(keepingCapacity:)` and reuse it. In a
/// batch of keys to delete the values are empty.
@frozen public struct SortedRun: Sendable {
    /// The position of an item's key and value in `bytes`.
    @frozen public struct Item: Sendable {
        public var keyStart: Int
        public var valueStart: Int
        public var keyCount: UInt32
        public var valueCount: UInt32

        @inlinable public init(keyStart: Int, keyCount: Int, valueStart: Int, valueCount: Int) {
            self.keyStart = keyStart
            self.valueStart = valueStart
            self.keyCount = UInt32(keyCount)
            self.valueCount = UInt32(valueCount)
        }
    }

    public private(set) var bytes: [UInt8] = []
    public private(set) var items: [Item] = []
    /// Separate storage for the values. If it is not nil, `bytes` holds only the keys.
    var gathered: GatheredBytes?

    @inlinable public init() { self.init(bytes: [], items: []) }

    /// Creates a run from existing bytes and the positions of the items in them.
    /// - Precondition: every item lies inside `bytes`.
    public init(bytes: [UInt8], items: [Item]) {
        for item in items {
            precondition(item.keyStart >= 0 && item.keyStart + Int(item.keyCount) <= bytes.count)
            precondition(item.valueStart >= 0 && item.valueStart + Int(item.valueCount) <= bytes.count)
        }
        self.bytes = bytes
        self.items = items
    }

    /// Creates a run whose values stay in the separate buffers of `values`, without a copy. Such a run can only be
    /// passed to `putSorted`.
    /// - Precondition: every key lies inside `keys`, and every value inside `values`.
    package init(keys: [UInt8], values: GatheredBytes, items: [Item]) {
        for item in items {
            precondition(item.keyStart >= 0 && item.keyStart + Int(item.keyCount) <= keys.count)
            precondition(item.valueStart >= 0 && item.valueStart + Int(item.valueCount) <= values.count)
        }
        bytes = keys
        gathered = values
        self.items = items
    }

    public var count: Int { items.count }
    public var isEmpty: Bool { items.isEmpty }

    public mutating func reserveCapacity(items count: Int, bytes byteCount: Int) {
        items.reserveCapacity(count)
        bytes.reserveCapacity(byteCount)
    }

    public mutating func removeAll(keepingCapacity: Bool = false) {
        bytes.removeAll(keepingCapacity: keepingCapacity)
        items.removeAll(keepingCapacity: keepingCapacity)
        gathered = nil
    }

    /// Appends an item. The order of the keys is checked when the run is used.
    public mutating func append(key: [UInt8], value: [UInt8] = []) {
        let start = bytes.count
        bytes.append(contentsOf: key)
        bytes.append(contentsOf: value)
        items.append(
            Item(keyStart: start, keyCount: key.count, valueStart: start + key.count, valueCount: value.count))
    }

    public func key(at index: Int) -> ArraySlice<UInt8> {
        let item = items[index]
        return bytes[item.keyStart..<item.keyStart + Int(item.keyCount)]
    }

    public func value(at index: Int) -> ArraySlice<UInt8> {
        let item = items[index]
        return bytes[item.valueStart..<item.valueStart + Int(item.valueCount)]
    }
}
