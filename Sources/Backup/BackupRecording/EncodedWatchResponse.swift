internal import FoundationEssentials
internal import MartletEtcdProto
internal import SwiftProtobuf

/// A `WatchResponse` whose events stay encoded until they are used: decoded, they take ten times the memory.
struct EncodedWatchResponse: Message, Equatable {
    static let protoMessageName: String = Etcdserverpb_WatchResponse.protoMessageName
    private static let eventsField: Int = 11

    private(set) var events: [Data] = []
    /// The response's fields other than the events, still encoded.
    var unknownFields: UnknownStorage = UnknownStorage()

    func withoutEvents() throws -> Etcdserverpb_WatchResponse { try .init(serializedBytes: unknownFields.data) }

    mutating func decodeMessage(decoder: inout some SwiftProtobuf.Decoder) throws {
        while let field = try decoder.nextFieldNumber() {
            if field == Self.eventsField { try decoder.decodeRepeatedBytesField(value: &events) }
        }
    }

    func traverse(visitor: inout some Visitor) throws {
        if !events.isEmpty { try visitor.visitRepeatedBytesField(value: events, fieldNumber: Self.eventsField) }
        try unknownFields.traverse(visitor: &visitor)
    }

    func isEqualTo(message: any Message) -> Bool { self == message as? Self }
}
