internal import Base

/// Finds security settings that the operator has written but that would have no effect, so that the server can refuse
/// to start.
///
/// etcd ignores a key that is misspelt or in the wrong place, the first of two equal keys, and all YAML documents but
/// the first. Tools that manage etcd rely on that for most keys. For a security setting it would leave a port
/// unprotected. A stray key is harmless if it asks for nothing, or for a value that is in effect anyway.
struct IgnoredProtections {
    /// The security flags: if one of them is ignored, the member admits more than its operator wants.
    static let flags: [Flag] = [
        "client-cert-auth", "trusted-ca-file", "client-crl-file", "client-cert-allowed-hostname",
        "peer-client-cert-auth", "peer-trusted-ca-file", "peer-crl-file", "peer-cert-allowed-cn",
        "peer-cert-allowed-hostname", "metrics-trusted-ca-file", "metrics-crl-file", "cipher-suites", "tls-min-version",
        "cors", "host-whitelist", "auth-token", "initial-root-password-file",
    ].compactMap(FlagTable.flag(named:))

    /// The flag that a key stands for under `client-transport-security` and under `peer-transport-security`. The keys
    /// here are lowercased, with everything but letters removed.
    private static let namesInSections: [String: (client: String, peer: String)] = [
        "clientcertauth": ("client-cert-auth", "peer-client-cert-auth"),
        "trustedcafile": ("trusted-ca-file", "peer-trusted-ca-file"),
        // Up to etcd 3.3, `ca-file` did the work of both `client-cert-auth` and `trusted-ca-file`.
        "cafile": ("trusted-ca-file", "peer-trusted-ca-file"),
        "crlfile": ("client-crl-file", "peer-crl-file"),
        "allowedhostname": ("client-cert-allowed-hostname", "peer-cert-allowed-hostname"),
    ]

    /// The values that the file has set, by the names of their flags.
    var inEffect: [String: FlagValue]
    /// The path of the configuration file.
    var path: String

    /// Throws if a key of the configuration file asks for a protection that is not in effect.
    func check(_ keys: [YAMLText.Key]) throws(ValueError) {
        var followsPeers: Bool = false
        for key in keys {
            let names: [String] = key.path.flatMap { $0.split(separator: ".") }.map(Self.letters)
            let section: String? = names.last { $0.contains("transport") }
            // Skip a key that is defined under a YAML anchor outside the `*-transport-security` sections. It is checked
            // where an alias uses the anchor.
            if key.isTemplate, section == nil { continue }
            if let section { followsPeers = section.contains("peer") }
            guard let name = names.last, Self.asksForSomething(key.value) else { continue }
            let written: String = key.path.joined(separator: ".")
            let place: String = "\(written.debugDescription) in line \(key.line) of configuration file \(path)"
            // A key outside the `*-transport-security` sections is checked as a client setting. It is also checked as a
            // key of the preceding section, because it may have lost its indentation.
            let sides: [Bool] = section == nil ? [false, followsPeers] : [followsPeers]
            let meant: [Flag] = sides.compactMap { Self.flag(meantBy: name, isAboutPeers: $0) }
            for flag in meant { try check(key.value, of: flag, at: place) }
            if meant.isEmpty, names.dropLast().last?.hasSuffix("transportsecurity") == true,
                !Self.isKnown(name, inSectionOfPeers: followsPeers)
            {
                throw ValueError("\(place) is no security setting, and would be ignored; correct or remove it")
            }
        }
    }

    /// Throws if a security flag or environment variable would be ignored because a configuration file is used. There
    /// is no error if the file turns on the same protection, even with another value.
    func check(_ flag: Flag, _ text: String, origin: String) throws(ValueError) {
        if let value = inEffect[flag.name], Self.protects(value, as: flag) { return }
        // A trusted CA file alone makes client certificates mandatory, so it stands in for `client-cert-auth`.
        let authority: String = flag.name.replacing("client-cert-auth", with: "trusted-ca-file")
        if case .text(let file)? = inEffect[authority], authority != flag.name, !file.isEmpty { return }
        guard !text.isEmpty, Self.protects(try flag.parse(text, origin: origin), as: flag)
        else { return }
        throw ValueError(
            "\(origin) would be ignored beside the configuration file \(path); set \"\(flag.fileKey)\" there")
    }

    private func check(_ node: YAMLValue, of flag: Flag, at place: String) throws(ValueError) {
        let entry: ConfigurationFile.Entry = ConfigurationFile.Entry(key: flag.fileKey, node: node)
        if let value = try? entry.value(for: flag, origin: place)?.value,
            value == inEffect[flag.name] || !Self.protects(value, as: flag)
        {
            return
        }
        let levels: [Substring] = flag.fileKey.split(separator: ".")
        let wanted: String =
            levels.count == 1
            ? "\"\(flag.fileKey)\" without indentation" : "\"\(levels[1])\" indented below one \"\(levels[0])\""
        throw ValueError("\(place) would be ignored; remove it, or write it once, in the first document, as \(wanted)")
    }

    private static func flag(meantBy name: String, isAboutPeers: Bool) -> Flag? {
        if let meant = namesInSections[name] { return FlagTable.flag(named: isAboutPeers ? meant.peer : meant.client) }
        // The allowed common names of clients have no flag, so look the setting up by its file key.
        if name == "allowedcn" {
            return FlagTable.flag(fileKey: (isAboutPeers ? "peer" : "client") + "-transport-security.allowed-cn")
        }
        if let named = flags.first(where: { letters($0.name[...]) == name || letters($0.variable[...]) == name }) {
            return named
        }
        // The two most important settings, the trusted CA file and client certificate auth, are recognized in other
        // spellings too.
        guard name.contains("trustedca") || name.contains("cert") && name.contains("auth") else { return nil }
        return flag(
            meantBy: name.contains("trustedca") ? "trustedcafile" : "clientcertauth",
            isAboutPeers: isAboutPeers || name.contains("peer"))
    }

    private static func isKnown(_ name: String, inSectionOfPeers: Bool) -> Bool {
        let section: String = inSectionOfPeers ? "peer-transport-security." : "client-transport-security."
        return FlagTable.known.contains { flag in
            flag.fileKey.hasPrefix(section) && letters(flag.fileKey.dropFirst(section.count)) == name
        }
    }

    private static func protects(_ value: FlagValue, as flag: Flag) -> Bool {
        value != (try? flag.kind.parseOrUnset(flag.defaultText)) && value != .list(["*"])
    }

    private static func asksForSomething(_ node: YAMLValue) -> Bool {
        switch node {
        case .scalar(let kind, let text): kind != .null && kind != .bool(false) && !text.isEmpty && text != "false"
        case .sequence(let items): !items.isEmpty
        // The keys inside a mapping are checked separately.
        case .mapping: false
        }
    }

    /// Normalizes a name by dropping what people often get wrong: its letter case, and the separators between its
    /// words.
    private static func letters(_ name: Substring) -> String { name.lowercased().filter(\.isLetter) }
}
