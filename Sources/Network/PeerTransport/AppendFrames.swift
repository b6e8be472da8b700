package import Base
internal import MartletEtcdProto
internal import MartletRaftProto
package import NIOCore
package import RaftCore

/// The frame types of the stream that carries `MsgApp` messages (etcd's "msgAppV2"). An `entries` frame is short: it
/// omits the sender, receiver, term and previous index, which follow from the previous frame. Format:
/// docs/formats/peer.md.
private enum AppendFrame {
    static let heartbeat: UInt8 = 0
    static let entries: UInt8 = 1
    static let message: UInt8 = 2
    /// The size in bytes of the smallest encoded entry, including its length field.
    static let smallestEntry = 8
}

/// The term and the last log index of the previous frame on a `MsgApp` stream. Both ends track them, so that the next
/// frame can omit them.
private struct AppendPosition: Equatable {
    var term = Term.zero
    var index = LogIndex.zero

    /// Creates the log position after the entries of `message`, where the next `MsgApp` normally continues.
    init(after message: Message) {
        term = message.term
        index = message.entries.last?.index ?? message.index
    }

    init() {}

    /// Returns whether `message` appends right at this log position and in the same term. Its frame can then omit the
    /// term and the index.
    func isContinued(by message: Message) -> Bool {
        index == message.index && term == message.logTerm && message.logTerm == message.term
    }
}

/// Encodes the stream of `MsgApp` messages to a peer (etcd's "msgAppV2"), for one connection.
package struct AppendFrameEncoder {
    private var position = AppendPosition()
    private var scratch: [UInt8] = []

    package init() {}

    package mutating func append(_ message: Message, to out: inout ByteBuffer) {
        if message.isLinkHeartbeat {
            out.writeInteger(AppendFrame.heartbeat)
        } else if !message.carriesCalls, position.isContinued(by: message) {
            appendEntries(message, to: &out)
            position.index = position.index + message.entries.count
        } else {
            out.writeInteger(AppendFrame.message)
            scratch.removeAll(keepingCapacity: true)
            message.encode(to: &scratch)
            out.writeInteger(UInt64(scratch.count))
            out.writeBytes(scratch)
            position = AppendPosition(after: message)
        }
    }

    private mutating func appendEntries(_ message: Message, to out: inout ByteBuffer) {
        out.writeInteger(AppendFrame.entries)
        out.writeInteger(UInt64(message.entries.count))
        for entry in message.entries {
            out.writeInteger(UInt64(entry.wireSize))
            scratch.removeAll(keepingCapacity: true)
            entry.encodeHeader(to: &scratch)
            out.writeBytes(scratch)
            out.writeBytes(entry.data)
        }
        out.writeInteger(message.commit.rawValue)
    }
}

/// Decodes the stream of `MsgApp` messages from a peer (etcd's "msgAppV2"), which may arrive in pieces of any size. The
/// decoder must not be used again after an error.
package struct AppendFrameDecoder {
    private var position = AppendPosition()
    private let from: MemberID
    private let to: MemberID
    /// The progress within a frame of log entries that has arrived only in part, or nil between frames.
    private var partial: Partial?

    /// An upper bound for log indexes. No real log reaches it, and raft refuses such indexes too.
    private static let indexLimit = LogIndex(1 << 62)

    private struct Partial {
        var remaining: UInt64
        var entries: [Entry] = []
    }

    /// - Parameters:
    ///   - from: the peer that was dialled.
    ///   - to: this member.
    package init(from: MemberID, to: MemberID) {
        self.from = from
        self.to = to
    }

    /// Passes all complete messages in `buffer` to `take`. The heartbeats that only keep the stream alive are dropped.
    package mutating func decode(_ buffer: inout ByteBuffer, _ take: (Message) -> Void) throws(StreamError) {
        while true {
            if partial != nil {
                guard let message = try continueEntries(&buffer) else { return }
                take(message)
                continue
            }
            guard let type = buffer.getInteger(at: buffer.readerIndex, as: UInt8.self) else { return }
            switch type {
            case AppendFrame.heartbeat: buffer.moveReaderIndex(forwardBy: 1)
            case AppendFrame.entries:
                guard let count = buffer.getInteger(at: buffer.readerIndex + 1, as: UInt64.self) else { return }
                guard count <= UInt64(PeerLimits.messageBytes / AppendFrame.smallestEntry) else {
                    throw .frameTooLarge(count)
                }
                buffer.moveReaderIndex(forwardBy: 9)
                partial = Partial(remaining: count)
            case AppendFrame.message:
                guard let message = try readMessage(&buffer) else { return }
                if !message.isLinkHeartbeat { take(message) }
            default: throw .unknownFrame(type)
            }
        }
    }

    /// Returns how many bytes `buffer` must hold before ``decode(_:_:)`` can make progress. `buffer` holds the bytes
    /// that the last call left undecoded.
    package func bytesNeeded(in buffer: ByteBuffer) -> Int {
        if let partial { return partial.remaining > 0 ? buffer.bytesOfFrame(lengthAt: 0) : 8 }
        let isMessage: Bool = buffer.getInteger(at: buffer.readerIndex) == AppendFrame.message
        return isMessage ? buffer.bytesOfFrame(lengthAt: 1) : 9
    }

    /// Reads a frame that holds a full message. Returns nil if the frame is incomplete.
    private mutating func readMessage(_ buffer: inout ByteBuffer) throws(StreamError) -> Message? {
        guard let count = buffer.getInteger(at: buffer.readerIndex + 1, as: UInt64.self) else { return nil }
        guard count <= UInt64(PeerLimits.messageBytes) else { throw .frameTooLarge(count) }
        guard buffer.readableBytes >= 9 + Int(count) else { return nil }
        buffer.moveReaderIndex(forwardBy: 9)
        let message = try Message(reading: Int(count), from: &buffer)
        guard message.type == .append || message.isLinkHeartbeat || message.carriesCalls else {
            throw .unexpectedType(message.type)
        }
        position = AppendPosition(after: message)
        // Keep the index far below the largest integer, so that adding entries to it cannot overflow.
        guard position.index < Self.indexLimit else { throw .indexOutOfRange(position.index) }
        return message
    }

    /// Continues to read a frame of log entries, and returns its `MsgApp` once the frame is complete. Each entry is
    /// decoded as it arrives, so that a large frame is not buffered twice.
    private mutating func continueEntries(_ buffer: inout ByteBuffer) throws(StreamError) -> Message? {
        guard var reading = partial else { return nil }
        partial = nil
        while reading.remaining > 0 {
            guard let count = buffer.getInteger(at: buffer.readerIndex, as: UInt64.self) else { break }
            guard count <= UInt64(PeerLimits.messageBytes) else { throw .frameTooLarge(count) }
            guard buffer.readableBytes >= 8 + Int(count) else { break }
            buffer.moveReaderIndex(forwardBy: 8)
            let entry: Entry
            do { entry = try Entry(reading: Int(count), from: &buffer) } catch { throw .malformed(error) }
            let expected = position.index + reading.entries.count + 1
            guard entry.index == expected else {
                throw .entriesNotContiguous(expected: expected, found: entry.index)
            }
            reading.entries.append(entry)
            reading.remaining -= 1
        }
        guard reading.remaining == 0, let commit = buffer.readInteger(as: UInt64.self) else {
            partial = reading
            return nil
        }
        let message = Message(
            type: .append, to: to, from: from, term: position.term, logTerm: position.term, index: position.index,
            entries: reading.entries, commit: LogIndex(commit))
        position.index = position.index + reading.entries.count
        return message
    }
}

extension Entry {
    /// Reads an entry of `count` bytes, which `buffer` must hold in full. The entry's data is copied once.
    init(reading count: Int, from buffer: inout ByteBuffer) throws(WireError) {
        self.init(term: .zero, index: .zero)
        let position = try decodeHeader(0..<count, of: buffer.readableBytesUInt8Span)
        data = buffer.getBytes(at: buffer.readerIndex + position.lowerBound, length: position.count) ?? []
        buffer.moveReaderIndex(forwardBy: count)
    }
}
