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
        @OptionGroup var newUser: NewUserOptions

        func run(_ session: Session) async throws {
            let (name, given): (String, String?) = try newUser.parse(
                try operands.only("user add command requires user name as its argument"))
            var request: Etcdserverpb_AuthUserAddRequest = Etcdserverpb_AuthUserAddRequest()
            request.name = name
            request.options.noPassword = newUser.noPassword
            request.password = try newUser.password(of: name, given: given) ?? ""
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
            try await requireLogin(as: name, password, session)
            try session.printer.confirm(response, response.header, "Password updated")
        }

        /// Throws if the cluster refuses the new password. A member of etcd reports success for a user that was added
        /// with `--no-password`, but discards the password, and only a login tells such a user from others.
        private func requireLogin(as name: String, _ password: String, _ session: Session) async throws {
            let request: Etcdserverpb_AuthenticateRequest = .with {
                $0.name = name
                $0.password = password
            }
            do {
                // The session's own token has ended if its user has changed its own password.
                let _: Etcdserverpb_AuthenticateResponse = try await session.startAnonymousClient().call(
                    "Auth/Authenticate", request, as: .local)
            } catch let error as ClientError where error.answer == .noPasswordUser || error.answer == .authFailed {
                // etcd 3.4 answers a user without a password as it answers a wrong password.
                throw CommandFailure(
                    .failed,
                    "\(SafeText.word(name.utf8)) cannot log in with the new password: \(error)\nA user that was added "
                        + "with --no-password never gets one. Add another user with its roles, or delete it and add "
                        + "it again.")
            } catch let error as ClientError where error.answer == .authNotEnabled {
                // Nobody can log in while authentication is off, so the password cannot be tried.
            } catch {
                Terminal.note("warning: the new password could not be tried: \(error)")
            }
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
