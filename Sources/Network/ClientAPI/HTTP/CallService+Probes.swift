internal import MartletAdmission
package import MartletEtcdProto
package import MartletMemberCore
package import NIOCore
internal import Platform

// This extension makes the requests to the member that the health and metrics endpoints need.
extension CallService: MemberProbe {
    package func probe(linearizable: Bool) -> EventLoopFuture<EtcdError?> {
        let promise = eventLoop.makePromise(of: EtcdError?.self)
        let callID: UInt64 = pendingCalls.insert(.probe(promise))
        let request = ClientRequest(
            callID: callID, body: .probe(linearizable: linearizable),
            deadline: Instant(nanoseconds: (NIODeadline.now() + limits.probeTimeout).uptimeNanoseconds))
        let sink = responseSink
        if sink.withoutWakeups({ member.submit([request], sink: sink, isIdle: false) }) {
            processResponses()
        } else {
            fail(callID, with: refusal(.mailbox))
        }
        return promise.futureResult
    }

    package func statistics() -> EventLoopFuture<MemberStatistics?> {
        let promise = eventLoop.makePromise(of: MemberStatistics?.self)
        // Use a timeout, because the member never responds if it stops while this request is still in its queue.
        let timeout = eventLoop.scheduleTask(in: limits.probeTimeout) { promise.succeed(nil) }
        let bound = NIOLoopBound((promise: promise, timeout: timeout), eventLoop: eventLoop)
        let eventLoop = self.eventLoop
        let isSubmitted = responseSink.withoutWakeups {
            member.withStatistics { statistics in
                eventLoop.execute {
                    bound.value.timeout.cancel()
                    bound.value.promise.succeed(statistics)
                }
            }
        }
        if isSubmitted {
            processResponses()
        } else {
            timeout.cancel()
            promise.succeed(nil)
        }
        return promise.futureResult
    }

    package func callCounters() -> EventLoopFuture<CallCounters> {
        siblings().hop(to: eventLoop)
    }
}
