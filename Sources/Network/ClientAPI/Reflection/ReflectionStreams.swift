internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

/// The calls of gRPC's reflection service on one event loop. A call gets one response at a time: further requests wait
/// until the client has read it. Used on its event loop only.
struct ReflectionStreams<Connection: CallConnection> {
    struct Stream {
        var method: Method
        var connection: Connection
        var responder: ReflectionResponder
        /// Requests that arrived while a response was being sent.
        var waiting: ArraySlice<[UInt8]> = []
        var isSending = false
        var isPaused = false
        /// Whether the client has finished sending. The call then ends after the last response.
        var isHalfClosed = false

        var isOver: Bool { isHalfClosed && !isSending && waiting.isEmpty }
    }

    private var streams: [CallKey: Stream] = [:]

    var all: [CallKey] { streams.keys.sorted { ($0.connection, $0.stream) < ($1.connection, $1.stream) } }

    subscript(key: CallKey) -> Stream? {
        get { streams[key] }
        set { streams[key] = newValue }
    }
}

extension CallService {
    func openReflection(_ key: CallKey, _ method: Method, on connection: Connection) {
        reflections[key] = .init(
            method: method, connection: connection,
            responder: ReflectionResponder(.services, services: Method.servedServices))
    }

    /// Queues a reflection request, and answers it unless a response is still being sent.
    /// - Returns: false if `key` does not name a reflection stream.
    func reflect(_ message: [UInt8], _ key: CallKey) -> Bool {
        guard reflections[key] != nil else { return false }
        reflections[key]?.waiting.append(message)
        respondToReflection(key)
        return true
    }

    /// Answers the next waiting request, now that the client has read the previous response.
    /// - Returns: false if `key` does not name a reflection stream.
    func continueReflection(_ key: CallKey) -> Bool {
        guard reflections[key] != nil else { return false }
        reflections[key]?.isSending = false
        respondToReflection(key)
        return true
    }

    /// Records that the client has finished sending reflection requests.
    /// - Returns: false if `key` does not name a reflection stream.
    func halfCloseReflection(_ key: CallKey) -> Bool {
        guard reflections[key] != nil else { return false }
        reflections[key]?.isHalfClosed = true
        respondToReflection(key)
        return true
    }

    private func respondToReflection(_ key: CallKey) {
        guard var stream = reflections[key], !stream.isSending else { return }
        if stream.isOver { return endReflection(key, nil) }
        defer { if reflections[key] != nil { reflections[key] = stream } }
        guard let request = stream.waiting.popFirst() else {
            if stream.isPaused { stream.connection.resumeReading(key.stream) }
            stream.isPaused = false
            return
        }
        do throws(EtcdError) {
            let response = try stream.responder.response(to: request)
            if !stream.isPaused { stream.connection.pauseReading(key.stream) }
            stream.isSending = true
            stream.isPaused = true
            stream.connection.send(key.stream, message: response[...])
            stream.connection.flush()
            counters.send(stream.method, bytes: response.count)
        } catch {
            endReflection(key, error)
        }
    }

    func endReflection(_ key: CallKey, _ error: EtcdError?) {
        guard let stream = reflections[key] else { return }
        reflections[key] = nil
        if let error {
            stream.connection.fail(key.stream, code: error.code.rawValue, message: error.message)
        } else {
            stream.connection.end(key.stream)
        }
        stream.connection.flush()
        counters.finish(stream.method, error?.code ?? .ok)
    }
}
