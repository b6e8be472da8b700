// swift-tools-version: 6.2
import PackageDescription

/// Generated code follows its generator's style, so warnings never stop it.
let generated: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
]

/// Only `.ci/run` sets this: a newer compiler or dependency brings new warnings, which must not stop a user's build.
let warningsAreErrors: Bool = Context.environment["MARTLET_WARNINGS"] == "error"

/// Every other target of ours compiles under these; `STYLE.md` says why.
let strict: [SwiftSetting] = generated + (warningsAreErrors ? [.treatAllWarnings(as: .error)] : [])

let protobuf: Target.Dependency = .product(name: "SwiftProtobuf", package: "swift-protobuf")
let crypto: Target.Dependency = .product(name: "Crypto", package: "swift-crypto")
/// The name that swift-crypto 3 and 4 both have.
let cryptoExtras: Target.Dependency = .product(name: "_CryptoExtras", package: "swift-crypto")
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let nioEmbedded: Target.Dependency = .product(name: "NIOEmbedded", package: "swift-nio")
let nioHTTP1: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let nioWebSocket: Target.Dependency = .product(name: "NIOWebSocket", package: "swift-nio")
let nioSSL: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")
let nioTLS: Target.Dependency = .product(name: "NIOTLS", package: "swift-nio")
let asn1: Target.Dependency = .product(name: "SwiftASN1", package: "swift-asn1")
let tracing: Target.Dependency = .product(name: "Tracing", package: "swift-distributed-tracing")
let arguments: Target.Dependency = .product(name: "ArgumentParser", package: "swift-argument-parser")
let lifecycle: Target.Dependency = .product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
let algorithms: Target.Dependency = .product(name: "AsyncAlgorithms", package: "swift-async-algorithms")
let nioHTTP2: Target.Dependency = .product(name: "NIOHTTP2", package: "swift-nio-http2")
let nioHPACK: Target.Dependency = .product(name: "NIOHPACK", package: "swift-nio-http2")
let metrics: Target.Dependency = .product(name: "CoreMetrics", package: "swift-metrics")
let configuration: Target.Dependency = .product(name: "Configuration", package: "swift-configuration")
let heap: Target.Dependency = .product(name: "HeapModule", package: "swift-collections")
let subprocess: Target.Dependency = .product(name: "Subprocess", package: "swift-subprocess")
let systemPackage: Target.Dependency = .product(name: "SystemPackage", package: "swift-system")
let signals: Target.Dependency = .product(name: "UnixSignals", package: "swift-service-lifecycle")
let yams: Target.Dependency = .product(name: "Yams", package: "Yams")

func layer(
    _ name: String, at path: String, _ dependencies: [Target.Dependency] = [], resources: [Resource]? = nil,
    settings: [SwiftSetting] = strict
) -> Target {
    .target(name: name, dependencies: dependencies, path: path, resources: resources, swiftSettings: settings)
}

func tests(_ name: String, in group: String, _ dependencies: [Target.Dependency]) -> Target {
    .testTarget(name: name, dependencies: dependencies, path: "Tests/\(group)/\(name)", swiftSettings: strict)
}

// Target names are global in a user's package graph, so a library's modules have the prefix `Martlet`; their folders
// have not. `Base`, `Platform`, `RaftCore` and `Simulation` are products' modules that keep their released names.
// Lowest layer first; a target may depend only on what stands above it here.
var targets: [Target] = [
    .systemLibrary(name: "CMartletCRC32C", path: "Sources/Support/CCRC32C"),
    layer("Base", at: "Sources/Support/Base", ["CMartletCRC32C"]),
    layer("MartletAdmission", at: "Sources/Support/Admission"),
    layer("Platform", at: "Sources/Support/Platform", ["Base"]),
    .systemLibrary(
        name: "CMartletCrypt", path: "Sources/Support/CCrypt", pkgConfig: "libcrypt",
        providers: [.apt(["libcrypt-dev"])]),
    .systemLibrary(name: "CMartletResolv", path: "Sources/Support/CResolv"),
    .systemLibrary(name: "CMartletMalloc", path: "Sources/Support/CMalloc"),
    .systemLibrary(name: "CMartletFileSystem", path: "Sources/Support/CFileSystem"),
    // This, MartletDialing and MartletTLSCore are what the client shares with the server. They need only the C library.
    layer("MartletPOSIX", at: "Sources/Support/POSIX", ["Platform", "CMartletResolv"]),
    layer(
        "MartletPlatformLinux", at: "Sources/Support/PlatformLinux",
        ["Base", "Platform", "MartletPOSIX", "CMartletCrypt", "CMartletMalloc", "CMartletFileSystem"]),
    layer("PlatformSim", at: "Sources/Simulation/PlatformSim", ["Base", "Platform", "MartletPlatformLinux"]),
    layer("MartletEtcdProto", at: "Sources/Protocol/EtcdProto", ["Base", protobuf], settings: generated),
    layer("MartletProtoJSON", at: "Sources/Protocol/ProtoJSON", ["Base", "MartletEtcdProto", protobuf]),
    layer("MartletTenancy", at: "Sources/Protocol/Tenancy", ["Base"]),
    layer("MartletUsage", at: "Sources/Protocol/Usage", ["Base", "MartletTenancy"]),
    layer("MartletPrometheus", at: "Sources/Protocol/Prometheus", ["Base"]),
    layer("RaftCore", at: "Sources/Raft/RaftCore", ["Base"]),
    layer("MartletRaftProto", at: "Sources/Protocol/RaftProto", ["Base", "RaftCore", "MartletEtcdProto"]),
    layer(
        "MartletWAL", at: "Sources/Storage/WAL",
        ["Base", "Platform", "RaftCore", "MartletRaftProto", "MartletEtcdProto"]),
    layer(
        "MartletSnapshotStore", at: "Sources/Storage/SnapshotStore",
        ["Base", "Platform", "RaftCore", "MartletRaftProto", "MartletEtcdProto"]),
    .systemLibrary(name: "CMartletPrefetch", path: "Sources/Support/CPrefetch"),
    layer("MartletBolt", at: "Sources/Storage/Bolt", ["Base", "Platform", "CMartletPrefetch"]),
    layer("MartletBackend", at: "Sources/Storage/Backend", ["Base", "Platform", "MartletBolt", "MartletEtcdProto"]),
    layer(
        "MartletMVCC", at: "Sources/Storage/MVCC",
        ["Base", "MartletBackend", "MartletEtcdProto", "MartletTenancy", heap]),
    layer("MartletLeasing", at: "Sources/Member/Leasing", ["Base", "Platform", "MartletMVCC", heap]),
    layer("MartletIntegrity", at: "Sources/Member/Integrity", ["Base", "Platform", "MartletBackend", "MartletMVCC"]),
    layer(
        "MartletMembership", at: "Sources/Member/Membership", ["Base", "MartletBackend", "MartletEtcdProto", crypto]),
    layer(
        "MartletAuth", at: "Sources/Member/Auth",
        ["Base", "Platform", "MartletBackend", "MartletMVCC", "MartletEtcdProto"]),
    layer(
        "MartletWatch", at: "Sources/Member/Watch",
        ["Base", "MartletMVCC", "MartletAuth", "MartletEtcdProto", "MartletTenancy"]),
    layer(
        "MartletApply", at: "Sources/Member/Apply",
        [
            "Base", "RaftCore", "MartletRaftProto", "MartletBackend", "MartletMVCC", "MartletLeasing", "MartletAuth",
            "MartletMembership", "MartletEtcdProto",
        ]),
    layer(
        "MartletMemberCore", at: "Sources/Member/MemberCore",
        [
            "MartletAdmission", "Base", "Platform", "RaftCore", "MartletBackend", "MartletMVCC", "MartletWatch",
            "MartletLeasing",
            "MartletIntegrity", "MartletAuth", "MartletMembership",
            "MartletApply", "MartletEtcdProto", "MartletTenancy", "MartletUsage", protobuf, heap,
        ]),
    layer(
        "MartletMemberRuntime", at: "Sources/Member/MemberRuntime",
        [
            "MartletAdmission", "Base", "Platform", "RaftCore", "MartletRaftProto", "MartletWAL",
            "MartletSnapshotStore", "MartletBolt",
            "MartletBackend", "MartletMVCC", "MartletIntegrity",
            "MartletAuth", "MartletMembership", "MartletApply", "MartletMemberCore", "MartletEtcdProto", logging,
        ]),
    layer("MartletGRPC", at: "Sources/Protocol/GRPC", ["Base", nioCore]),
    layer("MartletDialing", at: "Sources/Network/Dialing", ["Base", "MartletPOSIX", nioCore, nioPosix]),
    layer(
        "MartletConnections", at: "Sources/Network/Connections",
        ["MartletAdmission", "Base", "MartletPlatformLinux", "MartletDialing", nioCore, nioPosix, nioHTTP1, logging]),
    layer(
        "MartletTLSCore", at: "Sources/Network/TLSCore",
        [
            "Base", "Platform", "MartletPOSIX", "MartletDialing", crypto, cryptoExtras, asn1, nioCore, nioPosix, nioTLS,
            nioSSL, logging,
        ]),
    layer(
        "MartletTLS", at: "Sources/Network/TLS",
        ["Base", "Platform", "MartletPlatformLinux", "MartletTLSCore", crypto, asn1, nioCore, nioSSL, logging]),
    layer(
        "MartletPeerTransport", at: "Sources/Network/PeerTransport",
        [
            "Base", "Platform", "RaftCore", "MartletRaftProto", "MartletBackend", "MartletIntegrity",
            "MartletMembership", "MartletMemberCore",
            "MartletConnections", "MartletTLS", "MartletEtcdProto", nioCore, nioPosix, nioHTTP1, logging,
        ]),
    .systemLibrary(
        name: "CMartletNGHTTP2", path: "Sources/Support/CNGHTTP2", pkgConfig: "libnghttp2",
        providers: [.apt(["libnghttp2-dev"]), .brew(["nghttp2"])]),
    .systemLibrary(
        name: "CMartletZlib", path: "Sources/Support/CZlib", pkgConfig: "zlib",
        providers: [.apt(["zlib1g-dev"]), .brew(["zlib"])]),
    layer("MartletGzip", at: "Sources/Support/Gzip", ["CMartletZlib"]),
    layer(
        "MartletHTTP2", at: "Sources/Network/HTTP2",
        [
            "MartletAdmission", "Base", "MartletConnections", "CMartletNGHTTP2", "MartletGzip", nioCore, nioPosix,
            nioHTTP1, logging, "MartletGRPC",
        ]),
    layer(
        "MartletClientAPI", at: "Sources/Network/ClientAPI",
        [
            "MartletAdmission", "Base", "Platform", "MartletAuth", "MartletMemberCore", "MartletBackend", "MartletMVCC",
            "MartletWatch",
            "MartletIntegrity", "MartletConnections", "MartletTLS",
            "MartletHTTP2", "MartletEtcdProto", "MartletProtoJSON", crypto, cryptoExtras, asn1, protobuf, nioCore,
            nioPosix, nioHTTP1,
            nioWebSocket, logging, tracing, "MartletUsage", "MartletPlatformLinux", "MartletGzip", "MartletPrometheus",
            "MartletTenancy",
        ]),
    layer(
        "MartletOTLP", at: "Sources/Network/OTLP",
        ["Base", "MartletConnections", "MartletHTTP2", "MartletEtcdProto", nioCore, logging, tracing]),
    .systemLibrary(
        name: "CMartletLibYAML", path: "Sources/Support/CLibYAML", pkgConfig: "yaml-0.1",
        providers: [.apt(["libyaml-dev"]), .brew(["libyaml"])]),
    layer(
        "MartletProxy", at: "Sources/Network/Proxy",
        [
            "MartletAdmission", "Base", "MartletEtcdProto", "MartletConnections", "MartletTLS", "MartletHTTP2",
            "MartletPrometheus", protobuf, nioCore, nioPosix, nioHTTP1, logging,
        ]),
    // C has `#embed`, which takes no time; SwiftPM's embedded resources are array literals.
    .target(
        name: "CMartletConsole", path: "Sources/Server/Console",
        exclude: ["Web", "kubernetes-fields", "tsconfig.json", "eslint.config.mjs"]),
    // Apart from the product, so that `martlet` is built without swift-service-lifecycle.
    layer(
        "MartletServerCore", at: "Sources/Server/ServerCore",
        [
            "MartletAdmission", "Base", "Platform", "MartletPlatformLinux", "MartletEtcdProto", "MartletIntegrity",
            "MartletMembership",
            "MartletMemberCore", "MartletMemberRuntime", "MartletConnections", "MartletTLS", "MartletPeerTransport",
            "MartletHTTP2", "MartletClientAPI", "MartletOTLP", "CMartletConsole", protobuf, nioCore, nioPosix, logging,
        ]),
    layer(
        "MartletServer", at: "Sources/Server/MartletServer",
        [
            "Base", "Platform", "MartletPlatformLinux", "MartletMemberCore", "MartletConnections",
            "MartletPeerTransport", "MartletClientAPI", "MartletServerCore", logging, lifecycle,
        ]),
    .target(name: "CMartletProcess", path: "Sources/Commands/Process"),
    .executableTarget(
        name: "martlet",
        dependencies: [
            "MartletAdmission", "Base", "Platform", "MartletPlatformLinux", "MartletMemberCore", "MartletHTTP2",
            "MartletServerCore", "CMartletProcess", "MartletGzip",
            "MartletConnections", "MartletTLS", "MartletProxy", "CMartletLibYAML", nioCore, nioPosix, logging,
        ], path: "Sources/Commands/martlet", swiftSettings: strict),
    .executableTarget(
        name: "embedded-members", dependencies: ["MartletServer", logging], path: "Examples/EmbeddedMembers",
        swiftSettings: strict),
    .executableTarget(
        name: "martlet-bench",
        dependencies: [
            "Base", "Platform", "MartletPlatformLinux", "MartletEtcdProto", "MartletTLS", "MartletHTTP2",
            "MartletTenancy", nioCore, nioPosix, logging, arguments, subprocess, systemPackage,
            .product(name: "Histogram", package: "hdrhistogram-swift"),
        ], path: "Sources/Commands/martlet-bench",
        swiftSettings: strict),
    layer(
        "MartletClient", at: "Sources/Client/MartletClient",
        [
            "Base", "MartletEtcdProto", "MartletGRPC", protobuf, nioCore, nioPosix, nioHTTP2, nioSSL, algorithms,
            logging, lifecycle, tracing, metrics, nioHPACK,
        ]
            + ["MartletPOSIX", "MartletDialing", "MartletTLSCore"].map {
                .byName(name: $0, condition: .when(platforms: [.linux]))
            }),
    layer(
        "MartletClientConfiguration", at: "Sources/Client/MartletClientConfiguration",
        ["MartletClient", configuration]),
    layer("MartletTesting", at: "Sources/Client/MartletTesting", ["MartletClient", "MartletServer", logging]),
    .systemLibrary(
        name: "CMartletZstd", path: "Sources/Support/CZstd", pkgConfig: "libzstd",
        providers: [.apt(["libzstd-dev"]), .brew(["zstd"])]),
    layer(
        "MartletStreams", at: "Sources/Backup/Streams",
        ["Base", "Platform", "MartletPlatformLinux", "MartletGzip", "CMartletZstd", crypto]),
    layer(
        "MartletOperations", at: "Sources/Operations/Operations",
        [
            "Base", "Platform", "MartletPlatformLinux", "MartletEtcdProto", "RaftCore", "MartletRaftProto",
            "MartletWAL",
            "MartletSnapshotStore", "MartletBolt", "MartletBackend", "MartletMVCC", "MartletMembership",
            "MartletApply", "MartletAuth", "MartletStreams", crypto, protobuf, "MartletTenancy",
        ]),
    layer(
        "MartletBackupFormat", at: "Sources/Backup/BackupFormat",
        [
            "Base", "Platform", "MartletPlatformLinux", "MartletEtcdProto", "MartletBackend", "MartletStreams",
            "MartletOperations",
        ]),
    layer(
        "MartletBackupStores", at: "Sources/Backup/BackupStores",
        [
            "Base", "Platform", "MartletPlatformLinux", "MartletStreams", "MartletOperations", "MartletBackupFormat",
            "MartletConnections", "MartletTLS", crypto, nioCore, nioPosix, nioHTTP1, nioSSL, logging,
        ]),
    layer(
        "MartletBackupRestoring", at: "Sources/Backup/BackupRestoring",
        [
            "Base", "Platform", "MartletPlatformLinux", "MartletEtcdProto", "MartletBolt", "MartletBackend",
            "MartletMembership", "MartletOperations", "MartletBackupFormat",
        ]),
    layer(
        "MartletBackupRecording", at: "Sources/Backup/BackupRecording",
        [
            "Base", "Platform", "MartletPlatformLinux", "MartletEtcdProto", "MartletBolt", "MartletClient",
            "MartletConnections", "MartletPrometheus", "MartletStreams", "MartletOperations",
            "MartletBackupFormat", "MartletBackupStores", "MartletBackupRestoring", protobuf, nioCore, nioPosix,
            nioHTTP1,
        ]),
    layer(
        "MartletAdministration", at: "Sources/Operations/Administration",
        [
            "Base", "MartletEtcdProto", "MartletUsage", "MartletMembership", "MartletClient",
            "MartletConnections", "MartletHTTP2", "MartletPlatformLinux", "MartletTLSCore", protobuf, nioCore, nioPosix,
            nioHTTP1, nioSSL, logging, "MartletTenancy",
        ]),
    layer(
        "MartletCommandSupport", at: "Sources/Commands/CommandSupport",
        [
            "Base", "Platform", "MartletPlatformLinux", "MartletStreams", "MartletOperations", "MartletBackupFormat",
            "MartletBackupStores", "MartletBackupRestoring", arguments,
        ]),
    .executableTarget(
        name: "martletutl",
        dependencies: [
            "Base", "Platform", "MartletPlatformLinux", "MartletMVCC", "MartletMembership", "MartletMemberRuntime",
            "MartletOperations", "MartletBackupFormat", "MartletBackupRestoring", "MartletCommandSupport", arguments,
            "CMartletProcess",
        ], path: "Sources/Commands/martletutl", swiftSettings: strict),
    .executableTarget(
        name: "martletctl",
        dependencies: [
            "Base", "Platform", "MartletPlatformLinux", "MartletEtcdProto", "MartletClient", "MartletOperations",
            "MartletStreams", "MartletBackupFormat", "MartletBackupStores", "MartletBackupRestoring",
            "MartletBackupRecording",
            "MartletCommandSupport", protobuf, algorithms, nioCore, nioPosix, logging, arguments,
            "MartletUsage", "MartletAdministration", "CMartletProcess", signals, "MartletTenancy",
        ], path: "Sources/Commands/martletctl", swiftSettings: strict),
    .executableTarget(
        name: "leader-election", dependencies: ["MartletClient", "MartletServer", logging],
        path: "Examples/LeaderElection", swiftSettings: strict),
    layer("Checkers", at: "Sources/Simulation/Checkers", ["MartletEtcdProto", protobuf]),
    // Without dependencies, so that the tests of a low layer compile little.
    layer("TestSupport", at: "Tests/Helpers/TestSupport"),
    // Generated forms of the messages that the server encodes by hand.
    layer(
        "EtcdProtoTestSupport", at: "Tests/Helpers/EtcdProtoTestSupport", ["MartletEtcdProto", protobuf],
        settings: generated),
    layer("RaftTestSupport", at: "Tests/Helpers/RaftTestSupport", ["Base", "RaftCore"]),
    layer("LoggingTestSupport", at: "Tests/Helpers/LoggingTestSupport", [logging]),
    layer(
        "StoreTestSupport", at: "Tests/Helpers/StoreTestSupport",
        [
            "Base", "Platform", "PlatformSim", "MartletBolt", "MartletBackend", "MartletMVCC", "MartletEtcdProto",
            protobuf,
        ]),
    layer("HTTP2TestSupport", at: "Tests/Helpers/HTTP2TestSupport", ["CMartletNGHTTP2"]),
    layer("HTTPTestSupport", at: "Tests/Helpers/HTTPTestSupport", ["TestSupport", nioCore, nioPosix]),
    layer("Simulation", at: "Sources/Simulation/Simulation", ["Base", "Platform"]),
    layer(
        "ClusterSimulation", at: "Sources/Simulation/ClusterSimulation",
        [
            "Base", "Platform", "MartletPlatformLinux", "PlatformSim", "RaftCore", "MartletBackend", "MartletMVCC",
            "MartletWatch", "MartletIntegrity",
            "MartletAuth", "MartletMembership", "MartletApply", "MartletMemberCore", "MartletMemberRuntime",
            "MartletEtcdProto", "Checkers", "Simulation",
            "MartletBolt", "MartletTenancy", protobuf, yams,
        ], resources: [.embedInCode("Scenarios.yaml")]),
    .executableTarget(
        name: "martlet-sim", dependencies: ["Checkers", "ClusterSimulation", "Simulation", arguments, subprocess],
        path: "Sources/Commands/martlet-sim",
        swiftSettings: strict),
    .executableTarget(
        name: "RaftBenchmark", dependencies: ["Base", "RaftCore"], path: "Benchmarks/Modules/RaftBenchmark",
        swiftSettings: strict),
    .executableTarget(
        name: "StoreBenchmark",
        dependencies: [
            "Base", "Platform", "MartletPlatformLinux", "MartletBolt", "MartletBackend", "MartletMVCC",
            "MartletEtcdProto",
        ],
        path: "Benchmarks/Modules/StoreBenchmark", swiftSettings: strict),
    .executableTarget(
        name: "HandshakeBenchmark", dependencies: ["MartletPlatformLinux", "MartletTLS", nioCore, nioPosix, logging],
        path: "Benchmarks/Modules/HandshakeBenchmark", swiftSettings: strict),
    .executableTarget(
        name: "ClientBenchmark", dependencies: ["MartletClient", arguments], path: "Benchmarks/Modules/ClientBenchmark",
        swiftSettings: strict),
    .executableTarget(
        name: "martlet-transcripts", dependencies: ["TestSupport", "RaftTestSupport"],
        path: "Tests/Helpers/martlet-transcripts", swiftSettings: strict),
    .executableTarget(
        name: "replicated-counter", dependencies: ["RaftCore"], path: "Examples/ReplicatedCounter",
        swiftSettings: strict),
    .executableTarget(
        name: "simulated-counter", dependencies: ["Base", "Platform", "RaftCore", "Simulation"],
        path: "Examples/SimulatedCounter", swiftSettings: strict),

    tests("ClientAccountTests", in: "Support", ["Base", "MartletAdmission"]),
    tests("BaseTests", in: "Support", ["Base"]),
    tests("TestSupportTests", in: "Helpers", ["TestSupport"]),
    tests("CheckersTests", in: "Simulation", ["Base", "Checkers", "TestSupport"]),
    tests("PlatformTests", in: "Support", ["Base", "Platform", "MartletPlatformLinux", "PlatformSim", "TestSupport"]),
    tests(
        "EtcdProtoTests", in: "Protocol",
        ["Base", "MartletEtcdProto", "EtcdProtoTestSupport", "TestSupport", protobuf]),
    tests("ProtoJSONTests", in: "Protocol", ["Base", "MartletEtcdProto", "MartletProtoJSON", "TestSupport", protobuf]),
    tests("RaftCoreTests", in: "Raft", ["Base", "RaftCore", "RaftTestSupport", "TestSupport", "replicated-counter"]),
    tests(
        "WALTests", in: "Storage",
        [
            "Base", "Platform", "MartletPlatformLinux", "PlatformSim", "RaftCore", "MartletRaftProto", "MartletWAL",
            "MartletEtcdProto",
            "TestSupport",
        ]),
    tests(
        "SnapshotStoreTests", in: "Storage",
        ["Base", "Platform", "MartletPlatformLinux", "PlatformSim", "RaftCore", "MartletSnapshotStore", "TestSupport"]),
    tests(
        "BoltTests", in: "Storage",
        ["Base", "Platform", "MartletPlatformLinux", "PlatformSim", "MartletBolt", "TestSupport"]),
    tests(
        "BackendTests", in: "Storage",
        ["Base", "PlatformSim", "MartletBolt", "MartletBackend", "MartletMVCC", "StoreTestSupport"]),
    tests(
        "MVCCTests", in: "Storage",
        [
            "Base", "Platform", "PlatformSim", "MartletBolt", "MartletBackend", "MartletMVCC", "MartletEtcdProto",
            "MartletTenancy", "StoreTestSupport", "TestSupport", protobuf,
        ]),
    tests(
        "WatchTests", in: "Member",
        [
            "Base", "MartletMVCC", "MartletWatch", "MartletEtcdProto", "StoreTestSupport", "Checkers", "TestSupport",
            "MartletTenancy", protobuf,
        ]),
    tests("OTLPTests", in: "Network", ["MartletOTLP"]),
    tests("LeasingTests", in: "Member", ["Base", "Platform", "MartletMVCC", "MartletLeasing"]),
    tests("IntegrityTests", in: "Member", ["Base", "Platform", "MartletMVCC", "MartletIntegrity"]),
    tests("MembershipTests", in: "Member", ["Base", "MartletMembership"]),
    tests(
        "AuthTests", in: "Member",
        [
            "Platform", "MartletPlatformLinux", "PlatformSim", "MartletBackend", "MartletMVCC", "MartletAuth",
            "MartletEtcdProto",
        ]),
    tests(
        "ApplyTests", in: "Member",
        [
            "Base", "MartletPlatformLinux", "PlatformSim", "RaftCore", "MartletBackend", "MartletMVCC", "MartletAuth",
            "MartletMembership", "MartletApply",
            "MartletEtcdProto", "TestSupport", protobuf,
        ]),
    tests(
        "MemberTests", in: "Member",
        [
            "MartletAdmission", "Base", "Platform", "MartletPlatformLinux", "PlatformSim", "RaftCore", "MartletWAL",
            "MartletBackend",
            "MartletMVCC", "MartletWatch",
            "MartletIntegrity", "MartletAuth", "MartletMembership", "MartletApply", "MartletMemberCore",
            "MartletMemberRuntime", "MartletEtcdProto", "MartletBolt",
            "MartletTenancy", "MartletUsage", "Checkers", "Simulation", "ClusterSimulation", "TestSupport", logging,
            protobuf,
        ]),
    tests(
        "PeerTransportTests", in: "Network",
        [
            "Base", "Platform", "MartletPlatformLinux", "PlatformSim", "RaftCore", "MartletRaftProto", "MartletBackend",
            "MartletIntegrity",
            "MartletMembership", "MartletMemberCore", "MartletMemberRuntime", "MartletPeerTransport", "MartletTLS",
            "MartletConnections", "MartletEtcdProto", "LoggingTestSupport",
            "TestSupport", nioCore, nioPosix, nioEmbedded, nioHTTP1, logging,
        ]),
    tests(
        "ConnectionsTests", in: "Network",
        [
            "Base", "MartletPlatformLinux", "MartletConnections", "LoggingTestSupport", "TestSupport", nioCore,
            nioPosix, nioEmbedded, nioHTTP1, logging,
        ]),
    tests(
        "TLSTests", in: "Network",
        [
            "Base", "Platform", "MartletPlatformLinux", "MartletProxy", "MartletTLS", "TestSupport", nioCore, nioPosix,
            nioEmbedded,
            logging,
        ]),
    tests(
        "HTTP2Tests", in: "Network",
        [
            "MartletAdmission", "Base", "MartletConnections", "MartletHTTP2", "HTTP2TestSupport", "TestSupport",
            nioCore, nioPosix,
            nioEmbedded, nioHTTP1, "MartletGzip",
        ]),
    tests(
        "ClientAPITests", in: "Network",
        [
            "MartletAdmission", "Base", "Platform", "MartletPlatformLinux", "MartletBackend", "MartletMVCC",
            "MartletWatch",
            "MartletIntegrity", "MartletAuth", "MartletMemberCore", "MartletPrometheus", "MartletTenancy",
            "MartletMemberRuntime", "MartletConnections", "MartletTLS", "MartletHTTP2", "MartletClientAPI",
            "MartletEtcdProto", "StoreTestSupport",
            "HTTPTestSupport", "TestSupport", crypto, cryptoExtras, protobuf, nioCore, nioPosix, nioEmbedded, nioHTTP1,
            logging, "MartletUsage",
        ]),
    tests(
        "MartletTests", in: "Commands",
        [
            "Base", "MartletMemberCore", "MartletMemberRuntime", "MartletPlatformLinux", "MartletTLS", "MartletHTTP2",
            "MartletGzip", "MartletServerCore", "martlet", "TestSupport", logging,
        ]),
    tests(
        "Conformance", in: "Systems",
        [
            "Base", "Platform", "MartletPlatformLinux", "RaftCore", "MartletRaftProto", "MartletAuth",
            "MartletMembership", "MartletMemberCore", "MartletTLS",
            "MartletHTTP2", "MartletClientAPI", "MartletEtcdProto", "ClusterSimulation", "Checkers",
            "HTTP2TestSupport", "MartletClient",
            "HTTPTestSupport", "TestSupport", protobuf, nioCore, nioPosix, logging,
        ]),
    tests(
        "EmbeddingTests", in: "Server",
        [
            "MartletServer", "MartletClientAPI", "HTTPTestSupport", "TestSupport", "embedded-members", logging,
            lifecycle,
        ]),
    tests(
        "ToolTests", in: "Commands",
        [
            "Base", "MartletCommandSupport", "TestSupport", "HTTPTestSupport", arguments,
            "MartletEtcdProto", "MartletUsage", "MartletClient", "MartletAdministration", "MartletTenancy", protobuf,
        ]),
    tests(
        "InspectionTests", in: "Operations",
        [
            "Base", "MartletEtcdProto", "MartletUsage", "MartletClientAPI", "MartletAuth", "MartletAdministration",
            "MartletCommandSupport", "MartletClient", "MartletTenancy", "martlet", "TestSupport", protobuf, nioCore,
            logging,
        ]),
    tests(
        "BackupTests", in: "Backup",
        [
            "Base", "MartletStreams", "MartletOperations", "MartletBackupFormat", "MartletBackupStores",
            "MartletBackupRestoring", "MartletBackupRecording", "MartletClient", "HTTPTestSupport", "TestSupport",
            nioCore, nioPosix, nioHTTP1, nioSSL, "Platform",
        ]),
    tests(
        "ClientTests", in: "Client",
        [
            "Base", "MartletClient", "MartletClientConfiguration", "MartletTesting", "MartletEtcdProto", "Checkers",
            "MartletHTTP2", "MartletProxy", "TestSupport", "LoggingTestSupport", protobuf, nioCore, nioPosix, logging,
            lifecycle, tracing, configuration, nioEmbedded, nioHPACK,
            "MartletGRPC",
            .product(name: "InMemoryTracing", package: "swift-distributed-tracing"),
            .product(name: "MetricsTestKit", package: "swift-metrics"),
        ]),
    tests("SimulationTests", in: "Simulation", ["Base", "Platform", "Simulation"]),
    tests(
        "ClusterSimulationTests", in: "Simulation",
        ["Checkers", "Simulation", "ClusterSimulation", "martlet-sim", "TestSupport"]),
    tests("Tidy", in: "Project", ["TestSupport"]),
]

// Only `.ci/fuzz` builds this. The libraries and the simulated disk stay plain: their coverage would distract
// libFuzzer.
if Context.environment["MARTLET_TARGETS"] == "martlet-fuzz" {
    let sanitizers: [String] = ["-sanitize=address,fuzzer"]
    let readers: [String] = [
        "Base", "MartletEtcdProto", "MartletRaftProto", "MartletWAL", "MartletBolt", "MartletGzip", "MartletHTTP2",
        "MartletGRPC",
    ]
    for target in targets where readers.contains(target.name) { target.swiftSettings?.append(.unsafeFlags(sanitizers)) }
    targets.append(
        .executableTarget(
            name: "martlet-fuzz",
            dependencies: [
                "Base", "Platform", "MartletPlatformLinux", "PlatformSim", "RaftCore", "MartletWAL", "MartletBolt",
                "MartletGzip", "MartletHTTP2", "HTTP2TestSupport", nioCore, nioEmbedded, nioHTTP1,
            ], path: "Tests/Helpers/martlet-fuzz", swiftSettings: strict, linkerSettings: [.unsafeFlags(sanitizers)]))
}

let package = Package(
    name: "martlet",
    // MartletClient needs these for `Mutex` and task executors; the server is Linux's alone. What the client links, and
    // uses an array's `span`, is marked as needing version 26.
    platforms: [.macOS(.v15), .iOS(.v18), .tvOS(.v18), .watchOS(.v11), .visionOS(.v2)],
    products: [
        .executable(name: "martlet", targets: ["martlet"]),
        .library(name: "MartletServer", targets: ["MartletServer"]),
        .library(name: "MartletClient", targets: ["MartletClient"]),
        .library(name: "MartletClientConfiguration", targets: ["MartletClientConfiguration"]),
        .library(name: "MartletTesting", targets: ["MartletTesting"]),
        .library(name: "RaftCore", targets: ["RaftCore"]),
        .library(name: "Simulation", targets: ["Simulation", "Platform", "Base"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0", traits: []),
        .package(url: "https://github.com/apple/swift-crypto", "3.0.0"..<"5.0.0"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
        .package(url: "https://github.com/apple/swift-nio-http2", from: "1.46.0"),
        .package(url: "https://github.com/apple/swift-asn1", from: "1.7.4"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-distributed-tracing", from: "1.7.3"),
        .package(url: "https://github.com/apple/swift-metrics", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-configuration", from: "1.4.0", traits: []),
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-async-algorithms", from: "1.1.4"),
        .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
        .package(url: "https://github.com/swiftlang/swift-subprocess", from: "1.0.2"),
        .package(url: "https://github.com/apple/swift-system", from: "1.8.1"),
        .package(url: "https://github.com/jpsim/Yams", from: "6.2.2"),
        .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
    ],
    targets: targets
)

// `MARTLET_TARGETS=MartletBolt,BoltTests swift test` builds only that slice and what it needs; CI builds everything.
if let wanted = Context.environment["MARTLET_TARGETS"]?.split(separator: ",").map(String.init) {
    var keep = Set(wanted)
    for target in targets.reversed() where keep.contains(target.name) {
        for case .byNameItem(let name, _) in target.dependencies { keep.insert(name) }
    }
    package.targets = targets.filter { keep.contains($0.name) }
    package.products = package.products.filter { keep.isSuperset(of: [$0.name]) }
}
