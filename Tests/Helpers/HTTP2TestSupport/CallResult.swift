/// The result of a call, from the frames of its stream.
package struct CallResult: Equatable, CustomStringConvertible {
    package var http: String?
    package var grpc: String?
    package var text: String?
    package var body: [UInt8] = []
    package var reset: UInt32?

    package init(_ frames: [ReceivedFrame], stream: UInt32 = 1) {
        for frame in frames where frame.stream == stream {
            switch frame.type {
            case 0: body += frame.payload
            case 1:
                http = frame.fields[":status"] ?? http
                grpc = frame.fields["grpc-status"] ?? grpc
                text = frame.fields["grpc-message"] ?? text
            case 3: reset = frame.payload.reduce(0) { $0 << 8 | UInt32($1) }
            default: break
            }
        }
    }

    package var description: String {
        "http \(http ?? "-") grpc \(grpc ?? "-") '\(text ?? "-")' \(body.count) bytes, "
            + "reset \(reset.map(String.init) ?? "-")"
    }
}

extension [ReceivedFrame] {
    /// The error code and text of the last GOAWAY.
    package var goAway: (error: UInt32, text: String)? {
        guard let frame = last(where: { $0.type == 7 }), frame.payload.count >= 8 else { return nil }
        return (
            frame.payload[4..<8].reduce(0) { $0 << 8 | UInt32($1) },
            String(decoding: frame.payload[8...], as: UTF8.self)
        )
    }
}
