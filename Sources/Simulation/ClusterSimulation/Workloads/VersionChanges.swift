internal import Base
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

/// A workload that downgrades the cluster's version to 3.5, one minor version at a time, and upgrades it to 3.7 again.
/// Whenever it changes direction it restarts the members one by one: with `--raise-cluster-version` before an upgrade,
/// and without it before a downgrade.
package final class VersionChanges: Workload {
    package let group: ClientGroup
    private let machines: any MachineHost
    private var isRaising = false

    package init(_ group: ClientGroup, _ machines: any MachineHost) {
        self.group = group
        self.machines = machines
    }

    package func start() { group.later { [unowned self] in act() } }

    private func act() {
        // Cancelling a downgrade returns the cluster's version, whether or not a downgrade was in progress.
        request(.cancel) { [unowned self] version in
            switch (version, isRaising) {
            case ("3.7", false): request(.enable, "3.6") { [unowned self] _ in start() }
            case ("3.6", false): request(.enable, "3.5") { [unowned self] _ in start() }
            case ("3.5", false), ("3.7", true):
                group.count(isRaising ? "upgrades to 3.7" : "downgrades to 3.5")
                isRaising.toggle()
                try restart(group.host.members[...])
            default: start()
            }
        }
    }

    /// Sends a `Downgrade` request.
    /// - Parameter done: called with the cluster's version, or with nil after a failure.
    private func request(
        _ action: Etcdserverpb_DowngradeRequest.DowngradeAction, _ version: String = "",
        _ done: @escaping (String?) throws -> Void
    ) {
        let request = Etcdserverpb_DowngradeRequest.with {
            $0.action = action
            $0.version = version
        }
        group.call(.downgrade(Requests.encoded(request))) { result in
            guard case .success(let bytes) = result else { return try done(nil) }
            try done(try Requests.decoded(Etcdserverpb_DowngradeResponse.self, bytes).version)
        }
    }

    private func restart(_ members: ArraySlice<Int>) throws {
        guard let i = members.first else { return start() }
        try machines.restart(i, raisesClusterVersion: isRaising)
        group.later { [unowned self] in try restart(members.dropFirst()) }
    }
}
