internal import MartletEtcdProto
internal import SwiftProtobuf

/// A client's call as the proxy sends it to the member, with an explicit order in every range that has only a sort
/// target. Such a range is meant to ascend, but etcd applies its limit before it sorts.
///
/// Send `request` to `path`, and pass each of the member's messages through ``response(_:)``.
struct OrderedCall {
    private static let rangePath: String = "/etcdserverpb.KV/Range"

    private(set) var path: String
    private(set) var request: [UInt8]
    /// Whether a `RangeStream` is sent as a `Range`, because a stream cannot have an explicit order.
    private var replacesStream: Bool = false

    /// Leaves all other calls as they are. That includes malformed ones, which the member refuses.
    init(_ request: [UInt8], to path: String) {
        self.path = path
        self.request = request
        switch path {
        case Self.rangePath:
            guard let range = try? RangeCommand(request), Self.lacksOrder(range) else { return }
            change(Self.order(range:))
        case "/etcdserverpb.KV/RangeStream":
            // The member refuses a stream with a filter.
            guard let range = try? RangeCommand(request), Self.lacksOrder(range), !range.hasFilter else { return }
            change(Self.order(range:))
            self.path = Self.rangePath
            replacesStream = true
        case "/etcdserverpb.KV/Txn":
            guard let txn = try? TxnCommand(request), txn.operations.contains(where: Self.isRangeWithoutOrder)
            else { return }
            change(Self.order(txn:))
        default: break
        }
    }

    /// Returns a message of the member in the form that the client's own call expects.
    func response(_ message: [UInt8]) -> [UInt8] {
        guard replacesStream else { return message }
        var wrapped: [UInt8] = []
        Wire.appendBytesHeader(1, count: message.count, to: &wrapped)
        return wrapped + message
    }

    private mutating func change<Request: Message>(_ body: (inout Request) -> Void) {
        guard var message = try? Request(serializedBytes: request) else { return }
        body(&message)
        request = message.bytes
    }

    private static func lacksOrder(_ range: RangeCommand) -> Bool {
        range.sortOrder == .none && range.sortTarget != .key
    }

    private static func isRangeWithoutOrder(_ operation: TxnCommand.Operation) -> Bool {
        if case .range(let range) = operation { lacksOrder(range) } else { false }
    }

    private static func order(range: inout Etcdserverpb_RangeRequest) {
        if range.sortOrder == .none, range.sortTarget != .key { range.sortOrder = .ascend }
    }

    private static func order(txn: inout Etcdserverpb_TxnRequest) {
        for index in txn.success.indices { order(step: &txn.success[index]) }
        for index in txn.failure.indices { order(step: &txn.failure[index]) }
    }

    private static func order(step: inout Etcdserverpb_RequestOp) {
        switch step.request {
        case .requestRange: order(range: &step.requestRange)
        case .requestTxn: order(txn: &step.requestTxn)
        case .requestPut, .requestDeleteRange, nil: break
        }
    }
}
