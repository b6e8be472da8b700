internal import MartletEtcdProto
internal import Tracing

/// Encodes spans as the protobuf messages of OpenTelemetry's protocol. The field numbers are those of
/// `opentelemetry/proto/trace/v1/trace.proto`, version 1.0.
package enum SpanEncoding {
    /// Encodes the spans as an `ExportTraceServiceRequest`.
    package static func request(_ spans: [OTLPSpan.Record], of service: SpanExporter.Service) -> [UInt8] {
        var resource: [UInt8] = []
        append(attribute: "service.name", .string(service.name), to: &resource, field: 1)
        if !service.instanceID.isEmpty {
            append(attribute: "service.instance.id", .string(service.instanceID), to: &resource, field: 1)
        }
        var scope: [UInt8] = []
        Wire.appendBytesField(1, "martlet".utf8, to: &scope)
        var scopeSpans: [UInt8] = []
        Wire.appendBytesField(1, scope, to: &scopeSpans)
        for span in spans { Wire.appendBytesField(2, encoded(span), to: &scopeSpans) }
        var resourceSpans: [UInt8] = []
        Wire.appendBytesField(1, resource, to: &resourceSpans)
        Wire.appendBytesField(2, scopeSpans, to: &resourceSpans)
        var request: [UInt8] = []
        Wire.appendBytesField(1, resourceSpans, to: &request)
        return request
    }

    private static func encoded(_ span: OTLPSpan.Record) -> [UInt8] {
        var out: [UInt8] = []
        Wire.appendBytesField(1, span.trace.traceID, to: &out)
        Wire.appendBytesField(2, span.trace.spanID, to: &out)
        if !span.parentID.isEmpty { Wire.appendBytesField(4, span.parentID, to: &out) }
        Wire.appendBytesField(5, span.name.utf8, to: &out)
        Wire.appendVarintField(6, kind(span.kind), to: &out)
        append(fixed: span.start, to: &out, field: 7)
        append(fixed: span.end, to: &out, field: 8)
        append(span.attributes, to: &out, field: 9)
        for event in span.events {
            var message: [UInt8] = []
            append(fixed: event.nanosecondsSinceEpoch, to: &message, field: 1)
            Wire.appendBytesField(2, event.name.utf8, to: &message)
            append(event.attributes, to: &message, field: 3)
            Wire.appendBytesField(11, message, to: &out)
        }
        for link in span.links {
            guard let trace = link.context.trace else { continue }
            var message: [UInt8] = []
            Wire.appendBytesField(1, trace.traceID, to: &message)
            Wire.appendBytesField(2, trace.spanID, to: &message)
            append(link.attributes, to: &message, field: 4)
            Wire.appendBytesField(13, message, to: &out)
        }
        if let status = span.status {
            var message: [UInt8] = []
            if let text = status.message { Wire.appendBytesField(2, text.utf8, to: &message) }
            Wire.appendVarintField(3, status.code == .ok ? 1 : 2, to: &message)
            Wire.appendBytesField(15, message, to: &out)
        }
        return out
    }

    private static func kind(_ kind: SpanKind) -> UInt64 {
        switch kind {
        case .internal: 1
        case .server: 2
        case .client: 3
        case .producer: 4
        case .consumer: 5
        }
    }

    private static func append(_ attributes: SpanAttributes, to out: inout [UInt8], field: Int) {
        var all: [(key: String, value: SpanAttribute)] = []
        attributes.forEach { all.append(($0, $1)) }
        all.sort { $0.key < $1.key }
        for (key, value) in all { append(attribute: key, value, to: &out, field: field) }
    }

    /// Appends an attribute as a `KeyValue` message.
    private static func append(attribute key: String, _ value: SpanAttribute, to out: inout [UInt8], field: Int) {
        var any: [UInt8] = []
        switch value {
        case .string(let text): Wire.appendBytesField(1, text.utf8, to: &any)
        case .bool(let flag): Wire.appendVarintField(2, flag ? 1 : 0, to: &any)
        case .int32(let number): Wire.appendVarintField(3, UInt64(bitPattern: Int64(number)), to: &any)
        case .int64(let number): Wire.appendVarintField(3, UInt64(bitPattern: number), to: &any)
        case .double(let number): append(fixed: number.bitPattern, to: &any, field: 4)
        case .stringConvertible(let value): Wire.appendBytesField(1, "\(value)".utf8, to: &any)
        // All other values, such as lists, are sent as text.
        default: Wire.appendBytesField(1, "\(value)".utf8, to: &any)
        }
        var pair: [UInt8] = []
        Wire.appendBytesField(1, key.utf8, to: &pair)
        Wire.appendBytesField(2, any, to: &pair)
        Wire.appendBytesField(field, pair, to: &out)
    }

    /// Appends a `fixed64` field: eight bytes, little-endian.
    private static func append(fixed value: UInt64, to out: inout [UInt8], field: Int) {
        Wire.appendVarint(UInt64(field) << 3 | 1, to: &out)
        for shift in stride(from: 0, to: 64, by: 8) { out.append(UInt8(truncatingIfNeeded: value >> UInt64(shift))) }
    }
}
