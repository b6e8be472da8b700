package import ArgumentParser
internal import Base

/// Parses a command line in the syntax of etcd's tools, and rewrites it for swift-argument-parser.
///
/// In that syntax, flags may appear anywhere before `--`, even before the command. `--flag=false` turns a flag off. An
/// option takes the next word as its value, whatever that word begins with. A command may be shortened to a unique
/// prefix, and words need not be UTF-8.
package struct Invocation {
    /// The parts of the syntax that differ between `martletctl` and `martletutl`.
    package struct Syntax: Sendable {
        /// The type that declares the flags that every command accepts.
        package var globals: any ParsableArguments.Type
        /// Maps the one-letter name of an option to its long name.
        package var letters: [Character: String]

        package init(globals: any ParsableArguments.Type, letters: [Character: String]) {
            self.globals = globals
            self.letters = letters
        }
    }

    private enum Kind {
        case flag, `switch`, number, list, text
    }

    package private(set) var command: any ParsableCommand.Type
    package private(set) var path: [String] = []
    /// The flags and options with their long names, in the order given.
    package private(set) var settings: [(name: String, value: String)] = []
    package private(set) var operands: [[UInt8]] = []
    /// The number of operands before `--`, or nil if there is no `--`.
    package private(set) var terminator: Int?
    /// The flags on the command line by their long names, `help` included, each with the number of operands before it.
    package private(set) var flagPlaces: [(name: String, operandsBefore: Int)] = []
    package private(set) var wantsHelp: Bool = false
    private let syntax: Syntax
    private var kinds: [String: Kind]
    /// The names of the settings that come from variables.
    private var inherited: Set<String> = []

    package init(_ words: [[UInt8]], root: any ParsableCommand.Type, syntax: Syntax) throws {
        self.syntax = syntax
        command = root
        kinds = Self.kinds(of: syntax.globals)
        var flags: ArraySlice<[UInt8]> = try findCommand(in: words[...])[...]
        if let usual = command.configuration.defaultSubcommand, !wantsHelp,
            !flags.contains(Array("--help".utf8)), !flags.contains(Array("-h".utf8))
        {
            command = usual
            path.append(usual._commandName)
        }
        kinds.merge(Self.kinds(of: command)) { $1 }
        while let word = flags.popFirst() {
            if word == Array("--".utf8) {
                terminator = operands.count
                operands += flags
                break
            }
            if Self.isFlag(word) { try read(word, &flags) } else { operands.append(word) }
        }
        guard wantsHelp || operands.isEmpty || command.configuration.subcommands.isEmpty else {
            throw CommandFailure(.failed, "the whole name of the command must come before --")
        }
    }

    package func has(_ name: String) -> Bool { settings.contains { $0.name == name } }

    /// Returns whether the setting `name` was given as a flag, and not by a variable.
    package func isOnCommandLine(_ name: String) -> Bool { has(name) && !inherited.contains(name) }

    /// The names of the given settings that every command accepts, in the order given.
    package var globalSettings: [String] {
        let globals: [String: Kind] = Self.kinds(of: syntax.globals)
        return settings.map(\.name).filter { globals[$0] != nil }
    }

    /// Takes the global flags from variables such as `ETCDCTL_DIAL_TIMEOUT`.
    package mutating func readEnvironment(_ environment: [String: String], prefix: String) throws {
        guard environment.keys.contains(where: { $0.hasPrefix(prefix) }) else { return }
        for name in Self.kinds(of: syntax.globals).keys.sorted() {
            let variable: String = prefix + name.uppercased().replacing("-", with: "_")
            guard let value = environment[variable] else { continue }
            guard !has(name) else {
                throw CommandFailure(
                    .failed,
                    "conflicting environment variable is shadowed by corresponding command-line flag: unset "
                        + "\(variable), or leave out --\(name)")
            }
            if value.isEmpty { continue }
            try set(name, value)
            inherited.insert(name)
        }
    }

    /// The rewritten command line, to be passed to `parseAsRoot`.
    package var arguments: [String] { path + (commandArguments ?? ["--help"]) }

    /// The part of the rewritten command line that follows the command's name; nil if help is to be shown.
    var commandArguments: [String]? {
        if wantsHelp || !command.configuration.subcommands.isEmpty { return nil }
        var values: [String: String] = [:]
        for (name, value) in settings {
            values[name] = kinds[name] == .list ? values[name].map { "\($0),\(value)" } ?? value : value
        }
        let options: [String] = values.sorted { $0.key < $1.key }.flatMap { name, value in
            if kinds[name] == .flag { return value == "true" ? ["--\(name)"] : [] }
            return value.isEmpty ? ["--\(name)", ""] : ["--\(name)=\(value)"]
        }
        return options + (operands.isEmpty ? [] : ["--"] + operands.map { Bytes($0).argument })
    }

    private static func isFlag(_ word: [UInt8]) -> Bool { word.count > 1 && word[0] == UInt8(ascii: "-") }

    /// Finds the subcommand that `words` name, and sets `command` and `path`.
    /// - Returns: the remaining words.
    private mutating func findCommand(in words: ArraySlice<[UInt8]>) throws -> [[UInt8]] {
        var words = words
        var others: [[UInt8]] = []
        while case let children = command.configuration.subcommands, !children.isEmpty, let word = words.popFirst() {
            let text: String = String(decoding: word, as: UTF8.self)
            if text == "--" { return others + [word] + words }
            if Self.isFlag(word) {
                others.append(word)
                if text.contains("=") || (!text.hasPrefix("--") && word.count > 2) { continue }
                // The flag may belong to a subcommand that is named later, as in `endpoint --cluster status`.
                let name: String =
                    text.last.flatMap { text.count == 2 ? syntax.letters[$0] : nil } ?? String(text.dropFirst(2))
                let kind: Kind? = kinds[name] ?? children.lazy.compactMap { Self.kinds(of: $0)[name] }.first
                let standsAlone: Bool = kind == .flag || kind == .switch || ["--help", "-h"].contains(text)
                if !standsAlone, let value = words.popFirst() { others.append(value) }
            } else if text == "help", path.isEmpty {
                wantsHelp = true
            } else {
                let begun: [any ParsableCommand.Type] = children.filter { $0._commandName.hasPrefix(text) }
                guard let child = begun.count == 1 ? begun[0] : begun.first(where: { $0._commandName == text }) else {
                    let names: String = children.map { $0._commandName }.joined(separator: ", ")
                    throw CommandFailure(.failed, "unknown command \(text.debugDescription); there are: \(names)")
                }
                command = child
                path.append(child._commandName)
            }
        }
        return others + words
    }

    private mutating func read(_ word: [UInt8], _ rest: inout ArraySlice<[UInt8]>) throws {
        let name: String
        var value: ArraySlice<UInt8>?
        if word[1] == UInt8(ascii: "-") {
            let end: Int = word.firstIndex(of: UInt8(ascii: "=")) ?? word.count
            name = String(decoding: word[2..<end], as: UTF8.self)
            if end < word.count { value = word[(end + 1)...] }
        } else {
            let letter: Character = Character(Unicode.Scalar(word[1]))
            // A longer word that begins with `-h` is no request for help, which would succeed and do nothing.
            guard let long = letter == "h" && word.count == 2 ? "help" : syntax.letters[letter] else {
                let shown: String = word.count > 2 ? "-\(letter)…" : "-\(letter)"
                throw CommandFailure(
                    .failed, "unknown shorthand flag \(shown); put -- before a key or value that begins with a dash")
            }
            name = long
            if word.count > 2 { value = word[(word[2] == UInt8(ascii: "=") ? 3 : 2)...] }
        }
        flagPlaces.append((name, operands.count))
        if name == "help" {
            guard value == nil else { throw CommandFailure(.failed, "--help takes no value") }
            wantsHelp = true
            return
        }
        guard let kind = kinds[name] else {
            throw CommandFailure(
                .failed, "unknown flag: --\(name); see `\((path + ["--help"]).joined(separator: " "))`")
        }
        if value == nil { value = kind == .flag || kind == .switch ? Array("true".utf8)[...] : rest.popFirst()?[...] }
        guard let value else { throw CommandFailure(.failed, "flag needs an argument: --\(name)") }
        try set(name, Bytes(Array(value)).argument)
    }

    private mutating func set(_ name: String, _ text: String) throws {
        let value: String? =
            switch kinds[name] {
            case .flag, .switch: GoLiteral.bool(text).map { "\($0)" }
            case .number: GoLiteral.integer(text, as: Int128.self).map { "\($0)" }
            default: text
            }
        guard let value else {
            throw CommandFailure(.failed, "invalid argument \(text.debugDescription) for --\(name)")
        }
        settings.append((name, value))
    }

    /// Finds the name and kind of each flag of `type` by reflection. A property `dataDir` is the flag `--data-dir`.
    private static func kinds(of type: any ParsableArguments.Type) -> [String: Kind] {
        var kinds: [String: Kind] = [:]
        for case (let label?, let wrapper) in Mirror(reflecting: type.init()).children {
            let name: String = label.dropFirst().map { $0.isUppercase ? "-\($0.lowercased())" : "\($0)" }.joined()
            switch wrapper {
            case is Flag<Bool>: kinds[name] = .flag
            case is Option<Switch>: kinds[name] = .switch
            case is Option<Int64>, is Option<UInt64>: kinds[name] = .number
            case is Option<CommaList>, is Option<CommaList?>: kinds[name] = .list
            case is any AnyOption: kinds[name] = .text
            case let group as any AnyOptionGroup: kinds.merge(Self.kinds(of: group.members)) { $1 }
            default: break
            }
        }
        return kinds
    }
}

/// The value of an option that takes a comma-separated list. If the option is repeated, the lists are joined.
package struct CommaList: ExpressibleByArgument, Sendable {
    package let values: [String]

    package init(argument: String) { values = argument.split(separator: ",").map { String($0).trimmingWhitespace } }

    package var defaultValueDescription: String { values.joined(separator: ",") }
}

private protocol AnyOption {}
extension Option: AnyOption {}

private protocol AnyOptionGroup { var members: any ParsableArguments.Type { get } }
extension OptionGroup: AnyOptionGroup {
    fileprivate var members: any ParsableArguments.Type { Value.self }
}
