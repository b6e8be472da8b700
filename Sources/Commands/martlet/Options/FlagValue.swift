package import Base
package import MartletServerCore

/// The kinds of value that flags take, with Go's notation for each.
package enum FlagKind: Sendable, Equatable {
    case bool
    case unsigned
    case unsigned32
    case signed
    case duration
    case text
    /// A comma-separated list of strings.
    case list
    /// A comma-separated list of allowed names. As in etcd, a text without any name becomes one blank name, because an
    /// empty list would allow everything.
    case allowList
    /// A comma-separated list of URLs. As in etcd, an empty text keeps the previous value.
    case urls
    /// A comma-separated list of URLs that may be empty.
    case urlsOrNone
    case choice([String])
    /// A comma-separated list of `Name=true|false` for known feature gates.
    case gates

    /// The name of the kind in help and errors.
    package var name: String {
        switch self {
        case .bool: "bool"
        case .unsigned: "uint"
        case .unsigned32: "uint32"
        case .signed: "int"
        case .duration: "duration"
        case .text: "string"
        case .list, .allowList: "list"
        case .gates: "Name=bool list"
        case .urls, .urlsOrNone: "URL list"
        case .choice(let values): values.joined(separator: "|")
        }
    }

    package func parse(_ text: String) throws(ValueError) -> FlagValue {
        switch self {
        case .bool:
            guard let value = GoLiteral.bool(text) else { throw ValueError("parse error") }
            return .bool(value)
        case .unsigned:
            guard let value = GoLiteral.integer(text, as: UInt64.self) else { throw ValueError("parse error") }
            return .unsigned(value)
        case .unsigned32:
            guard let value = GoLiteral.integer(text, as: UInt32.self) else { throw ValueError("parse error") }
            return .unsigned(UInt64(value))
        case .signed:
            guard let value = GoLiteral.integer(text, as: Int64.self) else { throw ValueError("parse error") }
            return .signed(value)
        case .duration:
            guard let value = GoDuration.parse(text) else { throw ValueError("parse error") }
            return .duration(value)
        case .text:
            return .text(text)
        case .list:
            return .list(text.isEmpty ? [] : text.split(separator: ",").map { String($0).trimmingWhitespace })
        case .allowList:
            let names: [String] = text.split(separator: ",").map { String($0).trimmingWhitespace }
                .filter { !$0.isEmpty }
            return .list(names.isEmpty ? [String(text.prefix { $0 != "," })] : names)
        case .gates:
            return .gates(try FeatureGates(text.isEmpty ? [] : text.split(separator: ",").map(String.init)))
        case .urls, .urlsOrNone:
            do { return .urls(text.isEmpty ? [] : try ServerURL.list(text)) } catch {
                throw ValueError(error.description)
            }
        case .choice(let values):
            guard let value = values.first(where: { $0 == text.lowercased() }) else {
                throw ValueError("invalid value \"\(text)\"")
            }
            return .text(value)
        }
    }

    /// Parses a text in which the empty string means "not set", as it does in a flag's default.
    package func parseOrUnset(_ text: String) throws(ValueError) -> FlagValue {
        self == .allowList && text.isEmpty ? .list([]) : try parse(text)
    }
}

/// The parsed value of a flag. The flag's `FlagKind` determines the case.
package enum FlagValue: Sendable, Equatable {
    case bool(Bool)
    case unsigned(UInt64)
    case signed(Int64)
    case duration(Duration)
    case text(String)
    case list([String])
    case urls([ServerURL])
    case gates(FeatureGates)
}
