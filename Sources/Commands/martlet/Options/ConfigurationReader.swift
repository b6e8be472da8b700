package import Base
package import MartletServerCore

/// Builds the server's configuration from flags, environment variables and a configuration file, by etcd's rules: a
/// file replaces all other settings, a variable applies if its flag is not given, and setting both a flag and its
/// variable is an error. Unlike etcd, it never silently ignores a security setting: see ``IgnoredProtections``.
package struct ConfigurationReader {
    /// A message to log when the logger has been created.
    package struct Note: Sendable, Equatable {
        package var isWarning: Bool
        package var message: String
        package var fields: [String: String]
    }

    package typealias ReadError = ValueError

    package enum Result: Sendable, Equatable {
        case help
        case version
        case serve(ServerConfiguration, [Note])
    }

    private var configuration = ServerConfiguration()
    private var notes: [Note] = []
    /// The values that have been set explicitly, keyed by the names of their flags.
    private var values: [String: FlagValue] = [:]

    /// Reads and validates all settings, and returns what the process should do.
    /// - Parameters:
    ///   - arguments: the command line without the program's name.
    ///   - environment: the name and value of each environment variable.
    ///   - readFile: returns the text of a file, or throws an error of the form `open <path>: <reason>`.
    package static func read(
        arguments: [String], environment: [(name: String, value: String)],
        readFile: (String) throws(ReadError) -> String
    ) throws(Refusal) -> Result {
        let line = try ParsedArguments(arguments)
        if line.wantsHelp { return .help }
        if line.wantsVersion { return .version }
        if let word = line.positional { throw .invalid("'\(word)' is not a valid flag") }
        var reader = ConfigurationReader()
        try reader.setDefaults()
        for name in line.ignored {
            reader.note(warning: true, "ignored a flag from before 3.0; remove it", ["flag": "--\(name)"])
        }
        let fromEnvironment = environment.first { $0.name == "ETCD_CONFIG_FILE" && !$0.value.isEmpty }?.value
        if let path = line.configFile ?? fromEnvironment {
            let keys: [YAMLText.Key] = try reader.readFile(path, readFile)
            try reader.checkProtections(keys, path: path, line, environment)
        } else {
            try reader.readFlags(line)
            try reader.readEnvironment(environment, line)
        }
        do throws(ValueError) {
            try reader.configuration.validateLogging()
            try reader.configuration.validate(fromFile: line.configFile ?? fromEnvironment != nil)
        } catch {
            throw .invalid(error.description)
        }
        for gate in reader.configuration.featureGates.withoutEffect {
            reader.note(warning: true, "this feature gate of etcd has no effect on Martlet", ["feature-gate": gate])
        }
        return .serve(reader.configuration, reader.notes)
    }

    private mutating func note(warning: Bool, _ message: String, _ fields: [String: String]) {
        notes.append(Note(isWarning: warning, message: message, fields: fields))
    }

    private mutating func setDefaults() throws(Refusal) {
        for flag in FlagTable.all {
            guard case .active(let store) = flag.support else { continue }
            // The default of --initial-cluster depends on other flags.
            if flag.name == "initial-cluster" { continue }
            do throws(ValueError) {
                store(&configuration, try flag.kind.parseOrUnset(flag.defaultText))
            } catch {
                preconditionFailure("default of --\(flag.name): \(error)")
            }
        }
    }

    private mutating func readFlags(_ line: ParsedArguments) throws(Refusal) {
        for setting in line.settings {
            guard let flag = FlagTable.flag(named: setting.name) else { continue }
            do throws(ValueError) {
                try store(flag, setting.text, as: "--\(flag.name)")
            } catch {
                throw .invalid(error.description)
            }
        }
    }

    private mutating func readEnvironment(
        _ environment: [(name: String, value: String)], _ line: ParsedArguments
    ) throws(Refusal) {
        let given = Set(line.settings.map { Flag.variable(of: $0.name) })
        for variable in environment where given.contains(variable.name) {
            throw .fatal(
                "conflicting environment variable is shadowed by corresponding command-line flag "
                    + "(either unset environment variable or disable flag))",
                ["environment-variable": variable.name])
        }
        let flags = Dictionary(uniqueKeysWithValues: FlagTable.known.map { ($0.variable, $0) })
        for (name, value) in environment.sorted(by: { $0.name < $1.name }) where name.hasPrefix("ETCD_") {
            guard let flag = flags[name] else {
                note(
                    warning: true, "unrecognized environment variable",
                    ["environment-variable": "\(name)=\(Self.loggable(value, of: name))"])
                continue
            }
            // An empty variable counts as unset.
            if value.isEmpty { continue }
            do throws(ValueError) {
                try store(flag, value, as: name)
            } catch {
                throw .invalid(error.description)
            }
            note(
                warning: false, "recognized and used environment variable",
                ["variable-name": name, "variable-value": Self.loggable(value, of: name)])
        }
    }

    private static func loggable(_ value: String, of variable: String) -> String {
        variable.contains("PASSWORD") || variable == "ETCD_DISCOVERY_USER" ? "***" : value
    }

    /// The command line without passwords, for the log.
    package static func loggable(_ arguments: [String]) -> [String] {
        var hidesNext = false
        return arguments.map { argument in
            if hidesNext {
                hidesNext = false
                return "***"
            }
            let parts = argument.split(separator: "=", maxSplits: 1)
            let variable = Flag.variable(of: String((parts.first ?? "").drop { $0 == "-" }))
            guard argument.hasPrefix("-"), loggable("", of: variable) != "" else { return argument }
            hidesNext = parts.count == 1
            return hidesNext ? argument : "\(parts[0])=***"
        }
    }

    /// Refuses security settings that would have no effect when a configuration file is used. They may be keys in the
    /// file, flags or environment variables. `--initial-root-password-file` is not refused, because it takes effect
    /// even alongside a file.
    private mutating func checkProtections(
        _ keys: [YAMLText.Key], path: String, _ line: ParsedArguments, _ environment: [(name: String, value: String)]
    ) throws(Refusal) {
        do throws(ValueError) {
            let protections: IgnoredProtections = IgnoredProtections(
                configuration: configuration, inEffect: values, path: path)
            try protections.check(keys)
            for flag in IgnoredProtections.flags {
                let given: (text: String, origin: String)? =
                    line.settings.last { $0.name == flag.name }.map { ($0.text, "--\(flag.name)") }
                    ?? environment.last { $0.name == flag.variable }.map { ($0.value, $0.name) }
                guard let given else { continue }
                if flag.name != "initial-root-password-file" {
                    try protections.check(flag, given.text, origin: given.origin)
                } else if configuration.initialRootPasswordFile.isEmpty {
                    try store(flag, given.text, as: given.origin)
                }
            }
        } catch {
            throw .invalid(error.description)
        }
    }

    /// Applies the settings of a configuration file.
    /// - Returns: all keys that are written in the file, including those without effect.
    private mutating func readFile(
        _ path: String, _ readFile: (String) throws(ValueError) -> String
    ) throws(Refusal) -> [YAMLText.Key] {
        let file: YAMLText
        do throws(ValueError) {
            file = try ConfigurationFile.parse(readFile(path), path: path)
            for entry in try ConfigurationFile.entries(of: file.root, path: path) {
                guard let flag = entry.flag else {
                    // An unknown key only gets a warning: etcd ignores such keys, and its own example file has keys of
                    // removed settings.
                    note(
                        warning: true, "unrecognized key in the configuration file",
                        ["path": path, "key": entry.key])
                    continue
                }
                let origin = "\"\(entry.key)\" in configuration file \(path)"
                guard let (value, text) = try entry.value(for: flag, origin: origin) else { continue }
                try store(flag, value, written: text, as: origin)
            }
        } catch {
            throw .invalid(error.description)
        }
        note(
            warning: false,
            "loaded server configuration, other configuration command line flags and environment variables will be "
                + "ignored if provided", ["path": path])
        return file.keys
    }

    /// Parses `text` as the value of `flag`, and applies it to the configuration.
    /// - Parameter origin: the setting as written by the operator, for error messages.
    private mutating func store(_ flag: Flag, _ text: String, as origin: String) throws(ValueError) {
        try store(flag, flag.parse(text, origin: origin), written: text, as: origin)
    }

    private mutating func store(
        _ flag: Flag, _ value: FlagValue, written text: String, as origin: String
    ) throws(ValueError) {
        let deprecation = FlagTable.deprecations[flag.name]
        if let deprecation { note(warning: true, deprecation, [:]) }
        if flag.kind == .allowList, case .list(let names) = value, names.map(\.trimmingWhitespace) == [""] {
            note(
                warning: true, "this allow-list is empty, so it admits no name; remove it to admit all",
                ["setting": origin])
        }
        switch flag.support {
        case .active(let store):
            store(&configuration, value)
            configuration.explicit.insert(flag.name)
            values[flag.name] = value
        case .withoutEffect:
            let isDefault = try value == flag.kind.parse(flag.defaultText)
            if isDefault || deprecation != nil { return }
            note(
                warning: true, "this setting of etcd has no effect on Martlet",
                ["setting": origin, "value": text, "meaning": flag.summary])
        case .unsupported:
            guard value == (try flag.kind.parse(flag.defaultText)) else {
                let byDefault = flag.defaultText.isEmpty ? "unset" : flag.defaultText
                throw ValueError(
                    "\(origin) is a setting of etcd that Martlet does not support; remove it, or leave it at its "
                        + "default (\(byDefault))")
            }
        }
    }
}
