internal import Base
internal import MartletAuth
internal import MartletEtcdProto
package import MartletHTTP2
internal import MartletMemberCore
internal import NIOCore

/// What the server knows about the client of a streaming call, from the headers that opened the call.
struct StreamClient {
    var credentials = CallCredentials()
    var requiresLeader = false
    var origin = CallOrigin()
}

// This extension serves the calls in which the client sends a stream of messages: watches, lease keep-alives and
// reflection.
extension CallService {
    package func receive(_ events: inout [StreamEvent], on connection: Connection) {
        requests.removeAll(keepingCapacity: true)
        var concernsWatches = false
        for event in events {
            let key = CallKey(connection: connection.id, stream: event.stream)
            switch event {
            case .opened(let call): open(call, key, on: connection)
            case .message(_, let message):
                if watches.receive(message, on: key) {
                    concernsWatches = true
                } else if !reflect(message, key) {
                    renew(message, key)
                }
            case .halfClosed:
                // A watch stream stays open after the client's half-close: only the server ends it.
                if !halfCloseReflection(key), let stream = keepAlives[key], stream.halfClose() {
                    endKeepAlive(stream, nil)
                }
            }
        }
        submit()
        if concernsWatches { watches.processPending() }
        // A client may open a stream before it learns that the server is shutting down. End any such stream now.
        if isDraining { endStreams() }
    }

    private func open(_ call: StreamingCall, _ key: CallKey, on connection: Connection) {
        guard let method = Method(rawValue: call.method) else { preconditionFailure("method \(call.method)") }
        let credentials: CallCredentials
        do throws(EtcdError) {
            let parsed = try parseMetadata(of: call.metadata)
            counters.start(method, bytes: 0, version: parsed.version)
            credentials = self.credentials(parsed, call.metadata, on: connection)
            // A stream that requires a leader is refused here only if there has been none for an election timeout, or
            // if this member has stepped down for lack of a quorum. During a shorter election, the stream waits for the
            // outcome: see `checkLeader`.
            let requiresLeader: Bool =
                call.metadata?.requiresLeader == true && (method == .watch || method == .leaseKeepAlive)
            if requiresLeader, member.currentState.contains(.cutOff) { throw .noLeader }
        } catch let failure {
            let error: EtcdError = firstError(failure, of: method, call.metadata)
            connection.fail(call.stream, code: error.code.rawValue, message: error.message)
            return counters.finish(method, error.code)
        }
        let client = StreamClient(
            credentials: credentials, requiresLeader: call.metadata?.requiresLeader ?? false,
            origin: origin(credentials, connection.remoteAddress(of: call.stream)))
        switch method {
        case .watch: watches.open(key, client, on: connection)
        case .leaseKeepAlive: keepAlives.open(key, client, on: connection)
        case .reflection, .reflectionAlpha: return openReflection(key, method, on: connection)
        default: preconditionFailure("\(method) is no streaming method")
        }
        if client.requiresLeader { checkLeader(for: key) }
    }

    // MARK: Streams that require a leader

    /// Asks the member whether it has a leader, and ends the newly opened stream if it has none. As in etcd, the stream
    /// is refused even if the client sends nothing on it. A stream that is already open survives an election.
    private func checkLeader(for key: CallKey) {
        let callID: UInt64 = pendingCalls.insert(.openedStream(key))
        requests.append(ClientRequest(callID: callID, body: .probe(linearizable: false), requiresLeader: true))
    }

    func endStream(_ key: CallKey, _ error: EtcdError) {
        if let stream = keepAlives[key] { endKeepAlive(stream, error) } else { watches.end(key, error) }
    }

    /// Ends the keep-alive streams that require a leader. Called when the member has had no leader for three election
    /// timeouts.
    func endKeepAlivesThatRequireLeader() {
        for stream in keepAlives.all where stream.client.requiresLeader { endKeepAlive(stream, .noLeader) }
    }

    // MARK: Renewals of leases

    private func renew(_ message: [UInt8], _ key: CallKey) {
        // A renewal on a stream that has already ended is ignored.
        guard let stream = keepAlives[key] else { return }
        do throws(EtcdError) {
            let id: LeaseID
            do throws(WireError) { id = LeaseID(try WireMessage(message).signed(1)) } catch {
                throw .malformedRequest
            }
            let callID: UInt64 = pendingCalls.insert(.keepAlive(stream, number: stream.begun))
            keepAlives.renewals += 1
            stream.begin(among: keepAlives.renewals)
            requests.append(
                ClientRequest(
                    callID: callID, client: stream.number, body: .lease(LeaseRequest(.keepAlive, of: id)),
                    requiresLeader: stream.client.requiresLeader, credentials: stream.client.credentials.current))
        } catch {
            endKeepAlive(stream, error)
        }
    }

    /// Sends the member's response to a lease renewal, in the order of the requests. The response may arrive after the
    /// stream has ended, and is dropped then.
    func renewed(_ stream: KeepAliveStream<Connection>, _ number: Int, _ result: Result<ArraySlice<UInt8>, EtcdError>) {
        keepAlives.renewals -= 1
        guard !stream.isClosed else { return }
        guard number == stream.finished else {
            stream.early[number] = result.map { Array($0) }
            return
        }
        send(result, on: stream)
        while !stream.isClosed, let next = stream.early.removeValue(forKey: stream.finished) {
            send(next.map { $0[...] }, on: stream)
        }
    }

    private func send(_ result: Result<ArraySlice<UInt8>, EtcdError>, on stream: KeepAliveStream<Connection>) {
        switch result {
        case .success(let message):
            stream.connection.send(stream.key.stream, message: message)
            counters.send(.leaseKeepAlive, bytes: message.count)
            if stream.finish(among: keepAlives.renewals) {
                endKeepAlive(stream, nil)
            } else {
                stream.connection.flush()
            }
        case .failure(let error): endKeepAlive(stream, error)
        }
    }

    private func endKeepAlive(_ stream: KeepAliveStream<Connection>, _ error: EtcdError?) {
        guard keepAlives.close(stream.key) != nil else { return }
        if let error {
            observe(.leaseKeepAlive, of: stream.client.origin, request: [], .failure(error))
            stream.connection.fail(stream.key.stream, code: error.code.rawValue, message: error.message)
        } else {
            stream.connection.end(stream.key.stream)
        }
        stream.connection.flush()
        counters.finish(.leaseKeepAlive, error?.code ?? .ok)
    }

    // MARK: Cancellation and shutdown

    /// Cleans up after a client has cancelled a stream, a long response that is sent in parts, or a call such as `Lock`
    /// that the server builds from several requests.
    /// - Returns: false if `key` names none of these.
    func cancelledStream(_ key: CallKey) -> Bool {
        if watches.cancelled(key) || reads.cancelled(key) || composed.cancelled(key) { return true }
        if healthWatches.close(key) {
            counters.finish(.healthWatch, .cancelled)
            return true
        }
        if let stream = reflections[key] {
            reflections[key] = nil
            counters.finish(stream.method, .cancelled)
            return true
        }
        guard keepAlives.close(key) != nil else { return false }
        counters.finish(.leaseKeepAlive, .cancelled)
        return true
    }

    /// Ends all streams, and all calls such as `Lock` that the server builds from several requests, because the server
    /// is shutting down. The clients must continue at another member.
    package func drain() {
        isDraining = true
        endHealthWatches()
        endStreams()
        composed.cancelAll()
        // A member that is not serving clients leaves calls waiting. So does a tenant's rate. End them, or they would
        // delay the shutdown until its timeout.
        for key in cancellable.keys { if member.servesClients { withdraw(key) } else { cancelAtMember(key) } }
    }

    private func endStreams() {
        watches.endAll(.stopped)
        for stream in keepAlives.all { endKeepAlive(stream, .stopped) }
        for key in reflections.all { endReflection(key, .stopped) }
    }
}
