import Base
import Foundation

/// One request to the JSON gateway, with what Martlet is known to answer otherwise than etcd 3.5.1.
struct GatewayStep: Sendable, CustomStringConvertible {
    /// Why the answers differ, and what Martlet's status is.
    struct Difference: Sendable {
        var reason: String
        var status: Int
    }

    var method = "POST"
    var path: String
    var body: String
    var headers: [(String, String)] = []
    var difference: Difference?
    /// Members of the answer that say something about the server and not about the request, besides the header's.
    var ignored: Set<String> = []

    var description: String { "\(method) \(path) \(body)" }

    static func post(_ path: String, _ body: String = "{}", ignoring ignored: Set<String> = []) -> GatewayStep {
        GatewayStep(path: "/v3/\(path)", body: body, ignored: ignored)
    }

    func with(_ headers: (String, String)...) -> GatewayStep {
        var step = self
        step.headers = headers
        return step
    }

    func butFor(_ reason: String, _ status: Int) -> GatewayStep {
        var step = self
        step.difference = Difference(reason: reason, status: status)
        return step
    }

    /// The answer without what differs between two members that have done the same: their IDs, ports, terms, random
    /// numbers; and without texts about the JSON itself, which are each parser's own.
    func comparable(_ answer: RawHTTP.Answer) -> String {
        let type = answer.headers["content-type"] ?? ""
        // A stream has a document on each line, and its chunks' lengths between them.
        let documents = answer.body.split(whereSeparator: \.isNewline).compactMap { try? JSON.parse($0.utf8) }
            .filter { $0.members != nil }
        return "\(answer.status) \(type) " + documents.map { normal($0).text }.joined(separator: "\n")
    }

    private static let ofTheMember: Set<String> = [
        "cluster_id", "member_id", "raft_term", "hash", "peerURLs", "clientURLs",
    ]

    func normal(_ value: JSON) -> JSON {
        switch value {
        case .object(let members):
            if value["code"]?.unsigned == 3, value["message"]?.string?.hasPrefix("etcdserver: ") == false {
                return .object([.init("code", .number("3"))])
            }
            return .object(
                members.filter { !Self.ofTheMember.contains($0.name) && !ignored.contains($0.name) }
                    .sorted { $0.name < $1.name }.map { .init($0.name, normal($0.value)) })
        case .array(let values): return .array(values.map(normal))
        default: return value
        }
    }
}

extension GatewayStep {
    private static func base64(_ text: String) -> String { Data(text.utf8).base64EncodedString() }

    /// Sent one after the other to a fresh member.
    static let script: [GatewayStep] = [
        .post("kv/put", #"{"key":"Zm9v","value":"YmFy"}"#),
        .post("kv/put", #"{"value":"YmF6","key":"Zm9v","prev_kv":true}"#),
        .post("kv/put", #"{"key":"Zm9w","value":"","prevKv":true}"#),
        .post("kv/put", #"{"key":"","value":"YQ=="}"#),
        .post("kv/put", #"{"key":"Zm9v","ignore_value":true,"value":"YQ=="}"#),
        .post("kv/range", #"{"key":"Zm9v"}"#),
        .post("kv/range", #"{"key":"Zg==","range_end":"Zw==","limit":"1","sort_order":"DESCEND","sort_target":"KEY"}"#),
        .post("kv/range", #"{"key":"Zg==","rangeEnd":"Zw==","limit":1,"sortOrder":2,"sortTarget":3}"#),
        .post("kv/range", #"{"key":"AA==","range_end":"AA==","count_only":true}"#),
        .post("kv/range", #"{"key":"Zm9v","revision":"2","serializable":true,"unknown":[{"a":1}],"keys_only":null}"#),
        .post("kv/range", #"{"key":"Zm9v","revision":"99"}"#),
        .post("kv/range", ""),
        GatewayStep(path: "/v3beta/kv/range", body: #"{"key":"Zm9v"}"#),
        GatewayStep(path: "/v3/kv/range?limit=x", body: #"{"key":"Zm9v"}"#),
        GatewayStep(path: "/v3alpha/kv/range", body: #"{"key":"Zm9v"}"#),
        .post("kv/range", #"{"key":"Zm9v"} and more"#),

        .post("kv/range", "["), .post("kv/range", "[]"), .post("kv/range", #"{"key":"#),
        .post("kv/range", #"{"key":1}"#),
        .post("kv/range", #"{"key":"Zm9v","limit":"a"}"#), .post("kv/range", #"{"key":"Zm9v","limit":1.5}"#),
        .post("kv/range", #"{"key":"Zm9v","limit":NaN}"#),
        .post("kv/range", #"{"key":"Zm9v","sort_order":"UP"}"#).butFor("since 3.6 an unknown name is ignored", 200),
        .post("kv/range", #"{"key":"Zm9v","limit":99999999999999999999}"#), .post("kv/range", #"{"key":"Z!"}"#),
        .post("kv/range", #"{"key":"Zm9v","limit":1.0}"#).butFor("whole numbers may be written so (since 3.6)", 200),
        .post("kv/range", #"{"key":"Zm8"}"#).butFor("padding is not needed (since 3.6)", 200),
        .post("kv/range", #"{"key":"Zm9v","key":"Zm9w"}"#).butFor("a field is given once (since 3.6)", 400),

        GatewayStep(method: "GET", path: "/v3/kv/range", body: "").butFor("in JSON (since 3.6)", 405),
        GatewayStep(method: "PUT", path: "/v3/kv/range", body: "{}").butFor("in JSON (since 3.6)", 405),
        GatewayStep(method: "OPTIONS", path: "/v3/kv/range", body: ""),
        .post("nope").butFor("in JSON (since 3.6)", 404), .post("kv/range/").butFor("in JSON (since 3.6)", 404),
        .post("kv/range", #"{"key":"Zm9v"}"#).with(("Grpc-Timeout", "x")),
        .post("kv/range", #"{"key":"Zm9v"}"#).with(("Grpc-Timeout", "500S"), ("Grpc-Metadata-hasleader", "true")),

        .post(
            "kv/txn",
            #"{"compare":[{"key":"Zm9v","target":"VALUE","result":"EQUAL","value":"YmF6"},"#
                + #"{"key":"Zm9v","target":0,"result":"GREATER","version":"1"}],"#
                + #""success":[{"request_put":{"key":"YQ==","value":"MQ=="}},{"requestRange":{"key":"YQ=="}},"#
                + #"{"request_delete_range":{"key":"Zm9w","prev_kv":true}},"#
                + #"{"request_txn":{"success":[{"request_range":{"key":"Zm9v"}}]}}],"failure":[]}"#),
        .post("kv/txn", #"{"compare":[{"key":"YQ==","target":"CREATE","create_revision":0}],"failure":[{}]}"#),
        .post("kv/txn", #"{"success":[{"request_put":{"key":"YQ=="}},{"request_put":{"key":"YQ=="}}]}"#),
        .post("kv/deleterange", #"{"key":"AA==","range_end":"AA==","prev_kv":true}"#),
        .post("kv/compaction", #"{"revision":"4"}"#),
        .post("kv/compaction", #"{"revision":"4"}"#),
        .post("kv/range", #"{"key":"Zm9v","revision":2}"#),

        .post("lease/grant", #"{"TTL":"1000","ID":"77"}"#),
        .post("lease/grant", #"{"TTL":"1000","ID":77}"#),
        .post("kv/put", #"{"key":"Zm9v","lease":"77"}"#),
        .post("lease/timetolive", #"{"ID":"77","keys":true}"#, ignoring: ["TTL"]),
        .post("kv/lease/timetolive", #"{"ID":"78"}"#),
        .post("lease/leases"),
        .post("lease/keepalive", #"{"ID":"77"}{"ID":78} {"ID":"77"}"#),
        .post("lease/revoke", #"{"ID":"77"}"#),
        .post("kv/lease/revoke", #"{"ID":"77"}"#),

        .post("cluster/member/list", ignoring: ["ID"]),
        .post("cluster/member/remove", #"{"ID":"5"}"#),
        .post("cluster/member/add", #"{"peerURLs":["nonsense"]}"#),
        .post("maintenance/alarm", #"{"action":"ACTIVATE","alarm":"NOSPACE","memberID":"5"}"#),
        .post("maintenance/alarm", #"{"action":0}"#),
        .post("kv/put", #"{"key":"Zm9v"}"#),
        .post("maintenance/alarm", #"{"action":"DEACTIVATE","alarm":1,"memberID":5}"#),
        .post("maintenance/defragment"),
        .post("maintenance/transfer-leadership", #"{"targetID":"5"}"#),

        .post("lease/grant", #"{"TTL":"1000","ID":"16"}"#),
        .post("lock/lock", #"{"name":"bA==","lease":"16"}"#),
        .post("lock/unlock", #"{"key":"\#(base64("l/10"))"}"#),
        .post("election/leader", #"{"name":"ZQ=="}"#).butFor("the request is at fault, not the server", 404),
        .post("lock/unlock").butFor("the request is at fault, not the server", 400),
        .post("election/campaign", #"{"name":"ZQ==","lease":"16","value":"YQ=="}"#),
        .post("election/leader", #"{"name":"ZQ=="}"#),
        .post("election/resign", #"{"leader":{"name":"ZQ==","key":"\#(base64("e/10"))","rev":"1","lease":"16"}}"#),
    ]
}
