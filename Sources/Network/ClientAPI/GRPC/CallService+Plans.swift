internal import Base
internal import MartletAdmission
internal import MartletConnections
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix
internal import Platform

/// Not NIO's shared pool, in which a hash of the backend may take a thread for seconds.
let rangeReaders: NIOThreadPool = {
    let pool: NIOThreadPool = NIOThreadPool(numberOfThreads: min(Parallelism.threads, MemberLimits.rangePlans))
    pool._start(threadNamePrefix: "range-")
    return pool
}()

// Long ranges are read from the backend's file on threads of their own, so that a page fault delays only its range.
extension CallService {
    /// The call remains pending meanwhile.
    func read(_ plan: RangePlan, for callID: UInt64) {
        let limit: Int = limits.memory.parts.keptRange
        let result = rangeReaders.runIfActive(eventLoop: eventLoop) {
            plan.read(limit: limit)
        }
        result.assumeIsolated().whenComplete { [self] result in
            if let (message, next) = try? result.get() {
                return pass(.init(callID: callID, range: message.indices, next: next), message, nil, .now())
            }
            var request: ClientRequest = ClientRequest(callID: callID, body: .rangePart(plan.beginning))
            if case .call(let call)? = pendingCalls[callID] {
                request.client = call.connection.client(of: call.stream)
                request.deadline = call.deadline.map { Instant(nanoseconds: $0.uptimeNanoseconds) }
            }
            if submit([request]) { return }
            pass(ResponseBatch.Response(callID: callID, range: 0..<0, error: refusal(.mailbox)), [], nil, .now())
        }
    }
}
