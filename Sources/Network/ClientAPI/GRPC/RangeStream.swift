internal import Base
internal import MartletAdmission
internal import MartletConnections
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMVCC
internal import MartletMemberCore
internal import NIOCore
internal import Platform

// `KV.RangeStream`, and the long responses of `KV.Range`. The member reads a part only when the client has read the one
// before, so that a call holds one part in memory, however slow its client is.
extension CallService {
    /// A range between two of its parts.
    struct RangeStream {
        var call: Call
        var next: Next
        /// The size of the last part.
        var partBytes: Int
    }

    /// What follows a part.
    enum Next {
        case part(RangeCursor)
        /// The range has failed inside its message, which ``RangePadding`` completes first.
        case failure(EtcdError)
    }

    /// Sends a message that the member has read.
    /// - Parameter next: what follows; nil for the last message.
    func sendPart(_ message: ArraySlice<UInt8>, next: RangeCursor?, to call: Call) {
        if !message.isEmpty {
            call.connection.send(call.stream, message: message)
            counters.send(.rangeStream, bytes: message.count)
        }
        if let next {
            continueRange(RangeStream(call: call, next: .part(next), partBytes: message.count))
        } else {
            call.connection.end(call.stream)
            counters.finish(.rangeStream, .ok)
        }
        call.connection.flush()
    }

    /// Sends a part of a unary response.
    func sendPiece(_ piece: ArraySlice<UInt8>, next: RangeCursor?, to call: Call, _ now: NIODeadline) {
        var call = call
        call.sentBytes += piece.count
        call.missingBytes = next?.left ?? 0
        if !piece.isEmpty { call.connection.send(call.stream, piece: piece, left: next?.left ?? 0) }
        if let next {
            continueRange(RangeStream(call: call, next: .part(next), partBytes: piece.count))
        } else {
            call.connection.end(call.stream)
            counters.finish(.range, .ok, bytes: call.sentBytes, after: now - call.start)
        }
    }

    /// Ends a call with an error. The caller flushes.
    func fail(_ call: Call, with error: EtcdError, after time: TimeAmount = .zero) {
        // A server that shuts down does not wait for a slow client. No field has a single byte.
        guard call.missingBytes > 1, call.sentBytes > 0, !Connection.collectsPieces, !isDraining else {
            call.connection.fail(call.stream, code: error.code.rawValue, message: error.message)
            return counters.finish(call.method, error.code, after: time)
        }
        var call: Call = call
        let piece: [UInt8] = RangePadding.piece(of: call.missingBytes)
        call.missingBytes -= piece.count
        call.connection.send(call.stream, piece: piece[...], left: call.missingBytes)
        // Also after the last piece: an error drops what has not been sent.
        continueRange(RangeStream(call: call, next: .failure(error), partBytes: piece.count))
    }

    /// Requests the next part, once the client has read this one.
    private func continueRange(_ stream: RangeStream) {
        var stream = stream
        stream.call.mayBePostponed = false
        if stream.partBytes == 0 { return readPart(stream) }
        rangeStreams[CallKey(connection: stream.call.connection.id, stream: stream.call.stream)] = stream
    }

    /// Sends the response to a unary range as a stream's only message.
    /// - Parameter response: a `RangeResponse`.
    func sendWhole(_ response: ArraySlice<UInt8>, to call: Call) {
        var message: [UInt8] = []
        Wire.appendBytesField(1, response, to: &message)
        sendPart(message[...], next: nil, to: call)
    }

    /// The client has read a message.
    /// - Returns: false when the call is of another kind.
    func continueRange(_ key: CallKey) -> Bool {
        guard let stream = rangeStreams[key] else { return false }
        let bytes = min(stream.partBytes, ClientLimits.rangePartBytes)
        let attempt: () -> Bool = { [unowned self] in
            guard stream.call.connection.reserve(bytes, for: key.stream) else { return false }
            if rangeStreams.removeValue(forKey: key) != nil { readPart(stream) }
            return true
        }
        if !attempt() { waitingOutput.wait(key, until: attempt) }
        return true
    }

    private func readPart(_ stream: RangeStream) {
        let call = stream.call
        switch stream.next {
        case .part(let cursor):
            let request = ClientRequest(
                callID: register(call), client: call.connection.client(of: call.stream), body: .rangePart(cursor),
                deadline: call.deadline.map { Instant(nanoseconds: $0.uptimeNanoseconds) })
            if submit([request]) { return }
            fail(request.callID, with: refusal(.mailbox))
        case .failure(let error): fail(call, with: error, after: .now() - call.start)
        }
        call.connection.flush()
    }

    /// The call has ended.
    /// - Returns: false when the member is reading for it, or the call is of another kind.
    func cancelRange(_ key: CallKey) -> Bool {
        guard let stream = rangeStreams.removeValue(forKey: key) else { return false }
        let isLate = stream.call.deadline.map { $0 <= .now() } ?? false
        counters.finish(stream.call.method, isLate ? .deadlineExceeded : .cancelled)
        return true
    }
}
