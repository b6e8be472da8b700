internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

struct RoleCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "role", abstract: "Roles and their permissions.",
        subcommands: [Add.self, Delete.self, Show.self, List.self, GrantPermission.self, RevokePermission.self])

    struct Add: ClientCommand {
        static let configuration: CommandConfiguration = .init("role add ROLE", "Adds a role.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            let name: String = try operands.only("role add command requires role name as its argument")
            let response: Etcdserverpb_AuthRoleAddResponse = try await session.call(
                "Auth/RoleAdd", Etcdserverpb_AuthRoleAddRequest.with { $0.name = name }, as: .change)
            try session.printer.confirm(response, response.header, "Role \(name) created")
        }
    }

    struct Delete: ClientCommand {
        static let configuration: CommandConfiguration = .init("role delete ROLE", "Deletes a role.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            let name: String = try operands.only("role delete command requires role name as its argument")
            let response: Etcdserverpb_AuthRoleDeleteResponse = try await session.call(
                "Auth/RoleDelete", Etcdserverpb_AuthRoleDeleteRequest.with { $0.role = name }, as: .change)
            try session.printer.confirm(response, response.header, "Role \(name) deleted")
        }
    }

    struct Show: ClientCommand {
        static let configuration: CommandConfiguration = .init("role get ROLE", "Prints a role's permissions.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try await show(operands.only("role get command requires role name as its argument"), session)
        }
    }

    struct List: ClientCommand {
        static let configuration: CommandConfiguration = .init("role list", "Lists the roles.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try operands.require(0...0, "role list command requires no arguments")
            let list: Etcdserverpb_AuthRoleListResponse = try await session.call(
                "Auth/RoleList", Etcdserverpb_AuthRoleListRequest(), as: .retryable)
            try session.printer.show(
                list,
                fields: { output in
                    output.fields(list.header)
                    output.print("\"Roles\" :\(list.roles.map { " " + GoString.quote($0.utf8) }.joined())")
                }
            ) { output in for role in list.roles { output.print("\(role)") } }
        }
    }

    struct Keys: ParsableArguments {
        @Flag(help: "All keys that begin with KEY.") var prefix: Bool = false
        @Flag(help: "KEY and all keys behind it.") var fromKey: Bool = false

        func bounds(of operands: ArraySlice<Bytes>) throws -> (key: Data, end: Data) {
            let (key, end): (Data, Data) = try martletctl.bounds(operands, prefix: prefix, fromKey: fromKey)
            return (key.isEmpty ? Data([0]) : key, end)
        }
    }

    struct GrantPermission: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "role grant-permission ROLE TYPE KEY [END]", "Lets a role read, write or readwrite keys.",
            "  martletctl role grant-permission app readwrite /app/ --prefix")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [Bytes] = []
        @OptionGroup var keys: Keys

        func run(_ session: Session) async throws {
            try operands.requireApartFromEmptyWords(
                3...4, "role grant command requires role name, permission type, and key [endkey] as its argument")
            let types: [String: Authpb_Permission.TypeEnum] = ["read": .read, "write": .write, "readwrite": .readwrite]
            guard let type = types[operands[1].argument.lowercased()] else {
                throw CommandFailure(.arguments, "invalid permission type; use read, write or readwrite")
            }
            var request: Etcdserverpb_AuthRoleGrantPermissionRequest = .with {
                $0.name = operands[0].argument
                $0.perm.permType = type
            }
            (request.perm.key, request.perm.rangeEnd) = try keys.bounds(of: operands[2...])
            // The empty word may be a script's unset variable. Taking it for the first key would grant all keys before
            // the one that was meant.
            guard !operands[2].bytes.isEmpty || operands.dropFirst(3).allSatisfy(\.bytes.isEmpty) else {
                throw CommandFailure(.arguments, "KEY is empty, and END follows; name the first key of the range")
            }
            let response: Etcdserverpb_AuthRoleGrantPermissionResponse
            do {
                response = try await session.client.call("Auth/RoleGrantPermission", request, as: .change)
            } catch let error as ClientError where error.answer == .permissionNotNarrowed {
                throw CommandFailure(.failed, "\(EtcdError.permissionNotNarrowed.message):\n  \(revocation)")
            } catch let error as ClientError {
                throw CommandFailure(error)
            }
            try session.printer.confirm(response, response.header, "Role \(request.name) updated")
        }

        /// The command line that revokes the role's permission for the same keys, to be suggested in an error message.
        private var revocation: String {
            let flags: [String] = keys.prefix ? ["--prefix"] : keys.fromKey ? ["--from-key"] : []
            let words: [String] = (operands.prefix(1) + operands[2...].prefix(2)).map {
                ShellWord.quote(bytes: $0.bytes)
            }
            return (["martletctl role revoke-permission"] + flags + ["--"] + words).joined(separator: " ")
        }
    }

    struct RevokePermission: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "role revoke-permission ROLE KEY [END]", "Takes a permission from a role.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [Bytes] = []
        @OptionGroup var keys: Keys

        func run(_ session: Session) async throws {
            try operands.requireApartFromEmptyWords(
                2...3, "role revoke-permission command requires role name and key [endkey] as its argument")
            var request: Etcdserverpb_AuthRoleRevokePermissionRequest = .with { $0.role = operands[0].argument }
            (request.key, request.rangeEnd) = try keys.bounds(of: operands[1...])
            let response: Etcdserverpb_AuthRoleRevokePermissionResponse = try await session.call(
                "Auth/RoleRevokePermission", request, as: .change)
            let what: String = request.rangeEnd.isEmpty ? "key" : "range"
            try session.printer.confirm(
                response, response.header,
                "Permission of \(what) \(text(operands[1].data, request.rangeEnd)) is revoked from role \(request.role)"
            )
        }
    }

    fileprivate static func text(_ key: Data, _ end: Data) -> Data {
        let line: Line = end.isEmpty ? "\(key)" : end == Data([0]) ? "[\(key), <open ended>" : "[\(key), \(end))"
        return Data(line.bytes)
    }

    static func show(_ name: String, _ session: Session) async throws {
        let role: Etcdserverpb_AuthRoleGetResponse = try await session.call(
            "Auth/RoleGet", Etcdserverpb_AuthRoleGetRequest.with { $0.role = name }, as: .retryable)
        try session.printer.show(
            role,
            fields: { output in
                output.fields(role.header)
                for permission in role.perm {
                    output.field("PermType", " \(String(describing: permission.permType).uppercased())")
                    output.field("Key", "\(quoted: permission.key)")
                    output.field("RangeEnd", "\(quoted: permission.rangeEnd)")
                }
            }
        ) { output in
            output.print("Role \(name)")
            for (title, other) in [("Read", Authpb_Permission.TypeEnum.write), ("Write", .read)] {
                output.print("KV \(title):")
                if name == "root", role.perm.isEmpty { output.print("\t[, <open ended>") }
                for permission in role.perm where permission.permType != other {
                    let key = permission.key
                    let end = permission.rangeEnd
                    let isPrefix: Bool = !key.isEmpty && KeyRange.prefix(ByteString(bytes: key)).bounds().end == end
                    output.print(isPrefix ? "\t\(text(key, end)) (prefix \(key))" : "\t\(text(key, end))")
                }
            }
        }
    }
}
