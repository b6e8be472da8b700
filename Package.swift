// swift-tools-version: 6.2
import PackageDescription

/// Every target of ours compiles under these; `STYLE.md` says why.
let strict: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .treatAllWarnings(as: .error),
]

/// Generated code follows its generator's style, so warnings do not stop it.
let generated: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
]

let protobuf: Target.Dependency = .product(name: "SwiftProtobuf", package: "swift-protobuf")
let crypto: Target.Dependency = .product(name: "Crypto", package: "swift-crypto")
let cryptoExtras: Target.Dependency = .product(name: "CryptoExtras", package: "swift-crypto")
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
let yams: Target.Dependency = .product(name: "Yams", package: "Yams")

func layer(
    _ name: String, at path: String, _ dependencies: [Target.Dependency] = [], resources: [Resource]? = nil,
    settings: [SwiftSetting] = strict
) -> Target {
    .target(name: name, dependencies: dependencies, path: path, resources: resources, swiftSettings: settings)
}

func tests(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .testTarget(name: name, dependencies: dependencies, swiftSettings: strict)
}

// Lowest layer first; a target may depend only on what stands above it here.
var targets: [Target] = [
    .systemLibrary(name: "CCRC32C", path: "Sources/Support/CCRC32C"),
    layer("Base", at: "Sources/Support/Base", ["CCRC32C"]),
    layer("Platform", at: "Sources/Support/Platform", ["Base"]),
    .systemLibrary(
        name: "CCrypt", path: "Sources/Support/CCrypt", pkgConfig: "libcrypt", providers: [.apt(["libcrypt-dev"])]),
    .systemLibrary(name: "CResolv", path: "Sources/Support/CResolv"),
    layer("PlatformLinux", at: "Sources/Support/PlatformLinux", ["Base", "Platform", "CCrypt", "CResolv"]),
    layer("PlatformSim", at: "Sources/Simulation/PlatformSim", ["Base", "Platform", "PlatformLinux"]),
    layer("EtcdProto", at: "Sources/Protocol/EtcdProto", ["Base", protobuf], settings: generated),
    layer("ProtoJSON", at: "Sources/Protocol/ProtoJSON", ["Base", "EtcdProto", protobuf]),
    layer("RaftCore", at: "Sources/Raft/RaftCore", ["Base"]),
    layer("RaftProto", at: "Sources/Protocol/RaftProto", ["Base", "RaftCore", "EtcdProto"]),
    layer("WAL", at: "Sources/Storage/WAL", ["Base", "Platform", "RaftCore", "RaftProto", "EtcdProto"]),
    layer(
        "SnapshotStore", at: "Sources/Storage/SnapshotStore",
        ["Base", "Platform", "RaftCore", "RaftProto", "EtcdProto"]),
    .systemLibrary(name: "CPrefetch", path: "Sources/Support/CPrefetch"),
    layer("Bolt", at: "Sources/Storage/Bolt", ["Base", "Platform", "CPrefetch"]),
    layer("Backend", at: "Sources/Storage/Backend", ["Base", "Platform", "Bolt", "EtcdProto"]),
    layer("MVCC", at: "Sources/Storage/MVCC", ["Base", "Backend", "EtcdProto"]),
    layer("Watch", at: "Sources/Member/Watch", ["Base", "MVCC", "EtcdProto"]),
    layer("Leasing", at: "Sources/Member/Leasing", ["Base", "Platform", "MVCC"]),
    layer("Integrity", at: "Sources/Member/Integrity", ["Base", "Platform", "Backend", "MVCC"]),
    layer("Membership", at: "Sources/Member/Membership", ["Base", "Backend", "EtcdProto", crypto]),
    layer("Auth", at: "Sources/Member/Auth", ["Base", "Platform", "Backend", "MVCC", "EtcdProto"]),
    layer(
        "Apply", at: "Sources/Member/Apply",
        ["Base", "RaftCore", "RaftProto", "Backend", "MVCC", "Leasing", "Auth", "Membership", "EtcdProto"]),
    layer(
        "MemberCore", at: "Sources/Member/MemberCore",
        [
            "Base", "Platform", "RaftCore", "Backend", "MVCC", "Watch", "Leasing", "Integrity", "Auth", "Membership",
            "Apply", "EtcdProto", protobuf,
        ]),
    layer(
        "MemberRuntime", at: "Sources/Member/MemberRuntime",
        [
            "Base", "Platform", "RaftCore", "RaftProto", "WAL", "SnapshotStore", "Bolt", "Backend", "MVCC", "Integrity",
            "Auth", "Membership", "Apply", "MemberCore", "EtcdProto", logging,
        ]),
    layer("Connections", at: "Sources/Network/Connections", [nioCore, nioPosix, nioHTTP1, logging]),
    layer(
        "TLS", at: "Sources/Network/TLS",
        ["Base", "Platform", "Connections", crypto, cryptoExtras, asn1, nioCore, nioPosix, nioTLS, nioSSL, logging]),
    layer(
        "PeerTransport", at: "Sources/Network/PeerTransport",
        [
            "Base", "Platform", "RaftCore", "RaftProto", "Backend", "Integrity", "Membership", "MemberCore",
            "Connections", "TLS", "EtcdProto", nioCore, nioPosix, nioHTTP1, logging,
        ]),
    .systemLibrary(
        name: "CNGHTTP2", path: "Sources/Support/CNGHTTP2", pkgConfig: "libnghttp2",
        providers: [.apt(["libnghttp2-dev"]), .brew(["nghttp2"])]),
    .systemLibrary(
        name: "CZlib", path: "Sources/Support/CZlib", pkgConfig: "zlib",
        providers: [.apt(["zlib1g-dev"]), .brew(["zlib"])]),
    layer(
        "HTTP2", at: "Sources/Network/HTTP2",
        ["Base", "Connections", "CNGHTTP2", "CZlib", nioCore, nioPosix, nioHTTP1, logging]),
    layer(
        "ClientAPI", at: "Sources/Network/ClientAPI",
        [
            "Base", "Platform", "Auth", "MemberCore", "Backend", "MVCC", "Watch", "Integrity", "Connections", "TLS",
            "HTTP2", "EtcdProto", "ProtoJSON", crypto, cryptoExtras, asn1, protobuf, nioCore, nioPosix, nioHTTP1,
            nioWebSocket, logging, tracing,
        ]),
    layer(
        "OTLP", at: "Sources/Network/OTLP", ["Base", "Connections", "HTTP2", "EtcdProto", nioCore, logging, tracing]),
    .systemLibrary(
        name: "CLibYAML", path: "Sources/Support/CLibYAML", pkgConfig: "yaml-0.1",
        providers: [.apt(["libyaml-dev"]), .brew(["libyaml"])]),
    .executableTarget(
        name: "martlet",
        dependencies: [
            "Base", "Platform", "PlatformLinux", "EtcdProto", "Integrity", "Membership", "MemberCore",
            "MemberRuntime", "Connections", "TLS", "PeerTransport", "HTTP2", "ClientAPI", "OTLP", "CLibYAML", protobuf,
            nioCore, nioPosix, logging,
        ], path: "Sources/Commands/martlet",
        swiftSettings: strict),
    .executableTarget(
        name: "HTTP2Echo", dependencies: ["HTTP2", nioCore, nioPosix], path: "Benchmarks/HTTP2Echo",
        swiftSettings: strict),
    .executableTarget(
        name: "martlet-bench",
        dependencies: [
            "Platform", "PlatformLinux", "EtcdProto", "TLS", "HTTP2", nioCore, nioPosix, logging, arguments,
        ], path: "Sources/Commands/martlet-bench",
        swiftSettings: strict),
    .executableTarget(
        name: "martletutl", dependencies: ["PlatformLinux", "MemberCore", "MemberRuntime", arguments],
        path: "Sources/Commands/martletutl",
        swiftSettings: strict),
    layer("Checkers", at: "Sources/Simulation/Checkers", ["EtcdProto", protobuf]),
    // Without dependencies, so that the tests of a low layer compile little.
    layer("TestSupport", at: "Tests/Support/TestSupport"),
    // Generated forms of the messages that the server encodes by hand.
    layer(
        "EtcdProtoTestSupport", at: "Tests/Support/EtcdProtoTestSupport", ["EtcdProto", protobuf], settings: generated),
    layer("RaftTestSupport", at: "Tests/Support/RaftTestSupport", ["Base", "RaftCore"]),
    layer("LoggingTestSupport", at: "Tests/Support/LoggingTestSupport", [logging]),
    layer(
        "StoreTestSupport", at: "Tests/Support/StoreTestSupport",
        ["Base", "Platform", "PlatformSim", "Bolt", "Backend", "MVCC", "EtcdProto", protobuf]),
    layer("HTTP2TestSupport", at: "Tests/Support/HTTP2TestSupport", ["CNGHTTP2"]),
    layer("HTTPTestSupport", at: "Tests/Support/HTTPTestSupport", [nioCore, nioPosix]),
    layer("Simulation", at: "Sources/Simulation/Simulation", ["Base", "Platform"]),
    layer(
        "ClusterSimulation", at: "Sources/Simulation/ClusterSimulation",
        [
            "Base", "Platform", "PlatformLinux", "PlatformSim", "RaftCore", "Backend", "MVCC", "Watch", "Integrity",
            "Auth", "Membership", "Apply", "MemberCore", "MemberRuntime", "EtcdProto", "Checkers", "Simulation",
            "StoreTestSupport", protobuf, yams,
        ], resources: [.embedInCode("Scenarios.yaml")]),
    .executableTarget(
        name: "martlet-sim", dependencies: ["Checkers", "ClusterSimulation", "Simulation", "TestSupport", arguments],
        path: "Sources/Commands/martlet-sim",
        swiftSettings: strict),
    .executableTarget(
        name: "RaftBenchmark", dependencies: ["Base", "RaftCore"], path: "Benchmarks/RaftBenchmark",
        exclude: ["count.c", "allocations"], swiftSettings: strict),
    .executableTarget(
        name: "StoreBenchmark",
        dependencies: ["Base", "Platform", "PlatformLinux", "Bolt", "Backend", "MVCC", "EtcdProto"],
        path: "Benchmarks/StoreBenchmark", exclude: ["compare"], swiftSettings: strict),
    .executableTarget(
        name: "HandshakeBenchmark", dependencies: ["PlatformLinux", "TLS", nioCore, nioPosix, logging],
        path: "Benchmarks/HandshakeBenchmark", exclude: ["run"], swiftSettings: strict),
    .executableTarget(
        name: "martlet-transcripts", dependencies: ["TestSupport", "RaftTestSupport"],
        path: "Tests/Support/martlet-transcripts", swiftSettings: strict),
    .executableTarget(
        name: "replicated-counter", dependencies: ["RaftCore"], path: "Examples/ReplicatedCounter",
        swiftSettings: strict),
    .executableTarget(
        name: "simulated-counter", dependencies: ["Base", "Platform", "RaftCore", "Simulation"],
        path: "Examples/SimulatedCounter", swiftSettings: strict),

    tests("BaseTests", ["Base"]),
    tests("TestSupportTests", ["TestSupport"]),
    tests("CheckersTests", ["Base", "Checkers"]),
    tests("PlatformTests", ["Base", "Platform", "PlatformLinux", "PlatformSim"]),
    tests("EtcdProtoTests", ["Base", "EtcdProto", "EtcdProtoTestSupport", "TestSupport", protobuf]),
    tests("ProtoJSONTests", ["Base", "EtcdProto", "ProtoJSON", protobuf]),
    tests("RaftCoreTests", ["Base", "RaftCore", "RaftTestSupport", "TestSupport", "replicated-counter"]),
    tests(
        "WALTests",
        [
            "Base", "Platform", "PlatformLinux", "PlatformSim", "RaftCore", "RaftProto", "WAL", "EtcdProto",
            "TestSupport",
        ]),
    tests(
        "SnapshotStoreTests",
        ["Base", "Platform", "PlatformLinux", "PlatformSim", "RaftCore", "SnapshotStore", "TestSupport"]),
    tests("BoltTests", ["Base", "Platform", "PlatformLinux", "PlatformSim", "Bolt", "TestSupport"]),
    tests(
        "BackendTests", ["Base", "PlatformSim", "Bolt", "Backend", "MVCC", "StoreTestSupport"]),
    tests(
        "MVCCTests",
        [
            "Base", "Platform", "PlatformSim", "Bolt", "Backend", "MVCC", "EtcdProto", "StoreTestSupport",
            "TestSupport", protobuf,
        ]),
    tests(
        "WatchTests",
        ["Base", "MVCC", "Watch", "EtcdProto", "StoreTestSupport", "Checkers", "TestSupport", protobuf]),
    tests("OTLPTests", ["OTLP"]),
    tests("LeasingTests", ["Base", "Platform", "MVCC", "Leasing"]),
    tests("IntegrityTests", ["Base", "Platform", "MVCC", "Integrity"]),
    tests("MembershipTests", ["Base", "Membership"]),
    tests("AuthTests", ["Platform", "PlatformLinux", "PlatformSim", "Backend", "MVCC", "Auth", "EtcdProto"]),
    tests(
        "ApplyTests",
        [
            "Base", "PlatformLinux", "PlatformSim", "RaftCore", "Backend", "MVCC", "Auth", "Membership", "Apply",
            "EtcdProto", "TestSupport", protobuf,
        ]),
    tests(
        "MemberTests",
        [
            "Base", "Platform", "PlatformLinux", "PlatformSim", "RaftCore", "WAL", "Backend", "MVCC", "Watch",
            "Integrity", "Auth", "Membership", "Apply", "MemberCore", "MemberRuntime", "EtcdProto", "StoreTestSupport",
            "Checkers", "Simulation", "ClusterSimulation", "TestSupport", logging, protobuf,
        ]),
    tests(
        "PeerTransportTests",
        [
            "Base", "Platform", "PlatformLinux", "PlatformSim", "RaftCore", "RaftProto", "Backend", "Integrity",
            "Membership", "MemberCore", "MemberRuntime", "PeerTransport", "TLS", "EtcdProto", "LoggingTestSupport",
            "TestSupport", nioCore, nioPosix, nioEmbedded, nioHTTP1, logging,
        ]),
    tests(
        "ConnectionsTests", ["Connections", "LoggingTestSupport", nioCore, nioPosix, nioEmbedded, nioHTTP1, logging]),
    tests("TLSTests", ["Base", "Platform", "PlatformLinux", "TLS", "TestSupport", nioCore, nioPosix, logging]),
    tests(
        "HTTP2Tests",
        ["Base", "Connections", "HTTP2", "HTTP2TestSupport", "TestSupport", nioCore, nioPosix, nioEmbedded, nioHTTP1]),
    tests(
        "ClientAPITests",
        [
            "Base", "Platform", "PlatformLinux", "Backend", "MVCC", "Watch", "Integrity", "Auth", "MemberCore",
            "MemberRuntime", "Connections", "TLS", "HTTP2", "ClientAPI", "EtcdProto", "StoreTestSupport",
            "HTTPTestSupport", "TestSupport", crypto, cryptoExtras, protobuf, nioCore, nioPosix, nioEmbedded, nioHTTP1,
            logging,
        ]),
    tests(
        "MartletTests",
        ["Base", "MemberCore", "MemberRuntime", "PlatformLinux", "TLS", "HTTP2", "martlet", "TestSupport", logging]),
    tests(
        "Conformance",
        [
            "Base", "Platform", "PlatformLinux", "RaftCore", "RaftProto", "Auth", "Membership", "MemberCore", "TLS",
            "HTTP2", "ClientAPI", "EtcdProto", "ClusterSimulation", "StoreTestSupport", "Checkers", "HTTP2TestSupport",
            "HTTPTestSupport", "TestSupport", protobuf, nioCore, nioPosix, logging,
        ]),
    tests("SimulationTests", ["Base", "Platform", "Simulation"]),
    tests(
        "ClusterSimulationTests", ["Checkers", "Simulation", "ClusterSimulation", "martlet-sim", "TestSupport"]),
    tests("Tidy", ["TestSupport"]),
]

let package = Package(
    name: "martlet",
    products: [
        .executable(name: "martlet", targets: ["martlet"]),
        .library(name: "RaftCore", targets: ["RaftCore"]),
        .library(name: "Simulation", targets: ["Simulation", "Platform", "Base"]),
    ],
    // Exact, so that a release can be built again as it was. What these packages depend on themselves follows their own
    // manifests.
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", exact: "2.101.2"),
        .package(url: "https://github.com/apple/swift-protobuf", exact: "1.39.0", traits: []),
        .package(url: "https://github.com/apple/swift-crypto", exact: "4.5.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", exact: "2.37.6"),
        .package(url: "https://github.com/apple/swift-asn1", exact: "1.7.4"),
        .package(url: "https://github.com/apple/swift-log", exact: "1.16.2"),
        .package(url: "https://github.com/apple/swift-distributed-tracing", exact: "1.7.3"),
        .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
        .package(url: "https://github.com/jpsim/Yams", exact: "6.2.2"),
    ],
    targets: targets
)

// `MARTLET_TARGETS=Bolt,BoltTests swift test` builds only that slice and what it needs; CI builds everything.
if let wanted = Context.environment["MARTLET_TARGETS"]?.split(separator: ",").map(String.init) {
    var keep = Set(wanted)
    for target in targets.reversed() where keep.contains(target.name) {
        for case .byNameItem(let name, _) in target.dependencies { keep.insert(name) }
    }
    package.targets = targets.filter { keep.contains($0.name) }
    package.products = package.products.filter { keep.isSuperset(of: [$0.name]) }
}
