import Base
import Foundation
import HTTPTestSupport
import TestSupport
import Testing

/// Generated sequences of requests on one connection get the statuses that Go's server gives them.
@Suite(.needsOwnProcess) struct HTTP1SequenceTests {
    private static let range = #"{"key":"aw=="}"#
    private static let post = "POST /v3/kv/range HTTP/1.1\r\nHost: m\r\n"
    private static let body = "Content-Length: \(range.count)\r\n\r\n\(range)"
    private static let requests = [
        "GET /version HTTP/1.1\r\nHost: m\r\n\r\n",
        "GET /version HTTP/1.1\nHost: m\n\n",
        "GET /version HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
        "GET http://m/version HTTP/1.1\r\nHost: m\r\nX-Folded: a\r\n b\r\n\r\n",
        "GET /version HTTP/1.1\r\nHost: m\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n",
        "GET /version HTTP/1.1\r\nHost: m\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\nabc",
        "GET /version HTTP/1.1\r\nHost: m\r\nExpect: 100-continue\r\n\r\n",
        "GET /nothing HTTP/1.1\r\nHost: m\r\n\r\n",
        "BREW /version HTTP/1.1\r\nHost: m\r\n\r\n",
        post + body,
        post + "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk\r\n" + body,
        post + "Transfer-Encoding: Chunked\r\n\r\n4;x=y\r\n{\"ke\r\nA\r\ny\":\"aw==\"}\r\n0\r\nX-Trailer: 1\r\n\r\n",
    ]
    /// Each ends its connection.
    private static let endings = [
        "GET /version HTTP/1.1\r\nHost: m\r\nConnection: close\r\n\r\n",
        "GET /version HTTP/1.0\r\n\r\n",
        "GET /version HTTP/1.1\r\nHost: m\r\nExpect: a miracle\r\n\r\n",
        "GET /version HTTP/1.1\r\nHost: m\r\nHost: n\r\n\r\n",
        "GET /version HTTP/1.1\r\nHost: m\r\nX Y: z\r\n\r\n",
        "GET /version HTTP/1.1\r\nHost: m\r\nX: a\rb\r\n\r\n",
        "GET /a b HTTP/1.1\r\nHost: m\r\n\r\n",
        post + "Content-Length: 1\r\nContent-Length: 2\r\n\r\n",
        post + "Content-Length: -1\r\n\r\n",
    ]

    private func statuses(of pieces: [[UInt8]], at server: TestServer) async throws -> [Substring] {
        let client = try await HTTPSocket(port: server.options.clientPort)
        for piece in pieces { try await client.send(piece) }
        return try await client.waitForEnd().matches(of: /HTTP\/1\.\d (\d{3})/).map(\.1)
    }

    @Test func agreeWithEtcd() async throws {
        let purpose = "sequences of HTTP/1 requests"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        try await withServer(etcd) { reference in
            try await withServer(martlet) { subject in
                for seed in UInt64(1)...90 {
                    var random = SeededGenerator(seed: seed)
                    var sequence = (0...random.next(below: 5)).map { _ in
                        Self.requests[random.next(below: Self.requests.count)]
                    }
                    sequence.append(Self.endings[Int(seed) % Self.endings.count])
                    let bytes = Array(sequence.joined().utf8)
                    // The last piece holds the whole ending: a server may close before it has read all of it.
                    let cuts =
                        ([0] + (0..<4).map { _ in random.next(below: bytes.count - 80 > 0 ? bytes.count - 80 : 1) })
                        .sorted() + [bytes.count]
                    let pieces = zip(cuts, cuts.dropFirst()).map { Array(bytes[$0..<$1]) }
                    let expected = try await statuses(of: [bytes], at: reference)
                    let found = try await statuses(of: pieces, at: subject)
                    #expect(expected.count == sequence.count && found == expected, "seed \(seed): \(sequence)")
                }
            }
        }
    }

    /// A proxy in front may read these otherwise, and so disagree about where the next request begins.
    @Test func chunksAreReadAsStrictlyAsInGo() async throws {
        guard let martlet = Programs.martlet(for: "chunks") else { return }
        let zeros = String(repeating: "0", count: 15)
        let good = ["e", "E ", "e;x= y ", zeros + "e"].map { ("chunKed", $0, true) }
        let bad = [" e", "e ;x", "0" + zeros + "e", "+e", "e;" + String(repeating: "x", count: 4096)].map {
            ("chunked", $0, false)
        }
        try await withServer(martlet) { server in
            for (coding, size, isServed) in good + bad + [("chun\u{212A}ed", "e", false)] {
                let request =
                    Self.post
                    + "Connection: close\r\nTransfer-Encoding: \(coding)\r\n\r\n\(size)\r\n\(Self.range)\r\n0\r\n\r\n"
                let found = try await statuses(of: [Array(request.utf8)], at: server)
                #expect(found.contains("200") == isServed, "\(coding) \(size.prefix(20))")
            }
        }
    }

    @Test func aUsedConnectionBecomesAWebSocket() async throws {
        guard let martlet = Programs.martlet(for: "a WebSocket on a used connection") else { return }
        try await withServer(martlet) { server in
            let client = try await HTTPSocket(port: server.options.clientPort)
            let upgrade =
                "GET /v3/watch HTTP/1.1\r\nHost: m\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                + "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
            let text = Array(#"{"create_request":{"key":"aw=="}}"#.utf8)
            try await client.send(
                Array((Self.requests[0] + upgrade).utf8) + [0x81, 0x80 | UInt8(text.count), 0, 0, 0, 0] + text)
            let received = try await client.wait { text in text.contains(#""created":true"#) }
            #expect(received.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="))
            await client.close()
        }
    }
}
