internal import Base
internal import MartletAdmission
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import NIOPosix

// This extension computes slow responses, such as a hash of the backend, on a thread pool that may block.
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
            // The future fails only if the thread pool has been shut down, which happens just before the process exits.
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
