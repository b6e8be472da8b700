import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Every move of data between Martlet and a release of etcd, with kills on the way. A move works, or is refused before
/// anything changes and works after a downgrade.
@Suite(.serialized, .needsOwnProcess) struct MoveTests {
    enum Way: CaseIterable { case directory, snapshot, liveMember }

    enum Release: Int, CaseIterable {
        case martlet = 0, etcd34 = 4, etcd35, etcd36, etcd37, etcd38

        var minor: Int { self == .martlet ? 7 : rawValue }

        var program: ServerProgram? {
            switch self {
            case .martlet: Programs.martlet(for: "moves")
            case .etcd34: Programs.etcd34(for: "moves")
            case .etcd35: Programs.killableEtcd35(for: "moves")
            case .etcd36, .etcd37, .etcd38: Programs.etcd(minor: minor, for: "moves")
            }
        }
    }

    /// The first release bootstraps the cluster.
    private static let routes: [[Release]] = {
        guard ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil else {
            return [[.etcd34, .martlet, .etcd34], [.martlet, .etcd35]]
        }
        let etcds = Release.allCases.dropFirst()
        let thereAndBack: [[Release]] = etcds.map { [$0, .martlet, $0] } + etcds.map { [.martlet, $0] }
        return thereAndBack + [
            [.etcd34, .martlet, .etcd37], [.etcd35, .martlet, .etcd36], [.etcd35, .martlet, .etcd37],
        ]
    }()
    private static let arguments = [
        "--strict-reconfig-check=false", "--heartbeat-interval=50", "--election-timeout=500",
    ]

    @Test(arguments: routes, Way.allCases) func keepsEveryKey(route: [Release], way: Way) async throws {
        let programs = route.compactMap(\.program)
        guard programs.count == route.count, let martlet = Release.martlet.program else { return }
        let initialMembers = Array(repeating: programs[0], count: way == .directory ? 3 : 1)
        try await ClusterUnderTest.with(initialMembers, arguments: Self.arguments) { cluster in
            var move = Move(cluster: cluster, tool: martlet.path + "ctl", way: way, arguments: Self.arguments)
            var version = route[0].minor
            try await move.awaitVersion(version)
            try await move.write()
            for (release, program) in zip(route, programs).dropFirst() {
                if release.minor < version { try await move.expectRefusal(by: program) }
                while release.minor < version {
                    version -= 1
                    let isEnabled = try await move.downgrade(to: version)
                    #expect(isEnabled == (version > 4), "no downgrade leads to 3.4")
                    guard isEnabled else { return try await move.expectAllKeys() }
                }
                try await move.go(to: program)
                try await move.expectAllKeys()
            }
        }
    }
}
