internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletTenancy

/// The party of a read, and whether the read returns so much that it has to take turns with the party's other reads.
struct ReadOfParty {
    /// A range counts as large from this size, unless its limit is at most `fewKeys`.
    fileprivate static let largeBytes: Int = 64 << 10
    fileprivate static let fewKeys: Int64 = 16

    var party: Party = .outside
    var isLarge: Bool = false
}

// These methods find the party to which a request belongs.
extension MemberContext {
    /// Records that a permitted request belongs to `party`, and tells its event loop.
    func noteRequest(of party: Party, from address: RequestToken) {
        tenants.noteRequest(of: party, at: now)
        responses.note(party, of: address)
    }

    /// Returns the party of a user's requests that name no key: the first tenant in whose prefix the user may
    /// write.
    func party(ofUser name: [UInt8]) -> Party {
        guard applier.auth.isEnabled, let user = applier.auth.user(name), !user.roles.contains(AuthStore.rootRole)
        else { return .outside }
        if tenants.partiesOfUsers.revision != applier.auth.revision {
            tenants.partiesOfUsers = (applier.auth.revision, [:])
        }
        if let known = tenants.partiesOfUsers.parties[name] { return known }
        let permissions: [Permission] = user.roles.flatMap { applier.auth.role($0)?.permissions ?? [] }
        let table: TenantTable = applier.store.tenants
        let party: Party =
            permissions.lazy.filter { $0.kind != .read }.compactMap { table.owner(of: $0.key)?.name }.first ?? .outside
        tenants.partiesOfUsers.parties[name] = party
        return party
    }

    /// Returns the party of a range or a read-only transaction, by the first key that it reads under a tenant's prefix.
    func classify(read body: ClientRequest.Body) -> ReadOfParty {
        var read = ReadOfParty()
        switch body {
        case .range(let bytes), .rangeStream(let bytes):
            if let command = try? RangeCommand(bytes) { add(command, in: bytes, to: &read) }
        case .txn(let bytes, _):
            for case .range(let command) in (try? TxnCommand(bytes))?.operations ?? [] {
                add(command, in: bytes, to: &read)
            }
        case .rangePart(let cursor):
            read = ReadOfParty(
                party: applier.store.tenants.owner(of: Array(cursor.key))?.name ?? .outside, isLarge: true)
        default: preconditionFailure("a read of no keys")
        }
        return read
    }

    private func add(_ command: RangeCommand, in bytes: [UInt8], to read: inout ReadOfParty) {
        let key: RawSpan = bytes.span.bytes.extracting(command.key)
        if read.party == .outside { read.party = applier.store.tenants.owner(of: key)?.name ?? .outside }
        guard !command.rangeEnd.isEmpty, !(1...ReadOfParty.fewKeys).contains(command.limit) else { return }
        let size: RangeSize = applier.store.size(from: key, to: bytes.span.bytes.extracting(command.rangeEnd))
        if size.bytes >= ReadOfParty.largeBytes { read.isLarge = true }
    }
}
