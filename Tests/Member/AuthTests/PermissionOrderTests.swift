import Base
import MartletAuth
import Testing

@Suite struct PermissionOrderTests {
    /// With few keys most roles have equal ones, whose order depends on the sort. With many they have none.
    @Test(arguments: [5, 20, 200, 60_000]) func aRoleEqualsOneThatSortsAllAfterEachGrant(keys: Int) {
        var random = SeededGenerator(seed: UInt64(keys))
        var role = RoleRecord(name: [1])
        var expected: [Permission] = []
        for step in 0..<400 {
            if !expected.isEmpty, random.next(below: 3) == 0 {
                let revoked = expected[random.next(below: expected.count)]
                expected.removeAll { $0.key == revoked.key && $0.rangeEnd == revoked.rangeEnd }
                role.revoke(key: revoked.key, rangeEnd: revoked.rangeEnd)
            } else {
                let granted = Permission(
                    kind: random.next(below: 2) == 0 ? .read : .write, key: Array("\(random.next(below: keys))".utf8),
                    rangeEnd: [UInt8(random.next(below: 8))])
                Self.grantAsEtcdDoes(granted, to: &expected)
                role.grant(granted)
            }
            #expect(role == RoleRecord(name: [1], permissions: expected), "step \(step)")
        }
    }

    private static func grantAsEtcdDoes(_ granted: Permission, to permissions: inout [Permission]) {
        let first = permissions.firstIndex { $0.key == granted.key }
        if let first, permissions[first].rangeEnd == granted.rangeEnd {
            permissions[first].kind = granted.kind
        } else {
            permissions.append(granted)
            PermissionOrder.sort(&permissions)
        }
    }
}
