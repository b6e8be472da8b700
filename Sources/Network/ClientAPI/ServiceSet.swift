internal import Logging
internal import MartletHTTP2
internal import MartletUsage
internal import NIOCore

/// Owns the gRPC service and the JSON gateway of every event loop. Each is created on its loop when it is first used.
final class ServiceSet: Sendable {
    /// The objects that serve one event loop's calls: one for gRPC connections, and one for JSON over HTTP.
    private struct Services {
        var grpc: CallService<ServerConnection>?
        var gateway: Gateway?
    }

    private let boxes: [NIOLoopBoundBox<Services>]
    private let member: any MemberHandle
    private let limits: CallLimits
    /// The limits of the JSON gateways, or nil if the gateway is turned off.
    private let gatewayLimits: Gateway.Limits?
    private let logins: Logins
    private let logger: Logger

    init(
        group: any EventLoopGroup, member: any MemberHandle, limits: CallLimits, gatewayLimits: Gateway.Limits?,
        logins: Logins, logger: Logger
    ) {
        boxes = group.makeIterator().map { NIOLoopBoundBox.makeBoxSendingValue(Services(), eventLoop: $0) }
        self.member = member
        self.limits = limits
        self.gatewayLimits = gatewayLimits
        self.logins = logins
        self.logger = logger
    }

    /// Returns the gRPC service of an event loop. Call this on that loop, which must belong to the server's group.
    func service(of eventLoop: any EventLoop) -> CallService<ServerConnection> {
        let box = box(of: eventLoop)
        if let service = box.value.grpc { return service }
        let service: CallService<ServerConnection> = makeService(eventLoop)
        box.value.grpc = service
        return service
    }

    /// Returns the router for an event loop's HTTP requests. Call this on that loop, which must belong to the server's
    /// event loop group.
    func routes(of eventLoop: any EventLoop, _ endpoints: HTTPEndpoints) -> HTTPRoutes {
        HTTPRoutes(
            endpoints: endpoints, probe: service(of: eventLoop), gateway: gateway(of: eventLoop),
            inspection: InspectionEndpoints(
                service: service(of: eventLoop), activity: { self.activity(on: eventLoop) },
                fetchPeerReports: endpoints.console?.fetchPeerReports, tlsFiles: endpoints.tlsFiles))
    }

    private func activity(on eventLoop: any EventLoop) -> EventLoopFuture<Activity> {
        let each: [EventLoopFuture<Activity>] = boxes.map { box in
            box.eventLoop.submit {
                [box.value.grpc?.observation, box.value.gateway?.observation].reduce(into: Activity()) {
                    $0.add($1?.activity.report(at: .now()) ?? Activity())
                }
            }
        }
        return EventLoopFuture.reduce(into: Activity(), each, on: eventLoop) { $0.add($1) }
    }

    private func gateway(of eventLoop: any EventLoop) -> Gateway? {
        let box = box(of: eventLoop)
        if let gateway = box.value.gateway { return gateway }
        guard let gatewayLimits else { return nil }
        let gateway = Gateway(eventLoop: eventLoop, service: makeService(eventLoop), limits: gatewayLimits)
        box.value.gateway = gateway
        return gateway
    }

    private func box(of eventLoop: any EventLoop) -> NIOLoopBoundBox<Services> {
        guard let box = boxes.first(where: { $0.eventLoop === eventLoop }) else {
            preconditionFailure("an event loop that is not of the server's group")
        }
        return box
    }

    private func makeService<Connection>(_ eventLoop: any EventLoop) -> CallService<Connection> {
        CallService(
            eventLoop: eventLoop, member: member, limits: limits, logins: logins, logger: logger,
            siblings: { [weak self] in self?.counters(on: eventLoop) ?? eventLoop.makeSucceededFuture(CallCounters()) })
    }

    private func counters(on eventLoop: any EventLoop) -> EventLoopFuture<CallCounters> {
        let each = boxes.map { box in
            box.eventLoop.submit {
                var sum = box.value.grpc?.metrics ?? CallCounters()
                if let gateway = box.value.gateway { sum.add(gateway.metrics) }
                return sum
            }
        }
        return EventLoopFuture.reduce(into: CallCounters(), each, on: eventLoop) { $0.add($1) }
    }

    /// Ends the gateways' streams, and waits up to `limit` for their other calls to finish.
    func drainGateways(_ limit: Duration) async {
        let end = ContinuousClock.now + limit
        await onEachGateway { $0.drain() }
        while ContinuousClock.now < end, await onEachGateway(\.openCalls).contains(where: { $0 > 0 }) {
            try? await Task.sleep(for: .milliseconds(5))
        }
    }

    func failPendingCalls() async {
        for box in boxes {
            let tasks: [Task<Void, Never>]? = try? await box.eventLoop.submit {
                (box.value.grpc?.failPendingCalls() ?? []) + (box.value.gateway?.failPendingCalls() ?? [])
            }.get()
            for task in tasks ?? [] { await task.value }
        }
    }

    /// Runs `body` on each event loop that is still running and has a gateway, and returns the results.
    @discardableResult
    private func onEachGateway<R: Sendable>(_ body: @escaping @Sendable (Gateway) -> R) async -> [R] {
        var results: [R] = []
        for box in boxes {
            let result = try? await box.eventLoop.submit { box.value.gateway.map(body) }.get()
            if let result = result ?? nil { results.append(result) }
        }
        return results
    }
}
