internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import MartletPlatformLinux
internal import RaftCore
internal import SwiftProtobuf

/// Applies WAL entries to the rows that were salvaged from a damaged database, as a server would.
///
/// If a transaction compares a key whose last change is lost, it can take another branch than it originally did. That
/// then shifts the revisions of all later transactions. The replay collects the keys that may be affected.
struct LogReplay {
    /// How closely the salvaged rows match the state to which the server originally applied the entries.
    enum Basis {
        case whole
        /// The rows of damaged pages are included as they were read, so a few of their bytes are wrong.
        case approximate
        case incomplete
    }

    let basis: Basis
    private(set) var appliedEntries: Int = 0
    /// The keys that are changed in either branch of a transaction whose outcome may differ from the original one.
    private(set) var doubtfulKeys: Set<[UInt8]> = []

    init(on basis: Basis) { self.basis = basis }

    /// Applies the normal entries among `entries` to `store`.
    /// - Parameter commit: writes the store's changes to its file.
    mutating func apply(_ entries: [Entry], to store: KeyValueStore, commit: () throws -> Void) throws {
        let cluster: RaftCluster = try RaftCluster(id: ClusterID(0), localID: .none, recoveringFrom: store.backend)
        let applier: Applier = try Applier(store, cluster: cluster, limits: ApplyLimits(quotaBytes: 0)) {
            LinuxPasswords().bcrypt($0, salt: $1, cost: 10)
        }
        let header: ResponseHeader = ResponseHeader(clusterID: ClusterID(0), memberID: .none, term: .zero)
        for entry in entries where entry.type == .normal {
            let txn: Etcdserverpb_TxnRequest? = basis == .whole ? nil : Self.transaction(in: entry)
            var budget: ReadBudget = ReadBudget(units: .max)
            var response: [UInt8] = []
            _ = try applier.apply(entry, header: header, &budget, isAwaited: { _ in txn != nil }, into: &response)
            if let txn { note(txn, result: try? Etcdserverpb_TxnResponse(serializedBytes: response)) }
            appliedEntries += 1
            if store.backend.needsCommit { try commit() }
        }
    }

    private static func transaction(in entry: Entry) -> Etcdserverpb_TxnRequest? {
        let request = try? Etcdserverpb_InternalRaftRequest(serializedBytes: Array(entry.data))
        return request?.hasTxn == true ? request?.txn : nil
    }

    /// Adds a transaction's keys to `doubtfulKeys` if it may have taken another branch than it originally did.
    /// Corrupted rows can only make a successful comparison fail, whereas missing rows can change its result either
    /// way.
    private mutating func note(_ txn: Etcdserverpb_TxnRequest, result: Etcdserverpb_TxnResponse?) {
        guard txn.compare.isEmpty || basis == .approximate && result?.succeeded == true else {
            return doubt(txn.success + txn.failure)
        }
        for (index, operation) in txn.success.enumerated() {
            guard case .requestTxn(let nested)? = operation.request else { continue }
            note(nested, result: result?.responses.dropFirst(index).first?.responseTxn)
        }
    }

    private mutating func doubt(_ operations: [Etcdserverpb_RequestOp]) {
        for operation in operations {
            switch operation.request {
            case .requestPut(let put)?: doubtfulKeys.insert(Array(put.key))
            case .requestDeleteRange(let deletion)?: doubtfulKeys.insert(Array(deletion.key))
            case .requestTxn(let nested)?: doubt(nested.success + nested.failure)
            case .requestRange?, nil: break
            }
        }
    }
}
