public import Configuration
public import MartletClient

extension EtcdClient.Configuration {
    /// Reads the settings of a client; those that are missing keep their defaults.
    ///
    /// | key | type | sets |
    /// |---|---|---|
    /// | `endpoints` | strings | `endpoints` |
    /// | `timeoutMs`, `membershipIntervalMs` | integer | `timeout`, `membershipInterval` |
    /// | `keepalive.intervalMs`, `keepalive.timeoutMs` | integer | `keepaliveInterval`, `keepaliveTimeout` |
    /// | `maxRequestBytes`, `maxResponseBytes` | integer | the same |
    /// | `auth.user` with `auth.password`, or `auth.token` | string | `credentials` |
    /// | `tls.caFile`, `tls.certificateFile`, `tls.keyFile`, `tls.serverName` | string | `tls`, and turn it on |
    /// | `tls.enabled` | Boolean | `tls`, for a client that needs none of those |
    ///
    /// An empty string counts as missing, and an interval of 0 means never. With `reader.scoped(to: "etcd")` and the
    /// environment as the provider, `endpoints` and `timeoutMs` are read from `ETCD_ENDPOINTS` and `ETCD_TIMEOUT_MS`.
    /// - Throws: `ClientError` for a value of the wrong type, or values that contradict each other.
    public init(reading reader: ConfigReader) throws {
        let values = Values(reader: reader)
        self.init()
        endpoints = try values.list("endpoints") ?? endpoints
        timeout = try values.time("timeoutMs") ?? timeout
        keepaliveTimeout = try values.time("keepalive.timeoutMs") ?? keepaliveTimeout
        if let time = try values.time("keepalive.intervalMs") { keepaliveInterval = time > .zero ? time : nil }
        if let time = try values.time("membershipIntervalMs") { membershipInterval = time > .zero ? time : nil }
        maxRequestBytes = try values.count("maxRequestBytes") ?? maxRequestBytes
        maxResponseBytes = try values.count("maxResponseBytes") ?? maxResponseBytes
        credentials = try values.credentials()
        tls = try values.tls()
    }
}

/// Reads optional settings, and throws for a value of the wrong type. `ConfigReader`'s own optional methods treat such
/// a value as missing, which could silently leave TLS off.
private struct Values {
    let reader: ConfigReader

    func read<Value>(_ key: String, _ required: (ConfigKey) throws -> Value) throws -> Value? {
        do { return try required(ConfigKey(key)) } catch {
            // A missing value is recognized by the error's text, because the library's error types are not public.
            if "\(error)".hasPrefix("Missing required config value") { return nil }
            if (try? reader.requiredString(forKey: ConfigKey(key), isSecret: true)) == "" { return nil }
            throw ClientError(.configuration, "setting \(key): \(error)")
        }
    }

    /// Reads a list of strings. An empty environment variable arrives as a list of one empty string, and counts as
    /// missing.
    func list(_ key: String) throws -> [String]? {
        try read(key) { try reader.requiredStringArray(forKey: $0) }.flatMap { $0 == [""] ? nil : $0 }
    }

    func text(_ key: String, isSecret: Bool = false) throws -> String? {
        try read(key) { try reader.requiredString(forKey: $0, isSecret: isSecret) }.flatMap { $0.isEmpty ? nil : $0 }
    }

    func count(_ key: String) throws -> Int? {
        guard let number = try read(key, { try reader.requiredInt(forKey: $0) }) else { return nil }
        guard number >= 0 else { throw ClientError(.configuration, "setting \(key): \(number) is negative") }
        return number
    }

    func time(_ key: String) throws -> Duration? { try count(key).map { .milliseconds($0) } }

    func credentials() throws -> EtcdClient.Credentials? {
        switch (
            try text("auth.user"), try text("auth.password", isSecret: true), try text("auth.token", isSecret: true)
        ) {
        case (nil, nil, let token): token.map { .token($0) }
        case (let user?, let password?, nil): .password(user: user, password: password)
        default: throw ClientError(.configuration, "settings: give either auth.user and auth.password, or auth.token")
        }
    }

    func tls() throws -> EtcdClient.TLS? {
        var tls = try EtcdClient.TLS(
            trustedAuthoritiesFile: text("tls.caFile"), certificateFile: text("tls.certificateFile"),
            keyFile: text("tls.keyFile"))
        tls.serverName = try text("tls.serverName")
        let isImplied = [tls.trustedAuthoritiesFile, tls.certificateFile, tls.keyFile, tls.serverName].contains {
            $0 != nil
        }
        let isEnabled = try read("tls.enabled") { try reader.requiredBool(forKey: $0) } ?? isImplied
        guard isEnabled || !isImplied else {
            throw ClientError(.configuration, "settings: tls.enabled is false, and other settings of TLS are given")
        }
        return isEnabled ? tls : nil
    }
}
