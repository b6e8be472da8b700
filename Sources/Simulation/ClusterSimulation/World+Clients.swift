package import MartletAuth
package import MartletEtcdProto
package import MartletMemberCore
internal import MartletMemberRuntime
internal import Platform
internal import Simulation

/// The reason why a client's call has failed.
package enum CallFailure: Error, Sendable, CustomStringConvertible {
    /// The member has refused the request.
    case refused(EtcdError)
    /// The connection was lost, or the call timed out. The request may have been executed, or may still be.
    case lost

    package var description: String {
        switch self {
        case .refused(let error): error.message
        case .lost: "no response"
        }
    }
}

package typealias CallResult = Result<[UInt8], CallFailure>

/// The client calls that are in flight, by call ID.
struct AwaitedCalls {
    struct Call {
        var member: Int
        var done: (CallResult) throws -> Void
    }

    private var calls: [UInt64: Call] = [:]
    private var lastID: UInt64 = 0

    mutating func add(_ call: Call) -> UInt64 {
        lastID += 1
        calls[lastID] = call
        return lastID
    }

    mutating func take(_ id: UInt64) -> Call? { calls.removeValue(forKey: id) }

    func ids(at member: Int) -> [UInt64] { calls.filter { $0.value.member == member }.keys.sorted() }
}

// The clients' calls to members. A client's connection works for as long as the member's process runs.
extension World {
    static let clientLatency: ClosedRange<Duration> = .microseconds(50)...(.microseconds(400))

    /// Sends a client's request to member `i`.
    /// - Parameters:
    ///   - credentials: the client's credentials; nil for an administrator's.
    ///   - timeout: the time after which the call fails with `.lost`.
    ///   - done: called exactly once, after this method has returned.
    package func call(
        _ body: ClientRequest.Body, at i: Int, credentials: ClientCredentials?, timeout: Duration,
        _ done: @escaping (CallResult) throws -> Void
    ) {
        let id = calls.add(.init(member: i, done: done))
        scheduler.schedule(after: draw(Self.clientLatency)) { [unowned self] in
            guard let member = cluster.members[i] else { return try finish(id, .failure(.lost)) }
            member.post([ClientRequest(callID: id, body: body, credentials: credentials ?? self.credentials)])
            wake(i)
        }
        scheduler.schedule(after: timeout) { [unowned self] in
            guard let call = calls.take(id) else { return }
            // The call has timed out. A member that is not serving clients may still have it queued, so cancel it, as
            // the real server does.
            if let member = cluster.members[i], !member.core.state.servesClients {
                member.post([ClientRequest(callID: id, body: .cancel)])
                wake(i)
            }
            try call.done(.failure(.lost))
        }
    }

    private func finish(_ id: UInt64, _ result: CallResult) throws { try calls.take(id)?.done(result) }

    /// Sends the pending responses of member `i` to its clients.
    func deliverResponses(of i: Int, _ member: SimulatedMember) {
        if member.responses.isEmpty { return }
        // IDs from `firstForwardedCall` on belong to requests that peers forwarded. Leave those responses for
        // `returnForwardedResponses`.
        for id in member.responses.keys.sorted() where id < SimulatedCluster.firstForwardedCall {
            guard let response = member.takeResponse(id) else { continue }
            let result = response.mapError { CallFailure.refused($0) }
            log.record(UInt64(i), id, text: "m\(i) answers call \(id): \(result.summary)")
            if case .success(let bytes) = result { log.combine(bytes) }
            let process = machines[i].process
            scheduler.schedule(after: draw(Self.clientLatency)) { [unowned self] in
                try finish(id, machines[i].process == process ? result : .failure(.lost))
            }
        }
    }

    /// Fails the calls in flight at a member whose process has ended, as a connection reset does.
    func loseCalls(at i: Int) {
        for id in calls.ids(at: i) {
            scheduler.schedule(after: draw(Self.clientLatency)) { [unowned self] in
                try finish(id, .failure(.lost))
            }
        }
    }
}

extension CallResult {
    fileprivate var summary: String {
        switch self {
        case .success(let bytes): "\(bytes.count) bytes"
        case .failure(let failure): "\(failure)"
        }
    }
}
