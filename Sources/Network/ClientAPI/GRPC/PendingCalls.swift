/// A table of the calls that wait for the member's response. `insert` assigns a call its ID, and `remove` finds the
/// call when the response arrives. An ID consists of a slot number and the number of earlier uses of that slot, so a
/// duplicate or unexpected response matches no call.
package struct PendingCalls<Element> {
    private struct Slot {
        var generation: UInt32 = 0
        var element: Element?
    }

    private var slots: [Slot] = []
    private var free: [UInt32] = []
    package private(set) var count = 0

    package init() {}

    /// Adds a call and returns its ID. O(1).
    package mutating func insert(_ element: Element) -> UInt64 {
        let index: Int
        if let last = free.popLast() {
            index = Int(last)
        } else {
            index = slots.count
            slots.append(Slot())
        }
        slots[index].element = element
        count += 1
        return UInt64(slots[index].generation) << 32 | UInt64(index)
    }

    /// The IDs of all pending calls. O(slots).
    var callIDs: [UInt64] {
        slots.indices.filter { slots[$0].element != nil }.map { UInt64(slots[$0].generation) << 32 | UInt64($0) }
    }

    subscript(callID: UInt64) -> Element? {
        let index: Int = Int(callID & 0xFFFF_FFFF)
        return index < slots.count && slots[index].generation == UInt32(callID >> 32) ? slots[index].element : nil
    }

    /// Removes and returns the call with this ID, or returns nil if there is none. O(1).
    package mutating func remove(_ callID: UInt64) -> Element? {
        let index = Int(callID & 0xFFFF_FFFF)
        guard index < slots.count, slots[index].generation == UInt32(callID >> 32),
            let element = slots[index].element.take()
        else { return nil }
        slots[index].generation &+= 1
        free.append(UInt32(index))
        count -= 1
        return element
    }
}
