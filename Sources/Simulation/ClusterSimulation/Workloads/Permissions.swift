internal import Base
internal import Checkers
internal import Foundation
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

/// A workload in which an administrator repeatedly grants and revokes a user's permission. After a grant is
/// acknowledged, every member must accept the user's writes; after a revocation, every member must refuse them.
package final class Permissions: Workload {
    private static let user = "alice"
    private static let role = "writers"

    package let group: ClientGroup
    private let clients: Int
    private var checker = PermissionChecker()
    /// The number in the name of the key whose permission is being tested. It is incremented when a grant or revocation
    /// gets no response, because that change may still take effect on the old key at any time.
    private var generation = 0
    private var key: String { "permitted/\(generation)" }

    package init(_ group: ClientGroup, clients: Int) {
        self.group = group
        self.clients = clients
    }

    package func start() {
        group.enableAuthentication(user: Self.user, role: Self.role) { [unowned self] in
            group.later { [unowned self] in administer() }
            for _ in 0..<clients { group.later { [unowned self] in act() } }
        }
    }

    // MARK: Changes

    private func administer() {
        let isGranting = !checker.isKnownAsGranted
        checker.willChange()
        let body =
            isGranting
            ? Requests.change(
                .authRoleGrantPermission,
                Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                    $0.name = Self.role
                    $0.perm.permType = .readwrite
                    $0.perm.key = Data(key.utf8)
                })
            : Requests.change(
                .authRoleRevokePermission,
                Etcdserverpb_AuthRoleRevokePermissionRequest.with {
                    $0.role = Self.role
                    $0.key = Data(key.utf8)
                })
        group.call(body, timeout: .seconds(3)) { [unowned self] result in
            if case .success = result {
                checker.changed(isGranted: isGranting)
                group.count("permissions changed")
            } else {
                generation += 1
                checker = PermissionChecker()
            }
            group.wait(.milliseconds(Int64(group.random.next(below: 900)))) { [unowned self] in
                if !group.isStopped { administer() }
            }
        }
    }

    private func act() {
        let expectation = checker.expectation
        let generation = generation
        let credentials = ClientCredentials.certificate(commonName: Self.user)
        group.call(Requests.put(key, "v"), credentials: credentials) { [unowned self] result in
            switch result {
            case _ where generation != self.generation: break
            case .success:
                try checker.check(expectation, isAccepted: true)
                group.count("permitted puts")
            case .failure(.refused(.permissionDenied)):
                try checker.check(expectation, isAccepted: false)
                group.count("refused puts")
            case .failure: break
            }
            group.later { [unowned self] in act() }
        }
    }
}
