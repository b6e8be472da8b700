internal import Base
internal import Logging
internal import MartletOTLP
internal import NIOCore

/// The flags that begin with `--distributed-tracing-`.
package struct TracingOptions: Sendable, Equatable {
    private static let million: Int64 = 1_000_000

    package var isEnabled = false
    package var address = "localhost:4317"
    package var serviceName = "etcd"
    package var instanceID = ""
    package var samplesPerMillion: Int64 = 0

    package init() {}

    /// The collector for spans; nil without tracing.
    package var collector: (host: String, port: Int)? {
        get throws(ValueError) {
            guard isEnabled else { return nil }
            // These error texts are the same as etcd's.
            if samplesPerMillion < 0 { throw ValueError("tracing sampling rate must be positive") }
            if samplesPerMillion > Self.million {
                throw ValueError("tracing sampling rate must be less than \(Self.million)")
            }
            guard let colon = address.lastIndex(of: ":"), let port = UInt16(address[address.index(after: colon)...]),
                port > 0, colon > address.startIndex
            else { throw ValueError("--distributed-tracing-address must be HOST:PORT (set to \"\(address)\")") }
            // An IPv6 address is in brackets.
            return (address[..<colon].filter { $0 != "[" && $0 != "]" }, Int(port))
        }
    }

    func tracer(eventLoop: any EventLoop, logger: Logger) throws(ValueError) -> OTLPTracer? {
        guard let (host, port) = try collector else { return nil }
        let exporter = SpanExporter(
            host: host, port: port, service: .init(name: serviceName, instanceID: instanceID), eventLoop: eventLoop,
            logger: logger)
        return OTLPTracer(exporter, samplesPerMillion: Int(samplesPerMillion))
    }
}
