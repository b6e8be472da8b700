import Foundation
import MartletClient
import TestSupport
import Testing

/// `undo`, `backup get --put-back` and `make-mirror` leave the definitions of tenants alone, unless they are asked.
@Suite(.needsOwnProcess) struct TenantDefinitionSkippingTests {
    private static let key: ByteString = "__martlet/tenants/ci"
    private static let value: ByteString = #"{"prefix":"/ci/"}"#
    private static let peers: ByteString = "__martlet/tenants/.peers"
    private static let flag = "--tenant-definitions"

    @Test(arguments: [false, true]) func aDefinitionIsPutBackOnlyIfAsked(fromBackup: Bool) async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                try await member.client.commit(Transaction().then(.put(Self.key, Self.value), .put("a", "1")))
                var line = "undo 3"
                if fromBackup { line = try await member.backUp(to: directory) + " _ --from-key --put-back" }
                try await member.client.delete(.all)
                #expect(try await member.ctl("\(line) --yes").succeeded().contains("add \(Self.flag)"))
                #expect(try await member.state() == ["a": "1 0"])
                try await member.ctl("\(line) --yes \(Self.flag)").succeeded()
                #expect(try await member.client.get(Self.key)?.value == Self.value)
            }
        }
    }

    @Test(arguments: [false, true]) func aDefinitionIsMirroredOnlyIfAsked(isAsked: Bool) async throws {
        try await RunningMember.with { source in
            try await RunningMember.with { target in
                try await withDirectory { directory in
                    try await source.client.commit(Transaction().then(.put(Self.key, Self.value), .put("a", "1")))
                    let mirror = try source.start(
                        "make-mirror \(target.server.endpoint) \(isAsked ? Self.flag : "")", log: directory + "/log")
                    defer { mirror.signal(.kill) }
                    try await eventually { try await target.client.get("a") != nil }
                    try await source.client.put("__martlet/tenants/shop", #"{"prefix":"/shop/"}"#)
                    try await source.client.put("b", "2")
                    try await eventually { try await target.client.get("b") != nil }
                    #expect(try await target.state().count == (isAsked ? 4 : 2))
                    let log = String(decoding: try contents(directory + "/log"), as: UTF8.self)
                    #expect(log.contains("skipping the definitions") != isAsked)
                }
            }
        }
    }

    @Test(arguments: [false, true]) func thePeerRestrictionIsNeverPutBack(fromBackup: Bool) async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                try await member.client.put(Self.peers, "former")
                var line = "undo 3"
                if fromBackup { line = try await member.backUp(to: directory) + " _ --prefix --put-back --exact" }
                try await member.client.put(Self.peers, "present")
                #expect(try await member.ctl("\(line) --yes \(Self.flag)").succeeded().contains("the peer ports"))
                #expect(try await member.client.get(Self.peers)?.value == "present")
            }
        }
    }

    @Test func thePeerRestrictionIsNeverMirrored() async throws {
        try await RunningMember.with { source in
            try await RunningMember.with { target in
                try await withDirectory { directory in
                    try await source.client.commit(Transaction().then(.put(Self.peers, "source"), .put("a", "1")))
                    try await target.client.put(Self.peers, "target")
                    let mirror = try source.start(
                        "make-mirror \(target.server.endpoint) \(Self.flag)", log: directory + "/log")
                    defer { mirror.signal(.kill) }
                    try await eventually { try await target.client.get("a") != nil }
                    try await source.client.delete(.all)
                    try await eventually { try await target.client.get("a") == nil }
                    #expect(try await target.state() == [Self.peers: "target 0"])
                }
            }
        }
    }
}
