internal import Synchronization
package import Tracing

/// A tracing span. If its trace is sampled, the span is sent to the OpenTelemetry collector after it ends.
package final class OTLPSpan: Span {
    /// The data of a span that is sent to the collector.
    package struct Record: Sendable {
        package var trace: TraceContext
        /// The ID of the parent span. It is empty for the root span of a trace.
        package var parentID: [UInt8]
        package var name: String
        package var kind: SpanKind
        /// The start time, in nanoseconds since 1970.
        package var start: UInt64
        package var end: UInt64 = 0
        package var attributes: SpanAttributes = [:]
        package var events: [SpanEvent] = []
        package var links: [SpanLink] = []
        package var status: SpanStatus?
    }

    package let context: ServiceContext
    package let isRecording: Bool
    private let record: Mutex<Record>
    private let exporter: SpanExporter

    init(_ record: Record, _ context: ServiceContext, _ exporter: SpanExporter) {
        isRecording = record.trace.isSampled
        self.record = Mutex(record)
        self.context = context
        self.exporter = exporter
    }

    package var operationName: String {
        get { record.withLock { $0.name } }
        set { change { $0.name = newValue } }
    }

    package var attributes: SpanAttributes {
        get { record.withLock { $0.attributes } }
        set { change { $0.attributes = newValue } }
    }

    package func setStatus(_ status: SpanStatus) { change { $0.status = status } }

    package func addEvent(_ event: SpanEvent) { change { $0.events.append(event) } }

    package func addLink(_ link: SpanLink) { change { $0.links.append(link) } }

    package func recordError<Instant: TracerInstant>(
        _ error: any Error, attributes: SpanAttributes, at instant: @autoclosure () -> Instant
    ) {
        var attributes = attributes
        attributes["exception.type"] = "\(type(of: error))"
        attributes["exception.message"] = "\(error)"
        addEvent(SpanEvent(name: "exception", at: instant(), attributes: attributes))
    }

    /// Ends the span and passes it to the exporter. Later calls are ignored.
    package func end<Instant: TracerInstant>(at instant: @autoclosure () -> Instant) {
        guard isRecording else { return }
        let end = instant().nanosecondsSinceEpoch
        let ended: Record? = record.withLock { record in
            guard record.end == 0 else { return nil }
            record.end = max(end, record.start, 1)
            return record
        }
        if let ended { exporter.take(ended) }
    }

    private func change(_ body: (inout Record) -> Void) {
        if isRecording { record.withLock { if $0.end == 0 { body(&$0) } } }
    }
}
