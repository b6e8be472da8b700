/// Ends a command with a message and one of the exit codes of etcd's tools.
package struct CommandFailure: Error, CustomStringConvertible {
    package enum Code: Int32, Sendable {
        case failed = 1
        case noConnection = 2
        case invalidInput = 3
        case unsupported = 4
        case interrupted = 5
        case arguments = 128
    }

    package let code: Int32
    /// The error message. If it is empty, the command exits without printing one.
    package let description: String

    package init(_ code: Code, _ description: String) { self.init(status: code.rawValue, description) }

    package init(status: Int32, _ description: String = "") {
        code = status
        self.description = description
    }
}
