internal import Synchronization

/// A value that a command shares with its tasks.
final class Shared<Value: Sendable>: Sendable {
    private let guarded: Mutex<Value>

    init(_ value: Value) { guarded = Mutex(value) }

    var value: Value { guarded.withLock { $0 } }

    @discardableResult func change<Result: Sendable>(_ body: (inout Value) throws -> Result) rethrows -> Result {
        try guarded.withLock { try body(&$0) }
    }
}
