internal import Foundation
internal import MartletEtcdProto

/// A benchmark in which one dimension grows, such as the number of keys. Ten times the size is ten times the work.
///
/// Over gRPC and through the proxy, ``fill`` and ``use`` are measured together. For the JSON gateway and the command
/// line tool, ``fill`` only prepares the store, and the calls of ``json`` or ``commands`` are measured.
struct GrowthCase: Sendable {
    typealias Step = @Sendable (RunningCluster, _ size: Int) async throws -> Void
    typealias Calls = @Sendable (_ size: Int) -> [ToolCall]

    let name: String
    let usualSize: Int
    var fill: Step = { _, _ in }
    let use: Step
    /// The calls to measure at the JSON gateway. It is nil for a benchmark that scales the number of concurrent
    /// clients, which single calls cannot simulate.
    var json: Calls?
    var commands: Calls?

    func uses(_ interface: GrowthTrial.Interface) -> Bool {
        switch interface {
        case .grpc, .proxy: true
        case .json: json != nil
        case .commands: commands != nil
        }
    }

    static let all: [GrowthCase] = [
        keys, valueSize, history, transaction, leases, keysOfLease, users, rangesOfRole, watches(ofPrefixes: false),
        watches(ofPrefixes: true), connections, streams, waiters,
    ]

    static let pods: Resource = Workload.pods
    static let smallValue: [UInt8] = Array(repeating: UInt8(ascii: "v"), count: 256)

    /// The fields of a JSON request for all of ``pods``.
    static let allPodsInJSON: String = #""key":"\#(base64(pods.prefix))","range_end":"\#(base64(pods.end))""#

    static func base64(_ bytes: [UInt8]) -> String { Data(bytes).base64EncodedString() }
    static func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

    /// Fails the trial unless a response has the expected number of items: wrong answers could look cheap.
    static func expect(_ found: Int, _ expected: Int, _ items: String) throws(LoadFailure) {
        guard found == expected else { throw LoadFailure(description: "\(found) \(items) instead of \(expected)") }
    }
}

/// A source that builds requests from the numbers 0, 1, 2 and so on, and accepts any response that is not an error.
private struct NumberedRequests: RequestSource {
    let make: @Sendable (Int) -> Request
    var sent: Int = 0

    mutating func next() -> (request: Request, tag: Int) {
        defer { sent += 1 }
        return (make(sent), 0)
    }

    func receive(_ response: WireMessage, tag: Int) {}
}

extension RunningCluster {
    /// Makes numbered calls on one connection, and returns when all are answered.
    func call(times count: Int, atOnce: Int = 100, _ make: @escaping @Sendable (Int) -> Request) async throws {
        try await run([Traffic(NumberedRequests(make: make), .closedLoop(streams: atOnce))], until: .requests(count))
    }
}

extension Request {
    /// A protobuf field with its field number, for building requests by hand.
    enum Field {
        case bytes(Int, [UInt8])
        case number(Int, Int)

        static func encoded(_ fields: [Field]) -> [UInt8] {
            var message: [UInt8] = []
            for field in fields {
                switch field {
                case .bytes(let number, let bytes): Wire.appendBytesField(number, bytes, to: &message)
                case .number(let number, let value): Wire.appendVarintField(number, UInt64(value), to: &message)
                }
            }
            return message
        }
    }

    /// Builds a request from protobuf fields.
    /// - Parameter method: `Service/Method` in the package `etcdserverpb`.
    init(_ method: String, _ fields: Field...) {
        self.init(path: "/etcdserverpb." + method, message: Field.encoded(fields))
    }
}
