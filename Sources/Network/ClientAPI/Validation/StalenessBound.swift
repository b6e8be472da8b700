package import MartletEtcdProto

/// Parses the metadata `martlet-max-staleness-ms`, with which a client limits the age of the state that a read may use.
package enum StalenessBound {
    /// The largest accepted bound in milliseconds, about 49 days. A larger value would be a client's mistake.
    package static let longest: UInt64 = 4_294_967_295

    /// - Throws: the error to send to the client, unless `value` is a whole number of milliseconds up to ``longest``.
    package static func parse(_ value: [UInt8]) throws(EtcdError) -> Duration {
        var milliseconds: UInt64 = 0
        for byte in value {
            guard byte >= UInt8(ascii: "0"), byte <= UInt8(ascii: "9"), milliseconds <= longest else {
                throw malformed(value)
            }
            milliseconds = milliseconds * 10 + UInt64(byte - UInt8(ascii: "0"))
        }
        guard !value.isEmpty, milliseconds <= longest else { throw malformed(value) }
        return .milliseconds(milliseconds)
    }

    /// The maximum number of bytes of an invalid value that are quoted in the error.
    private static let repeatedBytes = 64

    private static func malformed(_ value: [UInt8]) -> EtcdError {
        let text = String(decoding: value.prefix(repeatedBytes), as: UTF8.self)
        return EtcdError(
            .invalidArgument,
            "martlet: the metadata martlet-max-staleness-ms is \"\(text)\": it must be a whole number of milliseconds, "
                + "from 0 to \(longest)")
    }
}
