package import Base
package import MartletEtcdProto
internal import MartletRaftProto
package import NIOCore
package import RaftCore

/// The reason why a raft stream cannot be decoded. Its connection is then closed and dialled again.
package enum StreamError: Error, Equatable, CustomStringConvertible {
    case frameTooLarge(UInt64)
    case malformed(WireError)
    /// The `MsgApp` stream has a frame type that no version of etcd or Martlet writes.
    case unknownFrame(UInt8)
    /// The log entries in a frame of the `MsgApp` stream do not have consecutive indexes.
    case entriesNotContiguous(expected: LogIndex, found: LogIndex)
    case indexOutOfRange(LogIndex)
    /// The stream for `MsgApp` messages carries a message of another type.
    case unexpectedType(MessageType)

    package var description: String {
        switch self {
        case .frameTooLarge(let bytes): "a frame of \(bytes) bytes, at most \(PeerLimits.messageBytes) are allowed"
        case .malformed(let error): "not a raft message: \(error)"
        case .unknownFrame(let type): "unknown frame type \(type)"
        case .entriesNotContiguous(let expected, let found): "entry \(found) where \(expected) is expected"
        case .indexOutOfRange(let index): "index \(index) is out of range"
        case .unexpectedType(let type): "\(type) on the append stream"
        }
    }
}

extension Message {
    /// The message that keeps an idle stream alive. The receiver drops it.
    package static var linkHeartbeat: Message { Message(type: .heartbeat) }
    package var isLinkHeartbeat: Bool { type == .heartbeat && from == .none && to == .none }
}

/// Encodes the raft stream for messages other than `MsgApp`. Each message is written as its length in 8 big-endian
/// bytes, followed by its protobuf encoding.
package struct MessageFrameEncoder {
    private var scratch: [UInt8] = []

    package init() {}

    package mutating func append(_ message: Message, to out: inout ByteBuffer) {
        scratch.removeAll(keepingCapacity: true)
        message.encode(to: &scratch)
        out.writeInteger(UInt64(scratch.count))
        out.writeBytes(scratch)
    }
}

/// Decodes the raft stream for messages other than `MsgApp`, which may arrive in pieces of any size. The decoder must
/// not be used again after an error.
package struct MessageFrameDecoder {
    package init() {}

    /// Passes all complete messages in `buffer` to `take`. The heartbeats that only keep the stream alive are dropped.
    package mutating func decode(_ buffer: inout ByteBuffer, _ take: (Message) -> Void) throws(StreamError) {
        while let count = buffer.getInteger(at: buffer.readerIndex, as: UInt64.self) {
            guard count <= UInt64(PeerLimits.messageBytes) else { throw .frameTooLarge(count) }
            let headerSize = MemoryLayout<UInt64>.size
            guard buffer.readableBytes >= headerSize + Int(count) else { return }
            buffer.moveReaderIndex(forwardBy: headerSize)
            let message = try Message(reading: Int(count), from: &buffer)
            if !message.isLinkHeartbeat { take(message) }
        }
    }
}

extension Message {
    /// Reads a message of `count` bytes, which `buffer` must hold in full.
    init(reading count: Int, from buffer: inout ByteBuffer) throws(StreamError) {
        guard let bytes = buffer.readBytes(length: count) else {
            throw .malformed(.truncated(offset: buffer.readableBytes))
        }
        do { self = try Message(decoding: bytes) } catch { throw .malformed(error) }
    }
}
