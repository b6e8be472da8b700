import Base
import MartletAuth
import Testing

@Suite struct PermissionOrderTests {
    /// With few keys most roles have equal ones, whose order depends on the sort. With many they have none.
    @Test(arguments: [20, 200, 60_000]) func addingAPermissionEqualsSortingAll(keys: Int) {
        var random = SeededGenerator(seed: UInt64(keys))
        var permissions: [Permission] = []
        for number in 0..<100 {
            let added = Permission(
                kind: .read, key: Array("\(random.next(below: keys))".utf8), rangeEnd: [UInt8(number)])
            let expected = PermissionOrder.sorted(permissions + [added])
            permissions = PermissionOrder.adding(added, to: permissions)
            #expect(permissions == expected, "grant \(number)")
        }
    }
}
