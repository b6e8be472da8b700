internal import CoreMetrics
internal import Synchronization
internal import Tracing

/// Records the tracing spans and the metrics of a client. Neither contains keys or values.
final class Telemetry: Sendable {
    private struct Series: Hashable {
        let method: String
        let outcome: String
    }

    private struct Headers: Injector {
        func inject(_ value: String, forKey key: String, into metadata: inout Metadata) {
            metadata.addTraceField(key, value)
        }
    }

    let retries: Counter
    let watchInterruptions: Counter
    let lostLeases: Counter
    /// The tracer for the client's spans; nil if the program does not use tracing.
    private let tracer: (any Tracer)?
    private let factory: any MetricsFactory
    /// Whether the program uses tracing or metrics.
    private let isObserved: Bool
    private let timers: Mutex<[Series: CoreMetrics.Timer]> = Mutex([:])

    init(_ configuration: EtcdClient.Configuration) {
        let tracer = configuration.tracer ?? InstrumentationSystem.tracer
        self.tracer = tracer is NoOpTracer ? nil : tracer
        factory = configuration.metrics ?? MetricsSystem.factory
        isObserved = self.tracer != nil || !(factory is NOOPMetricsHandler)
        retries = Counter(label: "martlet_client_retries_total", factory: factory)
        watchInterruptions = Counter(label: "martlet_client_watch_interruptions_total", factory: factory)
        lostLeases = Counter(label: "martlet_client_leases_lost_total", factory: factory)
    }

    /// Runs `call`, and records one span and one duration that cover all its attempts.
    func observing<Result>(_ method: String, _ call: () async throws -> Result) async throws -> Result {
        guard isObserved else { return try await call() }
        let start = ContinuousClock.now
        let span = tracer?.startSpan("etcdserverpb.\(method)", ofKind: .client)
        span?.updateAttributes {
            $0["rpc.system"] = "grpc"
            $0["db.system.name"] = "etcd"
        }
        var outcome = "ok"
        defer {
            span?.end()
            timer(of: Series(method: method, outcome: outcome)).recordNanoseconds(
                Int64((.now - start) / .nanoseconds(1)))
        }
        do {
            guard let span else { return try await call() }
            return try await ServiceContext.$current.withValue(span.context) { try await call() }
        } catch {
            outcome =
                ((error as? ClientError)?.code ?? (error is CancellationError ? .cancelled : .refused)).description
            span?.attributes["error.type"] = outcome
            span?.setStatus(SpanStatus(code: .error))
            span?.recordError(error)
            throw error
        }
    }

    /// Adds the trace context to a request's metadata, so that the member can continue the trace.
    func propagate(into metadata: inout Metadata) {
        if let tracer, let context = ServiceContext.current {
            tracer.inject(context, into: &metadata, using: Headers())
        }
    }

    private func timer(of series: Series) -> CoreMetrics.Timer {
        timers.withLock { timers in
            if let known = timers[series] { return known }
            let timer = CoreMetrics.Timer(
                label: "martlet_client_call_duration_seconds",
                dimensions: [("method", series.method), ("outcome", series.outcome)], preferredDisplayUnit: .seconds,
                factory: factory)
            timers[series] = timer
            return timer
        }
    }
}
