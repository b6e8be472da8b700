internal import ArgumentParser
internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import MartletTenancy
internal import SwiftProtobuf

struct MakeMirror: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "make-mirror DESTINATION", "Copies keys to another cluster, and then their changes.",
        """
        Leases are not copied, nor are the definitions of tenants unless asked. Every 30 seconds it prints the number \
        of changes.

          martletctl make-mirror 10.1.0.1:2379 --prefix /config/
        """)

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [String] = []
    @Option(help: "Only the keys that begin with this.") var prefix: Bytes = Bytes([])
    @Option(help: "Replaces that prefix.") var destPrefix: Bytes = Bytes([])
    @Flag(help: "Removes that prefix.") var noDestPrefix: Bool = false
    @Option(help: "Only the changes from this revision on.") var rev: Int64 = 0
    @Option(help: "The most changes in one transaction.") var maxTxnOps: UInt64 = 128
    @Flag(help: "Also copies the definitions of tenants.") var tenantDefinitions: Bool = false
    @Option(help: "As --cacert, for the destination.", completion: .file()) var destCacert: String?
    @Option(help: "As --cert.", completion: .file()) var destCert: String?
    @Option(help: "As --key.", completion: .file()) var destKey: String?
    @Option(help: "As --insecure-transport.") var destInsecureTransport: Switch = true
    @Option(help: "As --user.") var destUser: String = ""
    @Option(help: "As --password.") var destPassword: String = ""

    func run(_ session: Session) async throws {
        var settings: EtcdClient.Configuration = session.limits
        settings.endpoints = [try operands.only("make-mirror takes one destination argument")]
        guard !noDestPrefix || destPrefix.bytes.isEmpty else {
            throw CommandFailure(
                .arguments, "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
        }
        guard destPassword.isEmpty || !destUser.isEmpty else {
            throw CommandFailure(.arguments, "--dest-password has no effect without --dest-user")
        }
        if destCacert ?? destCert ?? destKey != nil || !destInsecureTransport.isOn {
            settings.tls = .init(trustedAuthoritiesFile: destCacert, certificateFile: destCert, keyFile: destKey)
        }
        settings.credentials = try Session.credentials(destUser, destPassword, prompt: "Destination Password: ")
        // The timeout is very long, so that the command waits for a destination cluster that is down. If the command
        // exited and were restarted, it would miss the deletions made in the meantime.
        let target: EtcdClient = try session.start(settings).withTimeout(.seconds(365 * 24 * 3600))
        do { _ = try await target.withTimeout(settings.timeout).status() } catch let error as ClientError {
            // Other errors may be specific to the status call. If they are not, the first write reports them.
            if error.code == .timedOut { Terminal.note("waiting for the destination; check its address: \(error)") }
        }
        let source: EtcdClient = try session.client
        let old = prefix.data
        let new = noDestPrefix || !destPrefix.bytes.isEmpty ? destPrefix.data : prefix.data
        func moved(_ key: ByteString) -> ByteString { ByteString(bytes: new + key.data.dropFirst(old.count)) }
        var hasSkipped: Bool = false
        func isCopied(_ key: ByteString) -> Bool {
            // Another cluster's record, or its deletion, would reopen the destination's peer ports.
            if [key, moved(key)].contains(ByteString(bytes: PeerRestriction.key)) { return false }
            guard !tenantDefinitions, Tenant.isDefinition(key.data) || Tenant.isDefinition(moved(key).data) else {
                return true
            }
            if !hasSkipped { Terminal.note("skipping the definitions of tenants; --tenant-definitions copies them") }
            hasSkipped = true
            return false
        }
        let total: Shared<Int> = Shared(0)
        Task { while (try? await Task.sleep(for: .seconds(30))) != nil { Terminal.print("\(total.value)") } }

        let keys: KeyRange = .prefix(ByteString(bytes: old))
        var next: Int64 = rev
        if rev <= 1 {
            let revision: Int64 = try await source.page(keys, limit: 0).revision
            for try await entry in source.list(keys, at: revision) where isCopied(entry.key) {
                try await target.put(moved(entry.key), entry.value)
                total.change { $0 += 1 }
            }
            next = revision + 1
        }
        for try await events in try await source.watch(keys, from: next) {
            var steps: ArraySlice<Transaction.Operation> = events.compactMap { event -> Transaction.Operation? in
                switch event {
                case .put(let entry): isCopied(entry.key) ? .put(moved(entry.key), entry.value) : nil
                case .delete(let key, _): isCopied(key) ? .delete(.key(moved(key))) : nil
                }
            }[...]
            while case let part = steps.prefix(maxTxnOps == 0 ? .max : Int(clamping: maxTxnOps)), !part.isEmpty {
                try await target.commit(Transaction().then(Array(part)))
                steps = steps.dropFirst(part.count)
                total.change { $0 += part.count }
            }
        }
    }
}
