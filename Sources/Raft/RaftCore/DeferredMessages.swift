internal import Base

/// An ordered queue of messages that may be delivered only once the node's earlier state is durable.
///
/// Usually the only message is a leader's acknowledgement of its own entries. That message is stored in the fields
/// whose names begin with `lone`, to avoid allocating an array.
struct DeferredMessages: Sendable {
    private var loneTerm: Term = .zero
    /// The log index that this node acknowledges to itself, if that acknowledgement is the only queued message;
    /// otherwise zero. While it is set, the array `many` is empty.
    private var loneIndex: LogIndex = .zero
    private var loneID: MemberID = .none
    private var many: [Message] = []

    var isEmpty: Bool { loneIndex == .zero && many.isEmpty }

    mutating func appendSelf(id: MemberID, term: Term, index: LogIndex) {
        assert(index > .zero, "an acknowledgement of index zero would be lost")
        if isEmpty {
            loneID = id
            loneTerm = term
            loneIndex = index
        } else {
            append(Message(type: .appendResponse, to: id, from: id, term: term, index: index))
        }
    }

    mutating func append(_ message: Message) {
        if loneIndex != .zero {
            many.append(loneMessage)
            loneIndex = .zero
        }
        many.append(message)
    }

    private var loneMessage: Message {
        Message(type: .appendResponse, to: loneID, from: loneID, term: loneTerm, index: loneIndex)
    }

    /// All deferred messages in order, including the node's acknowledgement to itself.
    var all: [Message] {
        assert(loneIndex == .zero || many.isEmpty, "messages are stored in both forms")
        return loneIndex == .zero ? many : [loneMessage]
    }

    /// Returns the messages to nodes other than `id`. Allocates only if there are also messages to `id`.
    func toOthers(than id: MemberID) -> [Message] {
        if many.allSatisfy({ $0.to != id }) { return many }
        return many.filter { $0.to != id }
    }

    /// The term and index of the node's acknowledgement to itself, if that is the only deferred message.
    var lone: (term: Term, index: LogIndex)? { loneIndex == .zero ? nil : (loneTerm, loneIndex) }

    /// Returns the messages that node `id` sends to itself. Must not be called if `lone` is set, because the result
    /// would omit the acknowledgement stored there.
    func toSelf(_ id: MemberID) -> [Message] {
        assert(lone == nil, "the acknowledgement to this node would be lost")
        return many.filter { $0.to == id }
    }

    mutating func removeAll() { self = DeferredMessages() }
}
