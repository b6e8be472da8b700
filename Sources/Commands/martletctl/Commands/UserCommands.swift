internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

struct AuthCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "auth", abstract: "Whether clients must log in.",
        subcommands: [Enable.self, Disable.self, Status.self])

    struct Enable: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "auth enable", "Turns authentication on. There must be a user root, who is given the role root.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try operands.require(0...0, "auth enable command does not accept any arguments")
            let client: EtcdClient = try session.client
            func enable() async throws {
                let _: Etcdserverpb_AuthEnableResponse = try await client.call(
                    "Auth/AuthEnable", Etcdserverpb_AuthEnableRequest(), as: .change)
            }
            do { try await enable() } catch let error as ClientError where error.answer == .rootRoleMissing {
                // Errors from adding the role are ignored, because the role `root` may already exist.
                let _: Etcdserverpb_AuthRoleAddResponse? = try? await client.call(
                    "Auth/RoleAdd", Etcdserverpb_AuthRoleAddRequest.with { $0.name = "root" }, as: .change)
                let _: Etcdserverpb_AuthUserGrantRoleResponse = try await client.call(
                    "Auth/UserGrantRole",
                    Etcdserverpb_AuthUserGrantRoleRequest.with {
                        $0.user = "root"
                        $0.role = "root"
                    }, as: .change)
                try await enable()
            }
            Terminal.print("Authentication Enabled")
        }
    }

    struct Disable: ClientCommand {
        static let configuration: CommandConfiguration = .init("auth disable", "Turns authentication off.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try operands.require(0...0, "auth disable command does not accept any arguments")
            let _: Etcdserverpb_AuthDisableResponse = try await session.call(
                "Auth/AuthDisable", Etcdserverpb_AuthDisableRequest(), as: .change)
            Terminal.print("Authentication Disabled")
        }
    }

    struct Status: ClientCommand {
        static let configuration: CommandConfiguration = .init("auth status", "Prints whether it is on.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try operands.require(0...0, "auth status command does not accept any arguments")
            let status: Etcdserverpb_AuthStatusResponse = try await session.call(
                "Auth/AuthStatus", Etcdserverpb_AuthStatusRequest(), as: .retryable)
            try session.printer.confirm(
                status, nil, "Authentication Status: \(status.enabled)\nAuthRevision: \(status.authRevision)")
        }
    }
}

struct UserCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "user", abstract: "Users and their roles.",
        subcommands: [Add.self, Delete.self, Show.self, List.self, Passwd.self, GrantRole.self, RevokeRole.self])

    struct Add: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "user add NAME[:PASSWORD]", "Adds a user; asks for a password that is not given.",
            "  martletctl user add app --interactive=false <password.txt")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @Option(help: "With false, reads the password from standard input without asking.") var interactive: Switch =
            true
        @Option(help: "The password; NAME may then hold a colon.") var newUserPassword: String = ""
        @Flag(help: "For a user whom a certificate names.") var noPassword: Bool = false

        func run(_ session: Session) async throws {
            var request: Etcdserverpb_AuthUserAddRequest = Etcdserverpb_AuthUserAddRequest()
            request.name = try operands.only("user add command requires user name as its argument")
            request.options.noPassword = noPassword
            if !noPassword, newUserPassword.isEmpty {
                let (name, given): (String, String?) = request.name.splitAtColon
                guard given == nil || !name.isEmpty else {
                    throw CommandFailure(.arguments, "empty user name is not allowed")
                }
                guard given != "" else {
                    throw CommandFailure(.arguments, "empty password; use --no-password for a user without one")
                }
                request.name = name
                request.password = try given ?? newPassword(of: name, asking: interactive.isOn)
            } else if !noPassword {
                request.password = newUserPassword
            }
            let response: Etcdserverpb_AuthUserAddResponse = try await session.call(
                "Auth/UserAdd", request, as: .change)
            try session.printer.confirm(response, response.header, "User \(request.name) created")
        }
    }

    struct Delete: ClientCommand {
        static let configuration: CommandConfiguration = .init("user delete NAME", "Deletes a user.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            let name: String = try operands.only("user delete command requires user name as its argument")
            let response: Etcdserverpb_AuthUserDeleteResponse = try await session.call(
                "Auth/UserDelete", Etcdserverpb_AuthUserDeleteRequest.with { $0.name = name }, as: .change)
            try session.printer.confirm(response, response.header, "User \(name) deleted")
        }
    }

    struct Show: ClientCommand {
        static let configuration: CommandConfiguration = .init("user get NAME", "Prints a user's roles.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @Flag(help: "With their permissions.") var detail: Bool = false

        func run(_ session: Session) async throws {
            let name: String = try operands.only("user get command requires user name as its argument")
            let user: Etcdserverpb_AuthUserGetResponse = try await session.call(
                "Auth/UserGet", Etcdserverpb_AuthUserGetRequest.with { $0.name = name }, as: .retryable)
            guard detail else {
                return try session.printer.confirm(
                    user, nil, "User: \(name)\nRoles:\(user.roles.map { " " + $0 }.joined())")
            }
            Terminal.print("User: \(name)")
            for role in user.roles {
                Terminal.print("")
                try await RoleCommands.show(role, session)
            }
        }
    }

    struct List: ClientCommand {
        static let configuration: CommandConfiguration = .init("user list", "Lists the users.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try operands.require(0...0, "user list command requires no arguments")
            let list: Etcdserverpb_AuthUserListResponse = try await session.call(
                "Auth/UserList", Etcdserverpb_AuthUserListRequest(), as: .retryable)
            try session.printer.show(list) { output in for user in list.users { output.print("\(user)") } }
        }
    }

    struct Passwd: ClientCommand {
        static let configuration: CommandConfiguration = .init("user passwd NAME", "Changes a user's password.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @Option(help: "With false, reads it from standard input without asking.") var interactive: Switch = true

        func run(_ session: Session) async throws {
            let name: String = try operands.only("user passwd command requires user name as its argument")
            let password: String = try newPassword(of: name, asking: interactive.isOn)
            let response: Etcdserverpb_AuthUserChangePasswordResponse = try await session.call(
                "Auth/UserChangePassword",
                Etcdserverpb_AuthUserChangePasswordRequest.with {
                    $0.name = name
                    $0.password = password
                },
                as: .change)
            try session.printer.confirm(response, response.header, "Password updated")
        }
    }

    struct GrantRole: ClientCommand {
        static let configuration: CommandConfiguration = .init("user grant-role NAME ROLE", "Gives a user a role.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try operands.require(2...2, "user grant command requires user name and role name as its argument")
            let response: Etcdserverpb_AuthUserGrantRoleResponse = try await session.call(
                "Auth/UserGrantRole",
                Etcdserverpb_AuthUserGrantRoleRequest.with {
                    $0.user = operands[0]
                    $0.role = operands[1]
                },
                as: .change)
            try session.printer.confirm(
                response, response.header, "Role \(operands[1]) is granted to user \(operands[0])")
        }
    }

    struct RevokeRole: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "user revoke-role NAME ROLE", "Takes a role from a user.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try operands.require(2...2, "user revoke-role requires user name and role name as its argument")
            let response: Etcdserverpb_AuthUserRevokeRoleResponse = try await session.call(
                "Auth/UserRevokeRole",
                Etcdserverpb_AuthUserRevokeRoleRequest.with {
                    $0.name = operands[0]
                    $0.role = operands[1]
                },
                as: .change)
            try session.printer.confirm(
                response, response.header, "Role \(operands[1]) is revoked from user \(operands[0])")
        }
    }
}

private func newPassword(of name: String, asking: Bool) throws -> String {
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
