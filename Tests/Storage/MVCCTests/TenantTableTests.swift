import Base
import MartletTenancy
import Testing

@Suite("The definitions of tenants") struct TenantTableTests {
    private func decode(_ value: String, name: String = "ci") throws(ValueError) -> Tenant {
        try Tenant(key: Tenant.key(of: name), value: Array(value.utf8))
    }

    @Test func theFormatIsAsDocumented() throws {
        let tenant = try Tenant(name: "ci", prefix: "/ci/", maxBytes: 4 << 30, writeRate: 1 << 20)
        #expect(String(decoding: tenant.key, as: UTF8.self) == "__martlet/tenants/ci")
        let text = #"{"prefix":"/ci/","max_bytes":4294967296,"write_rate":1048576}"#
        #expect(String(decoding: tenant.encoded, as: UTF8.self) == text)
        #expect(try decode(#"{"prefix":"/ci/","max_bytes":null,"later":[1]}"#) == Tenant(name: "ci", prefix: "/ci/"))
    }

    /// The key was created at revision 10 and last written at 20.
    @Test(arguments: [("null", 0), ("0", 0), ("3", 10), ("15", 15), ("18446744073709551615", 20)] as [(String, Int64)])
    func aFloorLiesWithinTheRevisionsOfItsDefinition(stored: String, floor: Int64) throws {
        let value = Array(#"{"prefix":"/ci/","history_floor":\#(stored)}"#.utf8)
        let table = TenantTable([
            .init(key: Tenant.key(of: "ci"), value: value, created: 10, modified: 20, hasLease: false)
        ])
        let tenant = try #require(table["ci"])
        #expect(tenant.historyFloor == floor)
        #expect(try Tenant(key: tenant.key, value: tenant.encoded) == tenant)
    }

    @Test(arguments: [
        "", "[]", "{}", #"{"prefix":""}"#, #"{"prefix":1}"#, #"{"prefix":"_"}"#, #"{"prefix":"__martlet/tenants/a"}"#,
        #"{"prefix":"a","max_bytes":0}"#, #"{"prefix":"a","max_bytes":-1}"#, #"{"prefix":"a","max_bytes":"4GiB"}"#,
        #"{"prefix":"a","write_rate":1.5}"#, #"{"prefix":"a","write_rate":18446744073709551615}"#,
        #"{"prefix":"a","history_floor":-1}"#, #"{"prefix":"a","history_floor":"7"}"#,
    ])
    func aMalformedValueIsRefused(value: String) { #expect(throws: ValueError.self) { try decode(value) } }

    @Test(arguments: ["", "root", "-a", "a/b", "a b", "é", "a\n", String(repeating: "a", count: 64)])
    func aMalformedNameIsRefused(name: String) {
        #expect(throws: ValueError.self) { try decode(#"{"prefix":"a"}"#, name: name) }
    }

    @Test(arguments: 1...50 as ClosedRange<UInt64>) func aKeyHasTheOwnerThatASearchOfAllFinds(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        func text() -> String {
            (0...random.next(below: 4)).map { _ in ["a", "b", "\"", "é"][random.next(below: 4)] }.joined()
        }
        let drawn = try (0..<20).map { try Tenant(name: "t\($0 + 10)", prefix: text()) }
        let table = TenantTable(
            drawn.enumerated().map { .init(key: $1.key, value: $1.encoded, created: Int64($0), hasLease: false) })
        var kept: [Tenant] = []
        for tenant in drawn where !kept.contains(where: { Tenant.overlap($0.prefix, tenant.prefix) }) {
            kept.append(tenant)
        }
        #expect(table.tenants.count == kept.count && table.ignored.count == 20 - kept.count, "seed \(seed)")
        for _ in 0..<100 {
            let key = Array(text().utf8)
            #expect(table.owner(of: key) == kept.first { key.starts(with: $0.prefix) }, "seed \(seed)")
        }
    }
}
