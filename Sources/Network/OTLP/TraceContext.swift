internal import Base
package import Tracing

/// The trace and the parent of a span, from the header `traceparent` of W3C Trace Context.
package struct TraceContext: Sendable, Equatable {
    /// 16 bytes, not all zero.
    package var traceID: [UInt8]
    /// 8 bytes, not all zero.
    package var spanID: [UInt8]
    /// Whether the caller records its span.
    package var isSampled: Bool

    package init(traceID: [UInt8], spanID: [UInt8], isSampled: Bool) {
        self.traceID = traceID
        self.spanID = spanID
        self.isSampled = isSampled
    }

    /// Reads `00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01`; nil for what is malformed.
    package init?(_ header: String) {
        let parts = header.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count >= 4, let version = Self.bytes(parts[0], 1), version != [0xFF],
            version != [0] || parts.count == 4, let traceID = Self.bytes(parts[1], 16),
            let spanID = Self.bytes(parts[2], 8), let flags = Self.bytes(parts[3], 1),
            traceID.contains(where: { $0 != 0 }), spanID.contains(where: { $0 != 0 })
        else { return nil }
        self.init(traceID: traceID, spanID: spanID, isSampled: flags[0] & 1 == 1)
    }

    /// For the header `traceparent`.
    package var header: String {
        "00-\(Hexadecimal.text(traceID))-\(Hexadecimal.text(spanID))-\(isSampled ? "01" : "00")"
    }

    /// Upper case is not allowed.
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
