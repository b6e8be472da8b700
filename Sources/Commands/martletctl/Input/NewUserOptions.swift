internal import ArgumentParser
internal import Base
internal import MartletCommandSupport

/// The flags with which `user add` and `tenant add` get a new user's password. Call `parse` with the operand, and
/// `password` if the user is to be created.
struct NewUserOptions: ParsableArguments {
    @Option(help: "With false, reads the password from standard input without asking.") var interactive: Switch = true
    @Option(help: "The password; NAME may then hold a colon.") var newUserPassword: String = ""
    @Flag(help: "For a user whom a certificate names.") var noPassword: Bool = false

    /// Returns the user's name from the operand `NAME[:PASSWORD]`, and the password if the command line has one.
    func parse(_ operand: String) throws -> (name: String, given: String?) {
        guard !noPassword || newUserPassword.isEmpty else {
            throw CommandFailure(.arguments, "give --no-password or --new-user-password, not both")
        }
        if noPassword {
            // A certificate's name may have a colon, as `system:node` does, so such a name cannot be refused.
            if operand.splitAtColon.1 != nil {
                Terminal.note("Warning: with --no-password, the colon and what follows it are part of the user's name.")
            }
            return (operand, nil)
        }
        guard newUserPassword.isEmpty else { return (operand, newUserPassword) }
        let (name, given): (String, String?) = operand.splitAtColon
        guard given == nil || !name.isEmpty else { throw CommandFailure(.arguments, "empty user name is not allowed") }
        guard given != "" else {
            throw CommandFailure(.arguments, "empty password; use --no-password for a user without one")
        }
        return (name, given)
    }

    /// Returns the new user's password, which it reads unless it is given; nil for a user without one.
    func password(of name: String, given: String?) throws -> String? {
        noPassword ? nil : try given ?? newPassword(of: name, asking: interactive.isOn)
    }
}

/// Reads a new password: twice at a prompt if `asking`, and otherwise from the first line of standard input.
func newPassword(of name: String, asking: Bool) throws -> String {
    guard asking else { return try passwordOnInput() }
    let password: String = try StandardInput.password("Password of \(name): ")
    guard !password.isEmpty else { throw CommandFailure(.arguments, "empty password") }
    guard
        try StandardInput.password("Type password of \(name) again for confirmation: ").utf8.elementsEqual(
            password.utf8)
    else {
        throw CommandFailure(.arguments, "given passwords are different")
    }
    return password
}

/// Reads a password from the first line of standard input. Surrounding white space is trimmed, as it is at the prompt.
private func passwordOnInput() throws -> String {
    let line: ArraySlice<UInt8> = (StandardInput.line(mayBeOpen: true) ?? []).trimmingPrefix("\u{FEFF}".utf8)
    guard let password = String(validating: line, as: UTF8.self)?.trimmingWhitespace, !line.contains(0) else {
        throw CommandFailure(.arguments, "the password on standard input is not UTF-8 text")
    }
    guard !password.isEmpty else {
        throw CommandFailure(.arguments, "empty password: the first line of standard input has none")
    }
    return password
}
