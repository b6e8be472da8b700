internal import Base
package import MartletServerCore

/// The definition of one server flag: its name, the kind of its value, its help text, and where the value is stored.
package struct Flag: Sendable {
    package enum Support: Sendable {
        /// The flag takes effect. The closure stores a value of the flag's kind in the configuration.
        case active(@Sendable (inout ServerConfiguration, FlagValue) -> Void)
        /// The flag tunes internals that only etcd has. Every valid value is accepted, with a warning if it is not the
        /// default.
        case withoutEffect
        /// Martlet does not support the flag, and accepts only etcd's default value.
        case unsupported
    }

    package var name: String
    package var kind: FlagKind
    package var defaultText: String
    /// The flag's key in a configuration file, with nested keys joined by dots. It is empty if a file cannot set the
    /// flag.
    package var fileKey: String
    package var summary: String
    package var support: Support

    /// The flag's environment variable, such as `ETCD_SNAPSHOT_COUNT` for `--snapshot-count`.
    package var variable: String { Flag.variable(of: name) }

    package static func variable(of name: String) -> String {
        "ETCD_" + name.uppercased().replacing("-", with: "_")
    }

    /// Parses a value of this flag.
    /// - Parameter origin: the setting as written by the operator, for error messages.
    func parse(_ text: String, origin: String) throws(ValueError) -> FlagValue {
        do throws(ValueError) { return try kind.parse(text) } catch {
            throw ValueError("invalid value \"\(text)\" for \(origin): \(error)")
        }
    }

    package var isActive: Bool {
        if case .active = support { true } else { false }
    }

    package var isWithoutEffect: Bool {
        if case .withoutEffect = support { true } else { false }
    }
}

/// The flags under one heading of the help text.
package struct FlagSection: Sendable {
    package var title: String
    package var flags: [Flag]
}

extension Flag {
    package typealias Path<Value> = WritableKeyPath<ServerConfiguration, Value> & Sendable

    private static func active(
        _ kind: FlagKind, _ name: String, _ defaultText: String, _ summary: String, _ fileKey: String?,
        _ store: @escaping @Sendable (inout ServerConfiguration, FlagValue) -> Void
    ) -> Flag {
        Flag(
            name: name, kind: kind, defaultText: defaultText, fileKey: fileKey ?? name, summary: summary,
            support: .active(store))
    }

    static func bool(
        _ name: String, _ defaultText: String, _ path: any Path<Bool>, fileKey: String? = nil, _ summary: String
    ) -> Flag {
        active(.bool, name, defaultText, summary, fileKey) {
            if case .bool(let value) = $1 { $0[keyPath: path] = value }
        }
    }

    static func unsigned(
        _ name: String, _ defaultText: String, _ path: any Path<UInt64>, kind: FlagKind = .unsigned, _ summary: String
    ) -> Flag {
        active(kind, name, defaultText, summary, nil) {
            if case .unsigned(let value) = $1 { $0[keyPath: path] = value }
        }
    }

    static func signed(_ name: String, _ defaultText: String, _ path: any Path<Int64>, _ summary: String) -> Flag {
        active(.signed, name, defaultText, summary, nil) {
            if case .signed(let value) = $1 { $0[keyPath: path] = value }
        }
    }

    static func duration(
        _ name: String, _ defaultText: String, _ path: any Path<Duration>, fileKey: String? = nil, _ summary: String
    ) -> Flag {
        active(.duration, name, defaultText, summary, fileKey) {
            if case .duration(let value) = $1 { $0[keyPath: path] = value }
        }
    }

    static func text(
        _ name: String, _ defaultText: String, _ path: any Path<String>, kind: FlagKind = .text,
        fileKey: String? = nil, _ summary: String
    ) -> Flag {
        active(kind, name, defaultText, summary, fileKey) {
            if case .text(let value) = $1 { $0[keyPath: path] = value }
        }
    }

    static func list(
        _ name: String, _ defaultText: String, _ path: any Path<[String]>, kind: FlagKind = .list,
        fileKey: String? = nil, _ summary: String
    ) -> Flag {
        active(kind, name, defaultText, summary, fileKey) {
            if case .list(let value) = $1 { $0[keyPath: path] = value }
        }
    }

    static func urls(
        _ name: String, _ defaultText: String, _ path: any Path<[ServerURL]>, kind: FlagKind = .urls, _ summary: String
    ) -> Flag {
        active(kind, name, defaultText, summary, nil) {
            if case .urls(let value) = $1, !value.isEmpty || kind == .urlsOrNone { $0[keyPath: path] = value }
        }
    }

    static func gates(
        _ name: String, _ path: any Path<FeatureGates>, _ summary: String
    ) -> Flag {
        active(.gates, name, "", summary, nil) {
            if case .gates(let value) = $1 { $0[keyPath: path] = value }
        }
    }

    /// A boolean flag that has become a feature gate.
    static func formerGate(_ name: String, _ gate: FeatureGates.Gate) -> Flag {
        active(.bool, name, "false", "Feature gate \(gate.rawValue).", nil) {
            switch $1 {
            case .bool(true): $0.gatesByFormerFlag.insert(gate)
            default: $0.gatesByFormerFlag.remove(gate)
            }
        }
    }

    static func withoutEffect(
        _ kind: FlagKind, _ name: String, _ defaultText: String, fileKey: String? = nil, _ summary: String
    ) -> Flag {
        Flag(
            name: name, kind: kind, defaultText: defaultText, fileKey: fileKey ?? name, summary: summary,
            support: .withoutEffect)
    }

    static func unsupported(
        _ kind: FlagKind, _ name: String, _ defaultText: String, fileKey: String? = nil, _ summary: String
    ) -> Flag {
        Flag(
            name: name, kind: kind, defaultText: defaultText, fileKey: fileKey ?? name, summary: summary,
            support: .unsupported)
    }
}
