internal import ArgumentParser
internal import Base

/// A command-line argument that may hold any bytes, even invalid UTF-8.
package struct Bytes: ExpressibleByArgument, Sendable, Equatable {
    /// The first character of an argument whose bytes follow in hexadecimal. This encoding gets invalid UTF-8 through
    /// swift-argument-parser, which handles only strings.
    private static let mark: Unicode.Scalar = "\u{10FFFF}"

    package var bytes: [UInt8]

    package init(_ bytes: [UInt8]) { self.bytes = bytes }

    package init(argument: String) {
        let isEncoded: Bool = argument.unicodeScalars.first == Self.mark
        bytes = (isEncoded ? Hexadecimal.bytes(argument.utf8.dropFirst(4)) : nil) ?? Array(argument.utf8)
    }

    /// The bytes as a string, which `init(argument:)` turns back into the same bytes.
    package var argument: String {
        if let text = String(validating: bytes, as: UTF8.self), text.unicodeScalars.first != Self.mark { return text }
        return String(Self.mark) + Hexadecimal.text(bytes)
    }

    package var defaultValueDescription: String { argument }
}

/// A Boolean flag that is on by default. It is declared as an option so that it can be set to false, but it may still
/// be given without a value.
package struct Switch: ExpressibleByArgument, ExpressibleByBooleanLiteral, Sendable {
    package let isOn: Bool

    package init(booleanLiteral value: Bool) { isOn = value }

    package init?(argument: String) {
        guard let isOn = GoLiteral.bool(argument) else { return nil }
        self.isOn = isOn
    }

    package var defaultValueDescription: String { "\(isOn)" }
}

/// A duration in Go's notation, such as `1m30s`.
package struct Timeout: ExpressibleByArgument, Sendable {
    package let duration: Duration

    package init(seconds: Int) { duration = .seconds(seconds) }
    package init(milliseconds: Int) { duration = .milliseconds(milliseconds) }

    package init?(argument: String) {
        guard let duration = GoDuration.parse(argument) else { return nil }
        self.duration = duration
    }

    package var defaultValueDescription: String { GoDuration.format(duration) }
}

/// The value of `--write-out`.
package enum OutputFormat: String, CaseIterable, Sendable {
    case simple, json, table, fields, protobuf

    package static let names: [String] = allCases.map(\.rawValue)

    package init(named name: String) throws {
        guard let format = OutputFormat(rawValue: name) else {
            throw CommandFailure(.unsupported, "unsupported output format; use \(Self.names.joined(separator: ", "))")
        }
        self = format
    }

    package var refusal: CommandFailure { CommandFailure(.unsupported, "\(self) not supported as output format") }
}
