internal import Base
internal import MartletAdmission
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import NIOPosix

// Responses that take long to compute, on threads that may block.
extension CallService {
    func computeInBackground(_ work: @escaping @Sendable () throws(EtcdError) -> [UInt8], for call: Call) {
        guard computationsInFlight < ClientLimits.fileHashesPerLoop else {
            return finish(call, .failure(refusal(.maintenance)))
        }
        computationsInFlight += 1
        let result = NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) { Result(catching: work) }
        result.assumeIsolated().whenComplete { [self] result in
            computationsInFlight -= 1
            if isCancelled(call, .now()) { return }
            // The threads are only shut down when the process is about to end.
            finish(call, (try? result.get()) ?? .failure(.stopped))
        }
    }

    private func finish(_ call: Call, _ result: Result<[UInt8], EtcdError>) {
        let time = NIODeadline.now() - call.start
        switch result {
        case .success(let message):
            call.connection.respond(call.stream, message: message[...])
            counters.finish(call.method, .ok, bytes: message.count, after: time)
        case .failure(let error):
            call.connection.fail(call.stream, code: error.code.rawValue, message: error.message)
            counters.finish(call.method, error.code, after: time)
        }
        call.connection.flush()
    }
}
