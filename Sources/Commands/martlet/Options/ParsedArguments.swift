internal import Base

/// The server's command line, parsed in the syntax of Go's `flag` package. `-x` is the same as `--x`. A value is given
/// as `--x=v` or `--x v`, and a boolean as `--x` or `--x=false`. The flags end at `--`, or at the first word that is
/// not a flag.
package struct ParsedArguments: Sendable, Equatable {
    package struct Setting: Sendable, Equatable {
        package var name: String
        package var text: String
    }

    package var settings: [Setting] = []
    /// The names of the given flags that date from before etcd 3.0, and are ignored.
    package var ignored: [String] = []
    package var wantsHelp = false
    package var wantsVersion = false
    package var configFile: String?
    /// The first word that is not a flag, if there is one.
    package var positional: String?

    /// - Parameter arguments: the command line without the program's name.
    /// - Throws: a `Refusal` with etcd's error text and exit code 2.
    package init(_ arguments: [String]) throws(Refusal) {
        var rest = arguments[...]
        while let word = rest.first {
            guard word.hasPrefix("-"), word != "-" else {
                positional = word
                return
            }
            rest.removeFirst()
            if word == "--" {
                positional = rest.first
                return
            }
            let body = word.dropFirst(word.hasPrefix("--") ? 2 : 1)
            guard let first = body.first, first != "-", first != "=" else {
                throw .usage("bad flag syntax: \(word)")
            }
            let parts = body.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            try read(String(parts[0]), value: parts.count > 1 ? String(parts[1]) : nil, &rest)
        }
    }

    private mutating func read(
        _ name: String, value: String?, _ rest: inout ArraySlice<String>
    ) throws(Refusal) {
        switch name {
        case "help", "h":
            wantsHelp = true
        case "version":
            wantsVersion = try Self.boolean(name, value)
        case "config-file":
            let path: String = try Self.value(name, value, &rest)
            configFile = path.isEmpty ? nil : path
        case let name where FlagTable.ignored.contains(name):
            if value == nil && !FlagTable.ignoredBooleans.contains(name) { _ = try Self.value(name, nil, &rest) }
            ignored.append(name)
        default:
            guard let flag = FlagTable.flag(named: name) else { throw Self.unknown(name) }
            let text = flag.kind == .bool ? value ?? "true" : try Self.value(name, value, &rest)
            do throws(ValueError) {
                _ = try flag.kind.parse(text)
            } catch {
                let what = flag.kind == .bool ? "boolean value \"\(text)\" for" : "value \"\(text)\" for flag"
                throw .usage("invalid \(what) -\(name): \(error)")
            }
            settings.append(Setting(name: name, text: text))
        }
    }

    private static func value(
        _ name: String, _ value: String?, _ rest: inout ArraySlice<String>
    ) throws(Refusal) -> String {
        if let value { return value }
        guard let next = rest.popFirst() else { throw .usage("flag needs an argument: -\(name)") }
        return next
    }

    private static func boolean(_ name: String, _ value: String?) throws(Refusal) -> Bool {
        guard let value else { return true }
        do throws(ValueError) {
            return try FlagKind.bool.parse(value) == .bool(true)
        } catch {
            throw .usage("invalid boolean value \"\(value)\" for -\(name): \(error)")
        }
    }

    private static func unknown(_ name: String) -> Refusal {
        let words = "flag provided but not defined: -\(name)"
        let stem = "experimental-"
        if name.hasPrefix(stem) {
            let successor = String(name.dropFirst(stem.count))
            let hint = FlagTable.flag(named: successor) != nil ? "use --\(successor)" : "see --feature-gates"
            return .usage("\(words) (etcd 3.7 removed its experimental flags; \(hint))")
        }
        if name == "discovery" || name == "discovery-proxy" {
            return .usage("\(words) (etcd 3.7 removed v2 discovery)")
        }
        return .usage(words)
    }
}

/// Why the process refuses to start, and how it reports that.
package enum Refusal: Error, Sendable, Equatable {
    /// The process prints the reason and a short usage to standard error, and exits with code 2.
    case usage(String)
    /// The process logs `failed to verify flags` with the reason, and exits with code 1.
    case invalid(String)
    /// The process logs a fatal message with these fields, and exits with code 1.
    case fatal(String, [String: String])

    package var exitCode: Int32 {
        if case .usage = self { 2 } else { 1 }
    }
}
