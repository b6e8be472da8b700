import HTTP2TestSupport
import NIOCore

/// Sends its requests as grpc-go does: a frame of each in turn, within the server's windows. It sends all that they
/// allow before it reads again, so the server's brakes act as late as they can.
final class InterleavingClient {
    let connection: RawConnection
    /// gRPC's status of each call that has ended.
    private(set) var statuses: [UInt32: String] = [:]
    private(set) var initialWindow = 65_535
    /// As a proxy that passes frames on in their order: a request without a window holds up all behind it.
    var keepsOrder = false
    private var connectionWindow = 65_535
    private var unsent: [(stream: UInt32, bytes: Int, prefix: [UInt8])] = []
    /// By stream: the window without its initial size.
    private var credit: [UInt32: Int] = [:]
    private var output: [UInt8] = Frame.hello
    private var nextStream: UInt32 = 1

    init(_ connection: RawConnection) { self.connection = connection }

    var isDone: Bool { statuses.count == nextStream / 2 }

    @discardableResult
    func call(_ method: TestService.Method, bytes: Int) -> UInt32 {
        defer { nextStream += 2 }
        output += Frame.headers(nextStream, Call.fields(method.path))
        unsent.append((nextStream, bytes + 5, Call.message([], length: UInt32(bytes))))
        return nextStream
    }

    /// One round trip.
    func exchange() throws {
        while connectionWindow > 0, sendRound() {}
        let frames = try connection.send(output) + connection.advance(.milliseconds(3))
        output = []
        for frame in frames {
            func number(_ bytes: ArraySlice<UInt8>) -> Int { bytes.reduce(0) { $0 << 8 | Int($1) } }
            if let status = frame.fields["grpc-status"] { statuses[frame.stream] = status }
            if frame.type == 3, statuses[frame.stream] == nil { statuses[frame.stream] = "reset" }
            if frame.type == 8, frame.stream == 0 { connectionWindow += number(frame.payload[...]) }
            if frame.type == 8 { credit[frame.stream, default: 0] += number(frame.payload[...]) }
            if frame.type == 6, frame.flags == 0 { output += Frame.raw(type: 6, flags: 1, stream: 0, frame.payload) }
            guard frame.type == 4, frame.flags == 0 else { continue }
            for at in stride(from: 0, to: frame.payload.count, by: 6) where frame.payload[at + 1] == 4 {
                initialWindow = number(frame.payload[at + 2..<at + 6])
            }
            output += Frame.settingsAck
        }
        unsent.removeAll { statuses[$0.stream] != nil }
    }

    /// - Returns: whether anything was sent.
    private func sendRound() -> Bool {
        let before = output.count
        var served: [(stream: UInt32, bytes: Int, prefix: [UInt8])] = []
        var blocked = served
        for var request in unsent {
            let window = min(connectionWindow, initialWindow + credit[request.stream, default: 0])
            let count = min(request.bytes, 16_384, window)
            guard count > 0, blocked.isEmpty || !keepsOrder else {
                blocked.append(request)
                continue
            }
            let prefix = Array(request.prefix.prefix(count))
            request.prefix.removeFirst(prefix.count)
            request.bytes -= count
            let payload = prefix + [UInt8](repeating: 0, count: count - prefix.count)
            output += Frame.data(request.stream, payload, end: request.bytes == 0)
            credit[request.stream, default: 0] -= count
            connectionWindow -= count
            if request.bytes > 0 { served.append(request) }
        }
        unsent = blocked + served
        return output.count > before
    }
}
