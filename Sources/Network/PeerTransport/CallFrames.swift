package import Base
package import RaftCore

/// A client's lease request or learner promotion that a follower forwards to the leader, or the leader's answer. These
/// frames travel inside raft messages. Format: docs/formats/peer.md, "Forwarded calls".
package struct CallFrame: Equatable, Sendable {
    package enum Kind: UInt8, Sendable, CaseIterable {
        case renewal = 1, timeToLive, timeToLiveWithKeys, promotion
    }

    package enum Content: Equatable, Sendable {
        /// A call, with the ID of the lease or of the learner that it concerns.
        case call(UInt64)
        /// The leader's answer, with the status and body that it would return if the call were forwarded over HTTP.
        case answer(status: UInt16, body: [UInt8])
    }

    package var kind: Kind
    /// The number that matches an answer to its call. The follower chooses it, and the leader returns it.
    package var number: UInt64
    package var content: Content

    package init(_ kind: Kind, number: UInt64, _ content: Content) {
        self.kind = kind
        self.number = number
        self.content = content
    }

    private static let answerBit: UInt8 = 0x80

    package func append(to out: inout [UInt8]) {
        switch content {
        case .call(let id):
            out.append(kind.rawValue)
            out.append(bigEndian: number)
            out.append(bigEndian: id)
        case .answer(let status, let body):
            precondition(body.count <= PeerLimits.callAnswerBytes, "an answer would delay raft's heartbeats")
            out.append(kind.rawValue | Self.answerBit)
            out.append(bigEndian: number)
            out.append(bigEndian: status)
            out.append(bigEndian: UInt16(body.count))
            out.append(contentsOf: body)
        }
    }

    /// Decodes the frames in the `context` field of a raft message. Returns nil if a frame is truncated or of an
    /// unknown kind.
    package static func decode(_ bytes: [UInt8]) -> [CallFrame]? {
        var rest = bytes[...]
        func take(_ count: Int) -> ArraySlice<UInt8>? {
            guard rest.count >= count else { return nil }
            defer { rest = rest.dropFirst(count) }
            return rest.prefix(count)
        }
        var frames: [CallFrame] = []
        while let first = rest.popFirst() {
            guard let kind = Kind(rawValue: first & ~answerBit), let number = take(8) else { return nil }
            let content: Content
            if first & answerBit == 0 {
                guard let id = take(8) else { return nil }
                content = .call(UInt64(bigEndianBytes: id))
            } else {
                guard let status = take(2), let count = take(2), let body = take(Int(UInt16(bigEndianBytes: count)))
                else { return nil }
                content = .answer(status: UInt16(bigEndianBytes: status), body: Array(body))
            }
            frames.append(CallFrame(kind, number: UInt64(bigEndianBytes: number), content))
        }
        return frames
    }
}

extension Message {
    /// Creates a `MsgReadIndexResp` whose context carries encoded ``CallFrame``s. Unlike a real response it has no term
    /// and no entry, so a member that does not know such frames drops it.
    package init(callFrames: [UInt8], from: MemberID, to: MemberID) {
        self.init(type: .readIndexResponse, to: to, from: from, context: callFrames)
    }

    var carriesCalls: Bool { type == .readIndexResponse && term == .zero && entries.isEmpty && !context.isEmpty }
}
