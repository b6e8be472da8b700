import MartletAuth
import MartletEtcdProto
import Testing

@Suite("Changes of users and roles in the log") struct AuthRequestTests {
    struct Case: Sendable, CustomTestStringConvertible {
        var name: String
        var kind: AuthRequest.Kind
        var bytes: [UInt8]
        var request: AuthRequest
        var testDescription: String { name }

        init(_ name: String, _ kind: AuthRequest.Kind, _ bytes: [UInt8], _ request: AuthRequest) {
            self.name = name
            self.kind = kind
            self.bytes = bytes
            self.request = request
        }
    }

    @Test(arguments: [
        Case(
            "user with both forms of a password", .addUser, [0x0A, 1, 0x61, 0x12, 1, 0x62, 0x22, 1, 0x63],
            .addUser(name: [0x61], .init(clear: [0x62], hashed: [0x63]), hasNoPassword: false)),
        Case(
            "password with both forms", .changePassword, [0x0A, 1, 0x61, 0x12, 1, 0x62, 0x1A, 1, 0x63],
            .changePassword(name: [0x61], .init(clear: [0x62], hashed: [0x63]))),
        Case(
            "options twice, which are merged", .addUser, [0x0A, 1, 0x61, 0x1A, 2, 0x08, 1, 0x1A, 0],
            .addUser(name: [0x61], .init(), hasNoPassword: true)),
        Case(
            "range of a permission", .revokePermission, [0x0A, 1, 0x72, 0x12, 1, 0x61, 0x1A, 1, 0],
            .revokePermission(role: [0x72], key: [0x61], rangeEnd: [0])),
        Case("no permission", .grantPermission, [0x0A, 1, 0x72], .grantPermission(role: [0x72], nil)),
        Case("invalid UTF-8, which etcd up to 3.6 accepts", .addRole, [0x0A, 1, 0xFF], .addRole([0xFF])),
        Case(
            "name of another wire type, unknown to etcd 3.7", .deleteRole, [0x0A, 1, 0x72, 0x08, 5],
            .deleteRole([0x72])),
        Case(
            "type of a permission of another wire type", .grantPermission,
            [0x0A, 1, 0x72, 0x12, 5, 0x0A, 0, 0x12, 1, 0x61],
            .grantPermission(role: [0x72], Permission(kind: .read, key: [0x61]))),
    ])
    func decoding(testCase: Case) throws {
        let bytes = testCase.bytes
        #expect(try AuthRequest(testCase.kind, bytes, at: bytes.indices) == testCase.request)
        // In an entry the request is followed by other fields.
        #expect(try AuthRequest(testCase.kind, [0] + bytes + [0], at: 1..<bytes.count + 1) == testCase.request)
    }

    @Test func incompleteRequests() {
        for (kind, bytes) in [
            (AuthRequest.Kind.enable, [0x0A]), (.addUser, [0x0A, 1, 0x61, 0x1A, 1, 0x08]),
            (.grantPermission, [0x0A, 1, 0x72, 0x12, 2, 0x12, 5]),
        ] as [(AuthRequest.Kind, [UInt8])] {
            #expect(throws: WireError.self, "\(kind)") { try AuthRequest(kind, bytes, at: bytes.indices) }
        }
    }
}
