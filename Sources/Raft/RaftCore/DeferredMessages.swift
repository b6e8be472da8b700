internal import Base

/// Messages that wait until earlier state is durable, in order.
///
/// A single acknowledgement of a node to itself, which every batch of a leader has, is stored without an array.
struct DeferredMessages: Sendable {
    private var loneTerm: Term = .zero
    /// Zero means none. Otherwise `many` is empty.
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

    /// All messages.
    var all: [Message] {
        assert(loneIndex == .zero || many.isEmpty, "messages are stored in both forms")
        return loneIndex == .zero ? many : [loneMessage]
    }

    /// The messages to other nodes. Allocates only if there are also messages to this one.
    func toOthers(than id: MemberID) -> [Message] {
        if many.allSatisfy({ $0.to != id }) { return many }
        return many.filter { $0.to != id }
    }

    /// The acknowledgement to this node, if it is the only message.
    var lone: (term: Term, index: LogIndex)? { loneIndex == .zero ? nil : (loneTerm, loneIndex) }

    /// The messages to this node. Must not be called if `lone` is set.
    func toSelf(_ id: MemberID) -> [Message] {
        assert(lone == nil, "the acknowledgement to this node would be lost")
        return many.filter { $0.to == id }
    }

    mutating func removeAll() { self = DeferredMessages() }
}
