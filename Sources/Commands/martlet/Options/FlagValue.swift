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
    /// Comma separated.
    case list
    /// Comma separated names of what is allowed. A text without any name is one blank name, as in etcd: an empty list
    /// would allow everything.
    case allowList
    /// Comma separated; as in etcd an empty text keeps the previous value.
    case urls
    /// Comma separated, or empty.
    case urlsOrNone
    case choice([String])
    /// Comma separated `Name=true|false` of known gates.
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

    /// Parses a text that is empty where nothing is set, as a default is.
    package func parseOrUnset(_ text: String) throws(ValueError) -> FlagValue {
        self == .allowList && text.isEmpty ? .list([]) : try parse(text)
    }
}

/// A parsed value; the flag's kind says which one it is.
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
