/// Who may import what. `Package.swift` says the same to the build for our own modules; this also holds for the
/// libraries, and for what would only be noticed when a module is pulled out to stand alone.
enum LayerRules {
    /// Modules that say the same on every run: no clock, file, task, thread or lock, and no library.
    static let pure: Set<String> = [
        "ProtoJSON", "RaftCore", "RaftProto", "Backend", "MVCC", "Watch", "Leasing", "Integrity", "Auth", "Apply",
        "MemberCore", "Admission",
    ]

    private static let standard: Set<String> = ["Swift"]
    private static let sockets: Set<String> = ["NIOCore", "NIOPosix", "NIOHTTP1", "NIOConcurrencyHelpers"]

    static let allowed: [String: Set<String>] = [
        "Base": ["CCRC32C", "Synchronization"],
        "Admission": [],
        "Platform": ["Base", "Synchronization"],
        "POSIX": ["Platform", "CResolv", "Dispatch", "Glibc", "Musl", "Synchronization"],
        "PlatformLinux": [
            "Base", "Platform", "POSIX", "CCrypt", "CMalloc", "CFileSystem", "Dispatch", "Glibc", "Synchronization",
        ],
        // The memory behind a simulated mapping is reserved as a real one is.
        "PlatformSim": ["Base", "Platform", "PlatformLinux", "Synchronization"],
        "EtcdProto": ["Base", "SwiftProtobuf"],
        "ProtoJSON": ["Base", "EtcdProto", "SwiftProtobuf"],
        "Usage": ["Base"],
        "RaftCore": ["Base"],
        "RaftProto": ["Base", "RaftCore", "EtcdProto"],
        "WAL": ["Base", "Platform", "RaftCore", "RaftProto", "EtcdProto", "Synchronization"],
        "SnapshotStore": ["Base", "Platform", "RaftCore", "RaftProto", "EtcdProto"],
        "Bolt": ["Base", "Platform", "CPrefetch", "Synchronization"],
        "Backend": ["Base", "Platform", "Bolt", "EtcdProto"],
        "MVCC": ["Base", "Backend", "EtcdProto"],
        "Watch": ["Base", "MVCC", "Auth", "EtcdProto"],
        "Leasing": ["Base", "Platform", "MVCC"],
        "Integrity": ["Base", "Platform", "Backend", "MVCC"],
        "Membership": ["Base", "Platform", "Backend", "EtcdProto", "Crypto"],
        "Auth": ["Base", "Platform", "Backend", "MVCC", "EtcdProto"],
        "Apply": ["Base", "RaftCore", "RaftProto", "Backend", "MVCC", "Leasing", "Auth", "Membership", "EtcdProto"],
        "MemberCore": [
            "Admission", "Base", "Platform", "RaftCore", "Backend", "MVCC", "Watch", "Leasing", "Integrity", "Auth",
            "Membership",
            "Apply", "EtcdProto", "SwiftProtobuf",
        ],
        "MemberRuntime": [
            "Admission", "Base", "Platform", "RaftCore", "RaftProto", "WAL", "SnapshotStore", "Bolt", "Backend", "MVCC",
            "Integrity",
            "Auth", "Membership", "Apply", "MemberCore", "EtcdProto", "Logging", "Synchronization",
        ],
        "Dialing": sockets.union(["Base", "POSIX", "FoundationEssentials"]),
        "Connections": sockets.union([
            "Admission", "Base", "PlatformLinux", "Dialing", "FoundationEssentials", "Glibc", "Logging",
            "Synchronization",
        ]),
        "TLSCore": sockets.union([
            "Base", "Platform", "POSIX", "Dialing", "NIOTLS", "NIOSSL", "SwiftASN1", "Crypto", "_CryptoExtras",
            "Dispatch", "Glibc", "Musl", "Logging", "Synchronization",
        ]),
        "TLS": sockets.union([
            "Base", "Platform", "PlatformLinux", "TLSCore", "NIOSSL", "SwiftASN1", "Crypto", "Logging",
            "Synchronization",
        ]),
        "PeerTransport": sockets.union([
            "Base", "Platform", "RaftCore", "RaftProto", "Backend", "Integrity", "Membership", "MemberCore",
            "Connections", "TLS", "EtcdProto", "Logging", "Synchronization",
        ]),
        "HTTP2": sockets.union(["Admission", "Base", "Connections", "CNGHTTP2", "CZlib", "Logging", "Synchronization"]),
        "ClientAPI": sockets.union([
            "Admission", "Base", "Platform", "Auth", "MemberCore", "Backend", "MVCC", "Watch", "Integrity",
            "Connections", "TLS",
            "HTTP2", "EtcdProto", "ProtoJSON", "SwiftProtobuf", "NIOWebSocket", "Crypto", "_CryptoExtras", "SwiftASN1",
            "Logging", "Tracing", "FoundationEssentials", "Synchronization", "Usage", "PlatformLinux",
        ]),
        "OTLP": ["Base", "Connections", "HTTP2", "EtcdProto", "NIOCore", "Logging", "Tracing", "Synchronization"],
        "Proxy": sockets.union([
            "Admission", "Base", "EtcdProto", "Connections", "TLS", "HTTP2", "SwiftProtobuf", "Logging",
            "FoundationEssentials",
            "Glibc", "Synchronization",
        ]),
        "ServerCore": sockets.union([
            "Admission", "Base", "Platform", "PlatformLinux", "EtcdProto", "Integrity", "MemberCore", "MemberRuntime",
            "Membership",
            "Connections", "TLS", "PeerTransport", "HTTP2", "ClientAPI", "OTLP", "SwiftProtobuf", "Logging", "Tracing",
            "FoundationEssentials", "Synchronization", "CConsole",
        ]),
        "MartletServer": [
            "Base", "Platform", "PlatformLinux", "MemberCore", "Connections", "PeerTransport", "ClientAPI",
            "ServerCore", "Logging", "ServiceLifecycle", "Synchronization",
        ],
        "martlet": [
            "Admission", "Base", "Platform", "PlatformLinux", "MemberCore", "HTTP2", "ServerCore", "Connections", "TLS",
            "Proxy",
            "NIOCore", "NIOPosix", "Logging", "CLibYAML", "CProcess",
            "Dispatch", "FoundationEssentials", "Glibc", "Synchronization",
        ],
        "martlet-bench": sockets.union([
            "Base", "Platform", "PlatformLinux", "EtcdProto", "TLS", "HTTP2", "Logging", "ArgumentParser", "Histogram",
            "Foundation", "Synchronization",
        ]),
        "Simulation": ["Base", "Platform", "Synchronization"],
        "Checkers": ["EtcdProto", "SwiftProtobuf", "Foundation"],
        "ClusterSimulation": [
            "Base", "Platform", "PlatformLinux", "PlatformSim", "RaftCore", "Backend", "MVCC", "Watch", "Integrity",
            "Auth", "Membership", "Apply", "MemberCore", "MemberRuntime", "EtcdProto", "Checkers", "Simulation",
            "Bolt", "SwiftProtobuf", "Yams", "Foundation", "Synchronization",
        ],
        "martlet-sim": [
            "Checkers", "ClusterSimulation", "Simulation", "ArgumentParser", "Foundation",
            "Synchronization",
        ],
        // It uses POSIX, Dialing and TLSCore on Linux alone.
        "MartletClient": [
            "Base", "EtcdProto", "SwiftProtobuf", "GRPCCore", "GRPCNIOTransportHTTP2Posix", "AsyncAlgorithms",
            "NIOCore", "NIOSSL", "Logging", "ServiceLifecycle", "Synchronization", "FoundationEssentials", "Foundation",
            "NIOPosix", "NIOHTTP2", "Tracing", "CoreMetrics", "NIOHPACK", "POSIX", "Dialing", "TLSCore",
        ],
        "MartletClientConfiguration": ["MartletClient", "Configuration"],
        "MartletTesting": ["MartletClient", "MartletServer", "Logging", "FoundationEssentials"],
        "martletctl": sockets.union([
            "CProcess",
            "Base", "Platform", "PlatformLinux", "EtcdProto", "MartletClient", "Operations", "CommandSupport",
            "SwiftProtobuf", "AsyncAlgorithms", "ArgumentParser", "Logging", "Dispatch", "FoundationEssentials",
            "Glibc", "Synchronization", "Usage", "Administration", "Streams", "BackupFormat", "BackupStores",
            "BackupRestoring", "BackupRecording",
        ]),
        "Administration": [
            "Base", "EtcdProto", "Usage", "Membership", "MemberCore", "MartletClient", "SwiftProtobuf", "NIOCore",
            "NIOPosix", "NIOSSL", "Connections", "HTTP2", "Logging", "FoundationEssentials", "Glibc", "Synchronization",
            "PlatformLinux", "TLSCore",
        ],
        "Operations": [
            "Base", "Platform", "PlatformLinux", "EtcdProto", "RaftCore", "RaftProto", "WAL", "SnapshotStore", "Bolt",
            "Backend", "MVCC", "Membership", "MemberCore", "MemberRuntime", "Apply", "Auth", "Streams", "Crypto",
            "SwiftProtobuf", "FoundationEssentials", "Synchronization", "Dispatch",
        ],
        "Streams": ["Base", "Platform", "PlatformLinux", "CZlib", "CZstd", "Crypto", "FoundationEssentials"],
        "BackupFormat": [
            "Base", "Platform", "PlatformLinux", "EtcdProto", "Backend", "Streams", "Operations", "Dispatch",
            "Synchronization",
        ],
        "BackupStores": [
            "Base", "Platform", "PlatformLinux", "Streams", "Operations", "BackupFormat", "AsyncHTTPClient", "Crypto",
            "Connections", "TLS", "NIOCore", "NIOPosix", "NIOHTTP1", "Logging", "Dispatch", "Glibc",
            "FoundationEssentials", "Synchronization",
        ],
        "BackupRestoring": [
            "Base", "Platform", "PlatformLinux", "EtcdProto", "Bolt", "Backend", "Membership", "Operations",
            "BackupFormat", "FoundationEssentials",
        ],
        "BackupRecording": sockets.union([
            "Base", "Platform", "PlatformLinux", "EtcdProto", "Bolt", "MartletClient", "Streams", "Operations",
            "BackupFormat", "BackupStores", "BackupRestoring", "SwiftProtobuf",
            "Dispatch", "FoundationEssentials", "Synchronization",
        ]),
        "CommandSupport": [
            "Base", "Platform", "PlatformLinux", "Streams", "Operations", "BackupFormat", "BackupStores",
            "BackupRestoring", "ArgumentParser", "Glibc", "FoundationEssentials",
        ],
        "martletutl": [
            "Base", "Platform", "PlatformLinux", "MVCC", "Membership", "MemberRuntime", "Operations", "CommandSupport",
            "BackupFormat", "BackupRestoring", "ArgumentParser", "FoundationEssentials",
        ],
    ]

    /// Names that reach what a pure module must not: time, chance, concurrency, output.
    private static let impure = [
        "ContinuousClock", "SuspendingClock", "SystemRandomNumberGenerator", "Task {", "Task.detached", "Task.sleep",
        "async ", "await ", "Mutex(", "Atomic(", "print(",
    ]

    static func findings(_ file: SourceText) -> [Finding] {
        guard file.path.hasPrefix("Sources/") else { return [] }
        guard let allowed = allowed[file.target] else {
            return [Finding(path: file.path, line: 0, message: "module \(file.target) is not in the table of layers")]
        }
        var found: [Finding] = []
        for (number, line) in file.lines.enumerated() {
            if let module = importedModule(line.code).map(folder), !allowed.contains(module), !standard.contains(module)
            {
                found.append(
                    Finding(
                        path: file.path, line: number + 1, message: "\(file.target) may not import \(module)"))
            }
            guard pure.contains(file.target) else { continue }
            for name in impure where line.code.has(name) {
                found.append(
                    Finding(path: file.path, line: number + 1, message: "`\(name)` in \(file.target), which is pure"))
            }
        }
        return found
    }

    /// The table has the names of the folders, which lack the modules' prefix.
    private static func folder(of module: String) -> String {
        ["MartletServer", "MartletClient"].contains(module) ? module : module.replacing("Martlet", with: "")
    }

    /// `WAL` for `public import WAL`, `import struct WAL.Record`; nil for other lines.
    static func importedModule(_ code: String) -> String? {
        guard code.has("import") else { return nil }
        var words = code.split(whereSeparator: { $0 == " " || $0 == "." })
        if words.first == "@preconcurrency" || words.first == "@_exported" { words.removeFirst() }
        while let first = words.first, ["public", "package", "internal", "fileprivate", "private"].contains(first) {
            words.removeFirst()
        }
        guard words.first == "import", words.count > 1 else { return nil }
        let kinds: Set<Substring> = ["struct", "class", "enum", "protocol", "func", "var", "let", "typealias"]
        if kinds.contains(words[1]), words.count > 2 { return String(words[2]) }
        return String(words[1])
    }
}
