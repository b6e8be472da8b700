import Base
import MartletEtcdProto
import MartletProtoJSON
import SwiftProtobuf
import Testing

/// What a request may look like in JSON, by examples.
@Suite struct ParserTests {
    private func parse<M: Message>(_ json: [UInt8], as type: M.Type = M.self) throws -> M {
        let method = try #require(
            catalog.methods.values.first { catalog.name(of: $0.request) == M.protoMessageName }, "\(M.self)")
        return try M(serializedBytes: try MessageParser.parse(json.span, as: method.request, in: catalog))
    }

    private func range(_ json: String) throws -> Etcdserverpb_RangeRequest { try parse(Array(json.utf8)) }

    /// Requests for the key `foo`, and what else they say, in protobuf's text format.
    @Test(arguments: [
        (#"{"key":"Zm9v"}"#, ""),
        (" {\r\n\t\"key\" : \"Zm9v\" } ", ""),
        (#"{"\u006bey":"\u005am9v"}"#, ""),
        (#"{"key":"Zm9v","limit":5}"#, "limit: 5"),
        (#"{"key":"Zm9v","limit":"5"}"#, "limit: 5"),
        (#"{"key":"Zm9v","limit":-9223372036854775808}"#, "limit: -9223372036854775808"),
        (#"{"key":"Zm9v","limit":"9223372036854775807"}"#, "limit: 9223372036854775807"),
        (#"{"key":"Zm9v","limit":1.5e1}"#, "limit: 15"),
        (#"{"key":"Zm9v","limit":"1e3"}"#, "limit: 1000"),
        (#"{"key":"Zm9v","limit":-0}"#, ""),
        (#"{"key":"Zm9v","limit":9007199254740993.0}"#, "limit: 9007199254740993"),
        (#"{"key":"Zm9v","limit":1e18}"#, "limit: 1000000000000000000"),
        (#"{"key":"Zm9v","limit":1200e-2}"#, "limit: 12"),
        (#"{"key":"Zm9v","sort_order":"descend"}"#, ""),
        (#"{"key":"Zm9v","range_end":"Zm9w"}"#, #"range_end: "fop""#),
        (#"{"key":"Zm9v","rangeEnd":"Zm9w"}"#, #"range_end: "fop""#),
        (#"{"key":"Zm9v","range_end":"-_8"}"#, #"range_end: "\xFB\xFF""#),
        (#"{"key":"Zm9v","range_end":"+\/8="}"#, #"range_end: "\xFB\xFF""#),
        (#"{"key":"Zm9v","range_end":"Zm9\r\nw\n"}"#, #"range_end: "fop""#),
        (#"{"key":"Zm9v","sort_order":"DESCEND"}"#, "sort_order: DESCEND"),
        (#"{"key":"Zm9v","sortOrder":2,"sort_target":4}"#, "sort_order: DESCEND sort_target: VALUE"),
        (#"{"key":"Zm9v","sort_order":77}"#, "sort_order: 77"),
        (#"{"key":"Zm9v","serializable":true,"keys_only":false}"#, "serializable: true"),
        (#"{"key":"Zm9v","limit":null,"serializable":null,"sort_order":null,"range_end":null}"#, ""),
        (#"{"nope":{"a":[1,-2.5e-3,true,null,"\ud83d\ude00",{}]},"":0,"key":"Zm9v"}"#, ""),
        (#"{"key":"Zm9v"} what follows is not looked at"#, ""),
    ])
    func accepted(_ json: String, _ more: String) throws {
        #expect(try range(json) == Etcdserverpb_RangeRequest(textFormatString: #"key: "foo" "# + more))
    }

    @Test("No text at all stands for a message without fields", arguments: ["", " \n"])
    func empty(_ json: String) throws { #expect(try range(json) == Etcdserverpb_RangeRequest()) }

    @Test(arguments: [
        "[]", "null", "5", "\"a\"", "{", "}", "{\"key\"", #"{"key":"#, #"{"key":"Zm9v""#, #"{"key":"Zm9v",}"#,
        #"{"key":"Zm9v" "limit":1}"#, "{key:1}", "{'key':''}", #"{"key":5}"#, #"{"key":["Zm9v"]}"#, #"{"key":{}}"#,
        #"{"key":"Z"}"#, #"{"key":"Zm9v!"}"#, #"{"key":"Zm 9v"}"#, #"{"key":"Zm9v===="}"#,
        #"{"key":"Zm9v","key":"Zm9v"}"#, #"{"range_end":"","rangeEnd":""}"#,
        #"{"limit":1.5}"#, #"{"limit":"a"}"#, #"{"limit":""}"#, #"{"limit":" 1"}"#, #"{"limit":"1 "}"#,
        #"{"limit":01}"#, #"{"limit":+1}"#, #"{"limit":.5}"#, #"{"limit":1.}"#, #"{"limit":1e}"#, #"{"limit":-}"#,
        #"{"limit":9223372036854775808}"#, #"{"limit":-9223372036854775809}"#, #"{"limit":1e400}"#,
        #"{"limit":1e-1}"#, #"{"limit":99999999999999999999999999999999}"#, #"{"limit":9007199254740993.5}"#,
        #"{"limit":NaN}"#, #"{"limit":"NaN"}"#, #"{"limit":Infinity}"#, #"{"limit":true}"#, #"{"limit":[1]}"#,
        #"{"sort_order":2147483648}"#, #"{"sort_order":1.5}"#,
        #"{"serializable":"true"}"#, #"{"serializable":1}"#, #"{"serializable":True}"#,
        #"{"nope":}"#, #"{"nope":[1,]}"#, #"{"nope":"\q"}"#, #"{"nope":"\u12g4"}"#, #"{"nope":"\u12"#, #"{"nope":"\"#,
        "{\"nope\":\"\u{1}\"}", "{\"nope\":\"\n\"}", "{\"nope\":tru}",
    ])
    func refused(_ json: String) { #expect(throws: JSONError.self, "\(json)") { try range(json) } }

    @Test func textIsUnicode() throws {
        func name(_ json: [UInt8]) throws -> String {
            try parse(json, as: Etcdserverpb_AuthRoleAddRequest.self).name
        }
        #expect(try name(Array(#"{"name":"ü\u00fc\ud83d\ude00\n\/"}"#.utf8)) == "üü😀\n/")
        for text in [#"{"name":"\ud83d"}"#, #"{"name":"\ud83dx"}"#, #"{"name":"\ude00"}"#, #"{"name":"\ud83d\u0041"}"#]
        {
            #expect(throws: JSONError.self, "\(text)") { try name(Array(text.utf8)) }
        }
        // A lone continuation byte, an overlong slash, half of a surrogate pair, and a character that is cut off.
        for bytes in [[0x80], [0xC0, 0xAF], [0xED, 0xA0, 0x80], [0xF0, 0x9F, 0x98]] as [[UInt8]] {
            for text in [#"{"name":""#, #"{"nope":""#, #"{""#] {
                let json = Array(text.utf8) + bytes + Array((text.hasSuffix("{\"") ? "\":0}" : "\"}").utf8)
                #expect(throws: JSONError.self, "\(json)") { try name(json) }
            }
        }
    }

    @Test func aOneofHasOneMember() throws {
        func txn(_ json: String) throws -> Etcdserverpb_TxnRequest { try parse(Array(json.utf8)) }
        let put = try txn(#"{"success":[{"request_put":{}},{"requestRange":{"limit":0}},{}]}"#)
        #expect(put.success.map(\.request) == [.requestPut(.init()), .requestRange(.init()), nil])
        let compare = try txn(#"{"compare":[{"target":"VERSION","version":"0"}]}"#)
        #expect(compare.compare.first?.targetUnion == .version(0))
        #expect(try txn(#"{"compare":[{"version":null,"lease":1}]}"#).compare.first?.targetUnion == .lease(1))
        for json in [
            #"{"success":[{"request_put":{},"request_range":{}}]}"#, #"{"compare":[{"version":1,"lease":1}]}"#,
            #"{"success":[null]}"#, #"{"success":{}}"#,
        ] {
            #expect(throws: JSONError.self, "\(json)") { try txn(json) }
        }
    }

    @Test func nestingIsLimited() throws {
        func nested(_ depth: Int) -> String {
            String(repeating: #"{"success":[{"request_txn":"#, count: depth) + "{}"
                + String(repeating: "}]}", count: depth)
        }
        // Each transaction is two messages.
        var txn: Etcdserverpb_TxnRequest = try parse(Array(nested(31).utf8))
        var depth = 0
        while let operation = txn.success.first {
            depth += 1
            txn = operation.requestTxn
        }
        #expect(depth == 31)
        for json in [
            nested(32), nested(100_000), #"{"nope":"# + String(repeating: "[", count: 100_000),
            #"{"nope":"# + String(repeating: #"{"a":"#, count: 100_000),
        ] {
            #expect(throws: JSONError.self) { try parse(Array(json.utf8), as: Etcdserverpb_TxnRequest.self) }
        }
    }

    /// Lengths that need more than the byte that is left for them.
    @Test func longMessagesInsideEachOther() throws {
        let value = [UInt8](repeating: 7, count: 99_999)
        var text: [UInt8] = []
        Base64.encode(value.span, to: &text)
        for count in [0, 10, 120, 124, 128, 170, 16_000, 22_000, text.count] {
            let part = String(decoding: text.prefix(count / 4 * 4), as: UTF8.self)
            let txn: Etcdserverpb_TxnRequest = try parse(
                Array(#"{"success":[{"request_txn":{"failure":[{"request_put":{"value":"\#(part)"}}]}}]}"#.utf8))
            #expect(txn.success.first?.requestTxn.failure.first?.requestPut.value.count == count / 4 * 3)
        }
    }

    /// Requests cut off anywhere, and with any byte changed, are refused or read, and never end the process.
    @Test func damagedRequests() {
        let json = Array(
            #"{"compare":[{"key":"YQ==","target":1,"create_revision":"-5"}],"success":[{"request_range":{"key":"\u0059Q"}}]}"#
                .utf8)
        for end in 1..<json.count {
            #expect(throws: JSONError.self) {
                try parse(Array(json[..<end]), as: Etcdserverpb_TxnRequest.self)
            }
        }
        var refusals = 0
        for index in json.indices {
            for byte in Array("\"\\{}[]:,-.0eu n".utf8) + [0, 0x80, 0xC3, 0xFF] {
                var damaged = json
                damaged[index] = byte
                do { _ = try parse(damaged, as: Etcdserverpb_TxnRequest.self) } catch { refusals += 1 }
            }
        }
        #expect(refusals > json.count * 10)
    }
}
