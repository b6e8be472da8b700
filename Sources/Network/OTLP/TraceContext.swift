internal import Base
package import Tracing

/// Identifies a span and its trace, as the `traceparent` header of W3C Trace Context does.
package struct TraceContext: Sendable, Equatable {
    /// The ID of the trace: 16 bytes, not all zero.
    package var traceID: [UInt8]
    /// The ID of the span: 8 bytes, not all zero.
    package var spanID: [UInt8]
    /// Whether the trace is sampled, so that the span is recorded.
    package var isSampled: Bool

    package init(traceID: [UInt8], spanID: [UInt8], isSampled: Bool) {
        self.traceID = traceID
        self.spanID = spanID
        self.isSampled = isSampled
    }

    /// Parses a header such as `00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01`. Returns nil if it is
    /// malformed.
    package init?(_ header: String) {
        let parts = header.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count >= 4, let version = Self.bytes(parts[0], 1), version != [0xFF],
            version != [0] || parts.count == 4, let traceID = Self.bytes(parts[1], 16),
            let spanID = Self.bytes(parts[2], 8), let flags = Self.bytes(parts[3], 1),
            traceID.contains(where: { $0 != 0 }), spanID.contains(where: { $0 != 0 })
        else { return nil }
        self.init(traceID: traceID, spanID: spanID, isSampled: flags[0] & 1 == 1)
    }

    /// The value of the `traceparent` header for this context.
    package var header: String {
        "00-\(Hexadecimal.text(traceID))-\(Hexadecimal.text(spanID))-\(isSampled ? "01" : "00")"
    }

    /// Decodes exactly `count` bytes from hexadecimal digits. Upper-case digits are not allowed.
    private static func bytes(_ text: Substring, _ count: Int) -> [UInt8]? {
        Hexadecimal.bytes(text.utf8).flatMap { $0.count == count ? $0 : nil }
    }
}

private enum TraceContextKey: ServiceContextKey { typealias Value = TraceContext }

extension ServiceContext {
    package var trace: TraceContext? {
        get { self[TraceContextKey.self] }
        set { self[TraceContextKey.self] = newValue }
    }
}
