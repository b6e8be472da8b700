internal import ArgumentParser
internal import Base
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletTenancy
internal import MartletUsage

struct TenantCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "tenant", abstract: "Teams that share the cluster, each with a prefix and limits.",
        subcommands: [Add.self, List.self, Show.self, Update.self, Remove.self])

    /// The flags that set a tenant's limits.
    struct Limits: ParsableArguments {
        @Option(help: "The most bytes of keys and values, such as 4GiB; or none.") var maxBytes: String?
        @Option(help: "The bytes that the cluster puts in a second, such as 1MiB; or none.") var writeRate: String?

        /// Returns a function that gives a tenant the limits that the flags name, and leaves its others.
        func parse() throws -> (Tenant) throws -> Tenant {
            let space: Int? = try ByteLimit.parse(maxBytes ?? "none", of: "--max-bytes")
            let rate: Int? = try ByteLimit.parse(writeRate ?? "none", of: "--write-rate")
            return { old in
                try Tenant(
                    name: old.name, prefix: old.prefixText, maxBytes: maxBytes == nil ? old.maxBytes : space,
                    writeRate: writeRate == nil ? old.writeRate : rate)
            }
        }
    }

    struct Add: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "tenant add NAME[:PASSWORD]", "Adds a tenant, and the role and the user of its name unless they exist.",
            """
            It asks for the password of a new user. After an interruption, run it again. The new role cannot read \
            the history that the prefix has had until now.

              martletctl tenant add ci --prefix=/ci/ --max-bytes=4GiB --write-rate=1MiB
            """)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @Option(help: "The start of all its keys, such as /ci/.") var prefix: Bytes = Bytes([])
        @Flag(help: "Accepts a prefix that ends in a letter or a digit: /ci also covers /circus/.")
        var allowOpenPrefix: Bool = false
        @OptionGroup var limits: Limits
        @OptionGroup var newUser: NewUserOptions

        func run(_ session: Session) async throws {
            try session.requireFormat(.simple, .json)
            let (name, given): (String, String?) = try newUser.parse(try operands.only("tenant add takes one name"))
            let tenant: Tenant = try tenant(named: name)
            let addition: TenantAddition = try await TenantAddition(
                tenant, allowsOpenPrefix: allowOpenPrefix, at: try session.client)
            let password: String? = addition.needsUser ? try newUser.password(of: name, given: given) : nil
            try await session.restrictPeersToMembers()
            let steps: [TenantAddition.Step] = try await addition.apply(password: password)
            let json: JSON = .fields(["name": .string(name), "created": .array(steps.map { .string($0.rawValue) })])
            try session.printer.show(nil, json: json) { output in
                if steps.isEmpty { output.print("Tenant \(name) exists; nothing was changed") }
                for step in steps { output.print("\(describe(step, of: tenant))") }
            }
            var warnings: [String] = addition.warnings
            if !steps.contains(.user), given != nil || newUser.noPassword || !newUser.interactive.isOn {
                warnings.append("The user \(name) exists, and keeps its password; `user passwd` changes it.")
            }
            for warning in warnings + (await session.tenantWarnings()) { Terminal.note(SafeText.line(warning)) }
        }

        private func tenant(named name: String) throws -> Tenant {
            guard let text = String(validating: prefix.bytes, as: UTF8.self), !text.isEmpty else {
                throw CommandFailure(.arguments, "tenant add needs a --prefix that is UTF-8 text, such as /ci/")
            }
            do { return try limits.parse()(try Tenant(name: name, prefix: text)) } catch let error as ValueError {
                throw CommandFailure(.arguments, error.description)
            }
        }

        private func describe(_ step: TenantAddition.Step, of tenant: Tenant) -> String {
            switch step {
            case .definition: "Tenant \(tenant.name) created"
            case .role: "Role \(tenant.name) created"
            case .permission: "Role \(tenant.name) may read and write \(SafeText.word(tenant.prefix))"
            case .user: "User \(tenant.name) created"
            case .grant: "Role \(tenant.name) is granted to user \(tenant.name)"
            }
        }
    }

    struct List: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "tenant list", "Lists the tenants whose keys you may read, with what they use at all members.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            try operands.require(0...0, "tenant list takes no arguments")
            let listing: TenantListing = try await TenantListing(session)
            try listing.show(listing.table.columns, by: session.printer)
        }
    }

    struct Show: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "tenant get NAME", "Prints a tenant's prefix, its limits, and what it uses at all members.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []

        func run(_ session: Session) async throws {
            let name: String = try operands.only("tenant get takes one name")
            var listing: TenantListing = try await TenantListing(session)
            try listing.keep(only: name)
            try listing.show(listing.details, by: session.printer)
        }
    }

    struct Update: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "tenant update NAME", "Changes a tenant's limits. A limit that is not named stays.",
            "  martletctl tenant update ci --max-bytes=8GiB --write-rate=none")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @OptionGroup var limits: Limits

        func run(_ session: Session) async throws {
            try session.requireFormat(.simple, .json)
            let name: String = try operands.only("tenant update takes one name")
            guard limits.maxBytes != nil || limits.writeRate != nil else {
                throw CommandFailure(.arguments, "tenant update needs --max-bytes or --write-rate")
            }
            let change: (Tenant) throws -> Tenant = try limits.parse()
            let tenant: Tenant = try await TenantDefinitions.update(name, at: try session.client, change)
            let space: String = TenantListing.limit(tenant.maxBytes)
            let rate: String = TenantListing.limit(tenant.writeRate, per: "/s")
            try session.printer.show(nil, json: try JSON.parse(tenant.encoded)) {
                $0.print("Tenant \(name) updated: max bytes \(space), write rate \(rate)")
            }
            for warning in await session.tenantWarnings() { Terminal.note(SafeText.line(warning)) }
        }
    }

    struct Remove: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "tenant remove NAME", "Removes a tenant with its user and role. Shows its plan, and asks.",
            """
            The keys stay without --delete-keys. A user or a role that serves more than the tenant stays, too, but \
            the role loses the prefix. After an interruption, run it again.
            """)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [Bytes] = []
        @Flag(help: "Also deletes all keys under its prefix.") var deleteKeys: Bool = false
        @Flag(help: "Leaves its user, and its role with the prefix.") var keepUser: Bool = false
        @Flag(help: "Shows the plan, and changes nothing.") var dryRun: Bool = false
        @Flag(help: "Does not ask.") var yes: Bool = false

        func run(_ session: Session) async throws {
            try session.requireFormat(.simple)
            let name: [UInt8] = try operands.only("tenant remove takes one name").bytes
            let removal: TenantRemoval = try await TenantRemoval(
                of: name, deletesKeys: deleteKeys, keepsUser: keepUser, at: try session.client)
            for line in describe(removal) { Terminal.print(line) }
            if dryRun { return }
            if !yes { try await StandardInput.requireConsent("Remove the tenant \(SafeText.word(name))?") }
            try await removal.apply()
            Terminal.print("Tenant \(SafeText.word(name)) removed")
        }

        private func describe(_ removal: TenantRemoval) -> [String] {
            let definition: String = "  delete   the definition \(SafeText.word(removal.key))"
            guard let tenant = removal.tenant else {
                return [definition + " (it is ignored: \(SafeText.line(removal.reasonToIgnore ?? "")))"]
            }
            var lines: [String] = [definition]
            for (kind, fate) in [("user", removal.user), ("role", removal.role)] {
                switch fate {
                case .absent: break
                case .delete: lines.append("  delete   the \(kind) \(tenant.name)")
                case .keep(let reason): lines.append("  keep     the \(kind) \(tenant.name) (\(SafeText.line(reason)))")
                }
            }
            if removal.narrowsRole {
                lines.append("  revoke   the rights of the role \(tenant.name) under \(SafeText.word(tenant.prefix))")
            }
            let keys: String = "\(counted(removal.keyCount, "key")) under \(SafeText.word(tenant.prefix))"
            lines.append(deleteKeys ? "  delete   \(keys)" : "  keep     \(keys) (--delete-keys deletes them)")
            guard keepUser, removal.role != .absent else { return lines }
            lines.append("The role's users keep their rights under the prefix.")
            if tenant.historyFloor > 0 {
                lines.append(
                    "They can then read its history before revision \(tenant.historyFloor), until that is compacted.")
            }
            return lines
        }
    }
}
