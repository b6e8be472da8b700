/// Checks the imports of each file in `Sources` against the graph of `Package.swift`, and that graph against the
/// decisions that it cannot express. Call `importFindings` for each file, and `graphFindings` once.
///
/// The compiler alone does not hold a module to its dependencies: it also accepts the import of an indirect one.
struct LayerRules {
    /// A limit on the direct and indirect dependencies of some targets.
    struct LinkLimit {
        var targets: [String]
        /// The targets may link only these modules of ours; nil sets no limit.
        var modules: Set<String>?
        /// The targets may link only the products of these packages; nil sets no limit.
        var packages: Set<String>?
        /// The targets may link no module whose path begins with one of these.
        var excludedPaths: [String] = []
        var reason: String
    }

    /// These modules behave the same on every run: they use no clock, file, task, thread or lock.
    static let pure: Set<String> = [
        "MartletAdmission", "MartletProtoJSON", "RaftCore", "MartletRaftProto", "MartletBackend", "MartletMVCC",
        "MartletWatch", "MartletLeasing", "MartletIntegrity", "MartletAuth", "MartletApply", "MartletMemberCore",
        "MartletTenancy", "MartletUsage",
    ]

    /// A pure module may depend on other pure modules and on these, which do I/O only through `Platform`'s protocols.
    private static let usableByPure: Set<String> = [
        "Base", "Platform", "MartletEtcdProto", "MartletBolt", "MartletMembership", "SwiftProtobuf", "HeapModule",
    ]

    /// A pure module must not contain these names, which reach time, randomness, concurrency or output.
    private static let impureNames: [String] = [
        "ContinuousClock", "SuspendingClock", "SystemRandomNumberGenerator", "Task {", "Task.detached", "Task.sleep",
        "async ", "await ", "Mutex(", "Atomic(", "print(",
    ]

    /// The manifest does not list the toolchain's modules. These bypass `Platform`, so each names who may import it.
    private static let toolchainImporters: [String: Set<String>] = [
        "Glibc": [
            "MartletPOSIX", "MartletPlatformLinux", "MartletConnections", "MartletTLSCore", "MartletProxy",
            "MartletAdministration", "MartletBackupStores", "MartletCommandSupport", "martlet", "martletctl",
        ],
        "Musl": ["MartletPOSIX", "MartletTLSCore"],
        "Dispatch": [
            "MartletPOSIX", "MartletPlatformLinux", "MartletTLSCore", "MartletOperations", "MartletBackupFormat",
            "MartletBackupStores", "MartletBackupRecording", "martlet", "martletctl",
        ],
        "FoundationEssentials": [
            "MartletDialing", "MartletConnections", "MartletClientAPI", "MartletProxy", "MartletServerCore",
            "MartletClient", "MartletTesting", "MartletAdministration", "MartletOperations", "MartletStreams",
            "MartletBackupStores", "MartletBackupRestoring", "MartletBackupRecording", "MartletCommandSupport",
            "martlet", "martletctl", "martletutl",
        ],
        // The client imports it only where `FoundationEssentials` is missing. The other modules are not shipped.
        "Foundation": ["MartletClient", "Checkers", "ClusterSimulation", "martlet-sim", "martlet-bench"],
    ]

    private static let serverPackages: Set<String> = [
        "swift-nio", "swift-nio-ssl", "swift-protobuf", "swift-crypto", "swift-asn1", "swift-log",
        "swift-distributed-tracing", "swift-collections",
    ]

    private static let linkLimits: [LinkLimit] = [
        LinkLimit(
            targets: ["RaftCore"], modules: ["Base", "CMartletCRC32C"], packages: [],
            reason: "raft is a library that stands alone"),
        LinkLimit(
            targets: ["Simulation"], modules: ["Base", "CMartletCRC32C", "Platform"], packages: [],
            reason: "the simulator is a library that stands alone"),
        LinkLimit(
            targets: ["Checkers"], modules: ["Base", "CMartletCRC32C", "MartletEtcdProto"],
            packages: ["swift-protobuf"], reason: "the checkers share no logic with the store that they judge"),
        LinkLimit(
            targets: ["MartletWAL", "MartletSnapshotStore", "MartletMVCC"],
            packages: ["swift-protobuf", "swift-collections"], reason: "`make quick` fetches no other package"),
        LinkLimit(
            targets: ["MartletMemberRuntime"],
            packages: ["swift-protobuf", "swift-collections", "swift-crypto", "swift-log"],
            excludedPaths: ["Sources/Network/", "Sources/Support/POSIX", "Sources/Support/PlatformLinux"],
            reason: "a member must also run on the simulator's disk, clock and network"),
        LinkLimit(
            targets: ["martlet"], packages: serverPackages,
            reason: "the server links only the packages that it needs to serve"),
        LinkLimit(
            targets: ["MartletServer"], packages: serverPackages.union(["swift-service-lifecycle"]),
            reason: "the embedded server adds only swift-service-lifecycle to the server's packages"),
        LinkLimit(
            targets: ["martlet", "MartletServer"],
            excludedPaths: ["Sources/Client/", "Sources/Backup/", "Sources/Operations/"],
            reason: "the server contains neither the client nor the tools"),
        LinkLimit(
            targets: ["martletctl"], excludedPaths: ["Sources/Member/MemberCore", "Sources/Server/"],
            reason: "the member's core would enlarge the tool, slow its start, and make its build wait"),
        LinkLimit(
            targets: ["MartletClient", "MartletClientConfiguration"],
            modules: [
                "Base", "CMartletCRC32C", "Platform", "MartletEtcdProto", "MartletPOSIX", "CMartletResolv",
                "MartletDialing", "MartletTLSCore", "MartletGRPC", "MartletClient",
            ], reason: "the client needs none of the server's system libraries"),
        LinkLimit(
            targets: ["martlet", "martletctl", "martletutl", "MartletServer", "MartletTesting"],
            excludedPaths: ["Sources/Simulation/", "Tests/"],
            reason: "shipped code contains neither the simulator nor the tests' modules"),
    ]

    var graph: PackageGraph

    /// Returns the imports that a file's target may not have, and the impure names in a pure module.
    func importFindings(_ file: SourceText) -> [Finding] {
        guard file.path.hasPrefix("Sources/") else { return [] }
        guard let target = graph.target(containing: file.path) else {
            return [Finding(path: file.path, line: 0, message: "no target of Package.swift has this file")]
        }
        var found: [Finding] = []
        for (index, line) in file.lines.enumerated() {
            if let module = Self.importedModule(line.code), let reason = Self.objection(to: module, in: target) {
                let message = "\(target.name) may not import \(module): \(reason)"
                found.append(Finding(path: file.path, line: index + 1, message: message))
            }
            guard Self.pure.contains(target.name) else { continue }
            for name in Self.impureNames where line.code.has(name) {
                let message = "`\(name)` in \(target.name), which is pure"
                found.append(Finding(path: file.path, line: index + 1, message: message))
            }
        }
        return found
    }

    /// Returns the dependencies that break a rule, and the names in the rules that the manifest lacks.
    func graphFindings() -> [Finding] {
        let messages = unknownTargets() + misorderedDependencies() + impureDependencies() + exceededLinkLimits()
        return messages.map { Finding(path: "Package.swift", line: 0, message: $0) }
    }

    /// Returns why a target may not import a module, or nil if it may.
    private static func objection(to module: String, in target: PackageGraph.Target) -> String? {
        if module == "Swift" { return nil }
        if module == "Synchronization" { return pure.contains(target.name) ? "a pure module has no locks" : nil }
        if let importers = toolchainImporters[module] {
            return importers.contains(target.name) ? nil : "`LayerRules.toolchainImporters` does not allow it"
        }
        return target.dependencies.contains { $0.name == module } ? nil : "Package.swift lists no such dependency"
    }

    /// A renamed target would silently escape the rules that have its old name.
    private func unknownTargets() -> [String] {
        let named = Self.pure.union(Self.linkLimits.flatMap(\.targets)).union(Self.toolchainImporters.values.joined())
        return named.subtracting(graph.targets.map(\.name)).sorted().map { "the layer rules name a missing \($0)" }
    }

    /// The manifest lists the lowest layer first, and its selection by `MARTLET_TARGETS` relies on that order.
    private func misorderedDependencies() -> [String] {
        var earlier: Set<String> = []
        var messages: [String] = []
        for target in graph.targets {
            let ours = target.dependencies.filter { $0.package == nil }
            for dependency in ours where !earlier.contains(dependency.name) {
                messages.append("\(target.name) depends on \(dependency.name), which does not stand above it")
            }
            earlier.insert(target.name)
        }
        return messages
    }

    private func impureDependencies() -> [String] {
        let allowed = Self.pure.union(Self.usableByPure)
        var messages: [String] = []
        for target in graph.targets where Self.pure.contains(target.name) {
            for dependency in target.dependencies where !allowed.contains(dependency.name) {
                messages.append("\(target.name) is pure, and may not depend on \(dependency.name)")
            }
        }
        return messages
    }

    private func exceededLinkLimits() -> [String] {
        var messages: [String] = []
        for limit in Self.linkLimits {
            for target in limit.targets.compactMap(graph.target(named:)) {
                for dependency in graph.transitiveDependencies(of: target) where !permits(limit, dependency) {
                    messages.append("\(target.name) may not link \(dependency.name): \(limit.reason)")
                }
            }
        }
        return messages
    }

    private func permits(_ limit: LinkLimit, _ dependency: PackageGraph.Dependency) -> Bool {
        if let package = dependency.package { return limit.packages?.contains(package) ?? true }
        let path = graph.target(named: dependency.name)?.path ?? ""
        if limit.excludedPaths.contains(where: path.hasPrefix) { return false }
        return limit.modules?.contains(dependency.name) ?? true
    }

    /// Returns `Base` for `public import Base` and for `import struct Base.Mailbox`, and nil for a line without one.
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
