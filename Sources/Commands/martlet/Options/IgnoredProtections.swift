internal import Base
internal import MartletServerCore

/// Finds security settings that the operator has written but that would have no effect, so that the server can refuse
/// to start.
///
/// etcd ignores a key that is misspelt or in the wrong place, the first of two equal keys, and all YAML documents but
/// the first. Tools that manage etcd rely on that for most keys. For a security setting it would leave a port
/// unprotected. A stray key is harmless if the member is at least as protected as the key asks for.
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

    /// The configuration that the file has produced.
    var configuration: ServerConfiguration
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
            // A key outside the `*-transport-security` sections is checked as a client setting.
            let isAboutPeers: Bool = section != nil && followsPeers
            if section != nil || names.count == 1, let flag = fileReplacedByAutoTLS(name, isAboutPeers: isAboutPeers) {
                try check(key.value, of: flag, at: place)
            }
            guard let flag = Self.flag(meantBy: name, isAboutPeers: isAboutPeers) else {
                let isInSection: Bool = names.dropLast().last?.hasSuffix("transportsecurity") == true
                if isInSection, !isHarmless(name, key.value, inSectionOfPeers: isAboutPeers) {
                    throw ValueError("\(place) is no security setting, and would be ignored; correct or remove it")
                }
                continue
            }
            // etcd 3.3 trusted the authorities of both `ca-file` and `trusted-ca-file`. The second alone admits fewer.
            if ["cafile", "peercafile"].contains(name), isTurnedOn(flag) { continue }
            try check(key.value, of: flag, at: place)
            // A key after the peers' section may have lost its indentation, if that section sets up TLS and lacks it.
            let peers: SecurityOptions = configuration.peerSecurity
            if section == nil, followsPeers, peers.hasCertificate || peers.autoTLS,
                let peerFlag = Self.flag(meantBy: name, isAboutPeers: true), !isTurnedOn(peerFlag)
            {
                try check(key.value, of: peerFlag, at: place)
            }
        }
    }

    /// Throws if a security flag or environment variable would be ignored because a configuration file is used. There
    /// is no error if the file turns on the same protection, even with another value.
    func check(_ flag: Flag, _ text: String, origin: String) throws(ValueError) {
        if text.isEmpty || isTurnedOn(flag) { return }
        if provides(try flag.parse(text, origin: origin), of: flag) { return }
        throw ValueError(
            "\(origin) would be ignored beside the configuration file \(path); set \"\(flag.fileKey)\" there")
    }

    private func check(_ node: YAMLValue, of flag: Flag, at place: String) throws(ValueError) {
        let entry: ConfigurationFile.Entry = ConfigurationFile.Entry(key: flag.fileKey, node: node)
        var asked: FlagValue? = try? entry.value(for: flag, origin: place)?.value
        // Nothing checks the type of an ignored key, so it may have a value such as a quoted "true".
        if asked == nil, case .scalar(_, let text) = node { asked = try? flag.parse(text, origin: place) }
        if let asked, provides(asked, of: flag) { return }
        let levels: [Substring] = flag.fileKey.split(separator: ".")
        let wanted: String =
            levels.count == 1
            ? "\"\(flag.fileKey)\" without indentation" : "\"\(levels[1])\" indented below one \"\(levels[0])\""
        throw ValueError("\(place) would be ignored; remove it, or write it once, in the first document, as \(wanted)")
    }

    /// Returns the flag of the certificate or the private key that `name` stands for, if auto TLS would silently put a
    /// self-signed certificate in its place.
    private func fileReplacedByAutoTLS(_ name: String, isAboutPeers: Bool) -> Flag? {
        let flags: [Substring: String] = ["certfile": "cert-file", "keyfile": "key-file"]
        guard let flag = flags[name.trimmingPrefix("peer")] else { return nil }
        let isOfPeers: Bool = isAboutPeers || name.hasPrefix("peer")
        let options: SecurityOptions = (isOfPeers ? configuration.peerPort : configuration.clientPort).options
        guard options.autoTLS, !options.hasCertificate else { return nil }
        return FlagTable.flag(named: isOfPeers ? "peer-" + flag : flag)
    }

    /// Returns whether the file gives `flag` a value that protects the member.
    private func isTurnedOn(_ flag: Flag) -> Bool {
        inEffect[flag.name].map { Self.protects($0, as: flag) } ?? false
    }

    /// Returns whether the member is at least as protected as it would be with the value `asked` for `flag`.
    private func provides(_ asked: FlagValue, of flag: Flag) -> Bool {
        if asked == inEffect[flag.name] || !Self.protects(asked, as: flag) { return true }
        switch (flag.name, asked) {
        case ("client-cert-auth", _): return configuration.clientPort.requiresCertificates
        case ("peer-client-cert-auth", _): return configuration.peerPort.requiresCertificates
        // Only version 1.3 is above the default, however its name is spelt.
        case ("tls-min-version", .text(let version)): return !version.hasSuffix("3") || isTurnedOn(flag)
        // An empty list of origins admits none, whereas the other lists admit everything while they are empty.
        case ("cors", .list(let origins)): return configuration.corsOrigins.allSatisfy { origins.contains($0) }
        case (_, .list(let names)):
            guard case .list(let allowed)? = inEffect[flag.name] else { return false }
            return !allowed.isEmpty && allowed.allSatisfy { names.contains($0) }
        default: return false
        }
    }

    /// Returns whether a key in a `*-transport-security` section, which names none of the security flags, can be
    /// ruled out as a request for a protection that the port lacks.
    private func isHarmless(_ name: String, _ value: YAMLValue, inSectionOfPeers: Bool) -> Bool {
        if Self.isKnown(name, inSectionOfPeers: inSectionOfPeers) { return true }
        let port: PortSecurity = inSectionOfPeers ? configuration.peerPort : configuration.clientPort
        if FlagTable.known.contains(where: { Self.letters($0.name[...]) == name }) { return true }
        // The key is unknown, so only its value tells what it asks for. The demand for certificates is the only
        // protection that is a switch.
        switch value {
        case .scalar(.bool(true), _), .scalar(.text, "true"): return port.requiresCertificates
        case .scalar(_, let text): return text == port.options.trustedCAFile
        case .sequence, .mapping: return false
        }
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
        if name.hasPrefix("peer") { return flag(meantBy: String(name.dropFirst("peer".count)), isAboutPeers: true) }
        // The two most important settings, the trusted CA file and client certificate auth, are recognized in other
        // spellings too.
        let namesAuthorities: Bool = name.contains("trustedca") || name.contains("cert") && name.contains("authorit")
        guard namesAuthorities || name.contains("cert") && name.contains("auth") else { return nil }
        return flag(
            meantBy: namesAuthorities ? "trustedcafile" : "clientcertauth",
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
