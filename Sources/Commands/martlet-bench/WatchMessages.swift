internal import MartletEtcdProto

/// Encodes and decodes the messages of the watch benchmark. Each value begins with the sequence number of its put, so
/// that an event can be matched to the put.
enum WatchMessages {
    static let numberBytes = 8

    private static func key(_ number: Int) -> [UInt8] { Array("watched/".utf8) + decimalKey(number, size: 8) }

    /// Encodes a `WatchRequest` that creates a watch of the key with this number.
    static func create(key number: Int) -> [UInt8] {
        var create: [UInt8] = []
        Wire.appendBytesField(1, key(number), to: &create)
        var message: [UInt8] = []
        Wire.appendBytesField(1, create, to: &message)
        return message
    }

    /// Encodes a linearizable `RangeRequest` for the key with this number.
    static func range(key number: Int) -> [UInt8] {
        var message: [UInt8] = []
        Wire.appendBytesField(1, key(number), to: &message)
        return message
    }

    /// Returns a value of `size` bytes that begins with `number`.
    static func value(_ number: Int, size: Int) -> [UInt8] {
        var value = [UInt8](repeating: UInt8(ascii: "v"), count: size)
        for i in 0..<numberBytes { value[i] = UInt8(truncatingIfNeeded: number >> (8 * i)) }
        return value
    }

    /// Encodes a `PutRequest` whose value begins with `number`.
    static func put(_ number: Int, key: Int, valueSize: Int) -> [UInt8] {
        var message: [UInt8] = []
        Wire.appendBytesField(1, self.key(key), to: &message)
        Wire.appendBytesField(2, value(number, size: valueSize), to: &message)
        return message
    }

    enum Kind {
        case events
        case created
        case cancelled
    }

    /// Reads a `WatchResponse`.
    /// - Parameter receive: called with the number of the put of each event.
    static func read(_ message: [UInt8], _ receive: (Int) -> Void) throws(WireError) -> Kind {
        let response = try WireMessage(message)
        for event in try response.messages(11) {
            guard let value = try event.message(2)?.byteString(5), value.count >= numberBytes else { continue }
            receive(value.prefix(numberBytes).reversed().reduce(0) { $0 << 8 | Int($1) })
        }
        // `canceled` is checked first, because a refused watch has both `created` and `canceled` set.
        if try response.bool(4) { return .cancelled }
        return try response.bool(3) ? .created : .events
    }
}
