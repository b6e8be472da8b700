package import Tracing

/// Records traces for an OpenTelemetry collector. A trace that a client has begun is recorded if the client samples it.
/// A trace that begins in this server is recorded with a configured probability.
package final class OTLPTracer: Tracer {
    package typealias Span = OTLPSpan

    private static let header = "traceparent"

    private let exporter: SpanExporter
    /// The sampling rate, in parts per million, for traces that begin in this server and not in a client.
    private let samplesPerMillion: Int

    /// - Parameter samplesPerMillion: the sampling rate for traces that begin in this server, from 0 to 1,000,000.
    package init(_ exporter: SpanExporter, samplesPerMillion: Int) {
        precondition((0...1_000_000).contains(samplesPerMillion), "\(samplesPerMillion) samples in a million")
        self.exporter = exporter
        self.samplesPerMillion = samplesPerMillion
    }

    package func startSpan<Instant: TracerInstant>(
        _ operationName: String, context: @autoclosure () -> ServiceContext, ofKind kind: SpanKind,
        at instant: @autoclosure () -> Instant, function: String, file fileID: String, line: UInt
    ) -> OTLPSpan {
        var context = context()
        let parent = context.trace
        let isSampled = parent?.isSampled ?? (Int.random(in: 0..<1_000_000) < samplesPerMillion)
        let trace = TraceContext(
            traceID: parent?.traceID ?? Self.randomID(16), spanID: Self.randomID(8), isSampled: isSampled)
        context.trace = trace
        let record = OTLPSpan.Record(
            trace: trace, parentID: parent?.spanID ?? [], name: operationName, kind: kind,
            start: isSampled ? instant().nanosecondsSinceEpoch : 0)
        return OTLPSpan(record, context, exporter)
    }

    package func forceFlush() { exporter.flush() }

    /// Sends the queued spans, and returns when the collector has them, or after a second. To be called once, at the
    /// end of the process.
    package func close() async { await exporter.close() }

    package func extract<Carrier, Extract: Extractor>(
        _ carrier: Carrier, into context: inout ServiceContext, using extractor: Extract
    ) where Extract.Carrier == Carrier {
        if let trace = extractor.extract(key: Self.header, from: carrier).flatMap({ TraceContext($0) }) {
            context.trace = trace
        }
    }

    package func inject<Carrier, Inject: Injector>(
        _ context: ServiceContext, into carrier: inout Carrier, using injector: Inject
    ) where Inject.Carrier == Carrier {
        if let trace = context.trace { injector.inject(trace.header, forKey: Self.header, into: &carrier) }
    }

    /// Returns a random ID of `count` bytes. It is never all zeros, which W3C Trace Context forbids.
    private static func randomID(_ count: Int) -> [UInt8] {
        var id = (0..<count).map { _ in UInt8.random(in: 0...255) }
        if id.allSatisfy({ $0 == 0 }) { id[0] = 1 }
        return id
    }
}
