internal import MartletEtcdProto
internal import MartletMemberCore
internal import NIOCore
internal import Platform
package import Tracing

/// Records a tracing span for each finished unary call, with a child span for each stage of a write.
package struct CallTracer: Sendable {
    private let tracer: any Tracer

    package init(_ tracer: any Tracer) { self.tracer = tracer }

    private struct Headers: Extractor {
        func extract(key: String, from carrier: String) -> String? { key == "traceparent" ? carrier : nil }
    }

    /// - Parameter parent: the value of the header `traceparent`.
    func record(
        _ method: Method, from start: NIODeadline, to end: NIODeadline, _ stages: RequestStages?, _ error: EtcdError?,
        _ parent: String?
    ) {
        var context = ServiceContext.topLevel
        if let parent { tracer.extract(parent, into: &context, using: Headers()) }
        // Spans use wall-clock time, so compute the offset from the monotonic clock.
        let epoch = DefaultTracerClock.now.nanosecondsSinceEpoch &- NIODeadline.now().uptimeNanoseconds
        func moment(_ nanoseconds: UInt64) -> DefaultTracerClock.Timestamp {
            .init(nanosecondsSinceEpoch: epoch &+ nanoseconds)
        }
        let name = method.path.dropFirst()
        let span = tracer.startSpan(
            String(name), context: context, ofKind: .server, at: moment(start.uptimeNanoseconds))
        if span.isRecording {
            span.updateAttributes {
                $0["rpc.system"] = "grpc"
                $0["rpc.service"] = String(name.prefix { $0 != "/" })
                $0["rpc.method"] = String(name.drop { $0 != "/" }.dropFirst())
                $0["rpc.grpc.status_code"] = Int64(error?.code.rawValue ?? 0)
            }
            if let error { span.setStatus(SpanStatus(code: .error, message: error.message)) }
            for stage in stages.map({ CallStage.all($0, from: start, to: end) }) ?? [] {
                let child = tracer.startSpan(
                    stage.name, context: span.context, ofKind: .internal, at: moment(stage.start.nanoseconds))
                child.end(at: moment(stage.end.nanoseconds))
            }
        }
        span.end(at: moment(end.uptimeNanoseconds))
    }
}
