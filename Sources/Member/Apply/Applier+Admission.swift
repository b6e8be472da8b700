internal import Base
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
public import RaftCore

/// Why an entry from another member must not be appended to the log.
public struct EntryRefusal: Error, Equatable, CustomStringConvertible {
    public let description: String
    init(_ description: String) { self.description = description }
}

// Every member applies the whole log, also after each restart. So an entry that would stop any of them, Martlet or
// etcd, must be refused before it is appended. docs/internals/consensus.md
extension Applier {
    /// Checks an entry that another member forwards as a proposal.
    /// - Returns: the data to append in place of the entry's data if an older etcd could not decode the original;
    ///   otherwise nil.
    /// - Complexity: O(fields of the entry).
    public func checkProposal(_ entry: Entry) throws(EntryRefusal) -> [UInt8]? {
        switch entry.type {
        case .confChangeV2: throw EntryRefusal("a configuration change of the second form, which no member makes")
        case .confChange: try check(Self.change(in: entry))
        case .normal:
            // An entry without data changes nothing.
            if !entry.data.isEmpty, try !checkRequest(entry.data) {
                do throws(EtcdError) { return try CanonicalRequest.entry(entry.data) } catch {
                    throw EntryRefusal("\(error)")
                }
            }
        }
        return nil
    }

    /// Refuses an entry from the leader that this member could not apply. The leader cannot remove the entry from its
    /// own log, but this member can wait for another leader.
    /// - Complexity: O(top-level fields of the request).
    public static func checkAppended(_ entry: Entry) throws(EntryRefusal) {
        switch entry.type {
        case .confChangeV2: throw EntryRefusal("a configuration change of the second form, which no member makes")
        case .confChange:
            do { _ = try ConfChange(decoding: entry.data) } catch { throw EntryRefusal("\(error)") }
        case .normal:
            let request: InternalRequest
            do throws(WireError) { request = try InternalRequest(entry.data) } catch {
                if legacyRequest(in: entry.data) == nil { throw EntryRefusal("no request: \(error)") }
                return
            }
            if case .unknown(let field) = request.body { throw Self.unknown(field) }
        }
    }

    private static func unknown(_ field: Int) -> EntryRefusal {
        EntryRefusal("an unknown kind of request (field \(field)); a newer version may know it")
    }

    // MARK: Requests

    private static func legacyRequest(in data: [UInt8]) -> V2Request? {
        guard let request = try? V2Request(data, at: data.indices), !request.method.isEmpty else { return nil }
        return request
    }

    /// Checks the request in the data of a normal entry.
    /// - Returns: whether every version of etcd can decode the request.
    private func checkRequest(_ data: [UInt8]) throws(EntryRefusal) -> Bool {
        let request: InternalRequest
        do throws(WireError) { request = try InternalRequest(data) } catch {
            guard let legacy = Self.legacyRequest(in: data) else { throw EntryRefusal("no request: \(error)") }
            try check(legacy)
            return true
        }
        switch request.body {
        case .none: throw EntryRefusal("a request for nothing")
        case .unknown(let field): throw Self.unknown(field)
        case .legacy(let range):
            guard let legacy = try? V2Request(data, at: range) else { throw EntryRefusal("no v2 request") }
            try check(legacy)
        case .request(let kind, let range):
            let isReadable: Bool
            do throws(WireError) { isReadable = try RequestShape(kind).check(data, at: range) } catch {
                throw EntryRefusal("no request of kind \(kind): \(error)")
            }
            // etcd reads the request ID from the header, and exits if the header is missing.
            guard request.id != 0 else { throw EntryRefusal("a request without an ID") }
            switch kind {
            case .clusterVersionSet: try check(try? ClusterAttributeUpdate(version: data, at: range))
            case .clusterMemberAttributesSet: try check(try? ClusterAttributeUpdate(attributes: data, at: range))
            case .downgradeInfoSet: try checkDowngrade(data, at: range)
            default: break
            }
            return isReadable
        }
        return true
    }

    /// Checks a request of the v2 API. Only paths below `/0` matter: they hold the membership, and etcd exits if it
    /// cannot decode that.
    private func check(_ request: V2Request) throws(EntryRefusal) {
        guard request.path.split(separator: "/").first == "0" else { return }
        try check(ClusterAttributeUpdate(request))
    }

    private func check(_ update: ClusterAttributeUpdate?) throws(EntryRefusal) {
        switch update {
        case nil: throw EntryRefusal("unreadable news of the cluster")
        case .version(let text): try checkVersion(text)
        case .attributes(let member, _, _):
            guard cluster[member] != nil || cluster.isRemoved(member) else {
                throw EntryRefusal("attributes of \(member), which is no member")
            }
        }
    }

    private func checkDowngrade(_ data: [UInt8], at range: Range<Int>) throws(EntryRefusal) {
        guard let (isEnabled, target) = try? Self.downgrade(data, at: range) else { throw EntryRefusal("no downgrade") }
        if isEnabled { try checkVersion(target) }
    }

    private func checkVersion(_ text: String) throws(EntryRefusal) {
        // etcd requires a version to have all three numbers: major, minor and patch.
        guard text.split(separator: ".").count == 3, (try? SemanticVersion(parsing: text)) != nil else {
            throw EntryRefusal("\"\(text)\" is no version")
        }
    }

    // MARK: Configuration changes

    private static func change(in entry: Entry) throws(EntryRefusal) -> (ConfChange, MembershipChange) {
        do {
            let change = try ConfChange(decoding: entry.data)
            if !change.context.isEmpty { try checkContext(change.context) }
            return (change, try MembershipChange(change))
        } catch { throw EntryRefusal("a bad configuration change: \(error)") }
    }

    /// Accepts only JSON that etcd reads in the same way as Martlet. Go's decoder ignores the case of names, uses the
    /// last of several fields with one name, and fails at a value of another type.
    private static func checkContext(_ context: [UInt8]) throws {
        guard let fields = try JSON.parse(context).members, Set(fields.map(\.name)).count == fields.count else {
            throw EntryRefusal("the context of a configuration change is no record")
        }
        for field in fields {
            let isValid =
                switch field.name {
                case "id": field.value.unsigned != nil
                case "peerURLs", "clientURLs":
                    field.value == .null || field.value.array?.allSatisfy { $0.string != nil } == true
                case "isLearner", "isPromote": field.value.bool != nil
                case "name": field.value.string != nil
                default: false
                }
            guard isValid else {
                throw EntryRefusal("the context of a configuration change has a bad field \"\(field.name)\"")
            }
        }
    }

    private func check(_ change: (raft: ConfChange, wanted: MembershipChange)) throws(EntryRefusal) {
        guard change.raft.nodeID != .none else { throw EntryRefusal("a configuration change of nobody") }
        switch change.wanted {
        case .add(let member): try checkPeerURLs(member.peerURLs)
        case .updatePeerURLs(_, let urls): try checkPeerURLs(urls)
        case .promote: break
        case .remove(let id):
            guard cluster.voters.contains(where: { $0.id != id }) else {
                throw EntryRefusal("\(id) is the last voter")
            }
        }
    }

    private func checkPeerURLs(_ urls: [String]) throws(EntryRefusal) {
        do throws(MembershipError) { try cluster.checkPeerURLs(urls) } catch { throw EntryRefusal("\(error)") }
    }
}
