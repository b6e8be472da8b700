package import ArgumentParser
internal import Base
package import MartletOperations
internal import MartletStreams

/// The options and the implementation of `snapshot restore`, which `martletctl` and `martletutl` share.
package struct RestoreOptions: ParsableArguments {
    package static let abstract: String = "Makes the data directory of a new cluster's member from a snapshot."
    package static let discussion: String = """
        Run it for each member, with its own name and URL, and with the same snapshot, list and token:

          martletutl snapshot restore backup.db --name m1 --data-dir m1.etcd \\
            --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380 \\
            --initial-advertise-peer-urls http://10.0.0.1:2380 --initial-cluster-token restored-1

        The revision is bumped and marked as compacted, so that clients read their keys anew. A lone member follows \
        the clock, and several members add a billion. --bump-revision 0 keeps the revision and the history, as \
        etcdutl does.

        The file may be compressed with gzip or zstd, and encrypted with age; - is standard input. The directory \
        appears when it is complete.
        """

    @Option(help: "The directory to make; missing or empty. (default: NAME.etcd)", completion: .directory)
    var dataDir: String = ""
    @Option(help: "The directory of the write-ahead log, if it is kept apart.", completion: .directory)
    var walDir: String = ""
    @Option(help: "This member's name.")
    var name: String = "default"
    @Option(help: "NAME=PEER-URL of every member of the new cluster.")
    var initialCluster: String = "default=http://localhost:2380"
    @Option(help: "Sets the new cluster apart from the old one.")
    var initialClusterToken: String = "etcd-cluster"
    @Option(help: "This member's peer URLs.")
    var initialAdvertisePeerUrls: String = "http://localhost:2380"
    @Flag(help: "Accepts a file without a checksum, such as a copy of member/snap/db.")
    package var skipHashCheck: Bool = false
    @Option(help: "Adds so much to the revision, in place of the default bump; 0 for no bump.")
    package var bumpRevision: UInt64?
    /// A hidden option for the Helm chart's restore job: the revision to bump the restored data to, if it exceeds both
    /// `--bump-revision` and the snapshot's revision.
    @Option(help: .private) var bumpTarget: Int64 = 0
    @Flag(help: "Makes all earlier revisions count as compacted; goes with --bump-revision.")
    var markCompacted: Bool = false
    @Option(help: "Without effect.")
    var initialMemoryMapSize: UInt64 = 0
    @OptionGroup package var keys: IdentityOptions
    @Argument(help: "What to restore from.", completion: .file())
    package var file: [String] = []

    package init() {}

    /// Validates the options, and returns the restore that they describe.
    /// - Parameter impliesMark: whether a revision bump implies `--mark-compacted`, so that the flag may be omitted.
    ///   This also covers a bump that the restore chooses later.
    package func settings(impliesMark: Bool = false) throws -> Restore {
        let isBumped: Bool = bumpRevision.map { $0 > 0 } ?? impliesMark
        guard markCompacted == isBumped || isBumped && impliesMark else {
            throw CommandFailure(.arguments, "--mark-compacted required if --bump-revision > 0, and only then")
        }
        var restore: Restore = Restore(dataDirectory: dataDir.isEmpty ? "\(name).etcd" : dataDir)
        restore.walDirectory = walDir.isEmpty ? nil : walDir
        restore.name = name
        restore.initialCluster = initialCluster
        restore.clusterToken = initialClusterToken
        restore.peerURLs = initialAdvertisePeerUrls
        restore.checksHash = !skipHashCheck
        restore.revisionBump = bumpRevision ?? 0
        restore.bumpTarget = bumpTarget
        return restore
    }

    package func run() throws {
        try file.require(1...1, "snapshot restore requires exactly one argument")
        var restore: Restore = try settings()
        restore.checksVersion = true
        let mayRepeatRevisions: Bool = try bumpRevision == nil && !restore.useDefaultBump()
        let (member, cluster, revision): (String, String, Int64?) = try Terminal.withProgress("restoring") {
            // Only a pipe, or a file that is compressed or encrypted, is read as a stream. An unreadable file, such as
            // a locked one on SMB, is restored by its path, which gives the better error message.
            guard StreamSource.isPipe(file[0]) || (try? Packing.ofFile(file[0])) != nil else {
                return try restore.run(from: file[0], progress: $0)
            }
            let input: StreamSource = try StreamSource(file[0])
            guard !input.isTerminal else { throw CommandFailure(.arguments, "a terminal has no snapshot; use a pipe") }
            return try restore.run(from: input, named: input.name, identities: keys.identities())
        }
        if let warning = DatabaseFile.lagWarning(for: file[0]) { Terminal.note(warning) }
        Terminal.note(
            "restored snapshot into \(restore.dataDirectory): added member \(member) to cluster \(cluster)"
                + (revision.map { ", revision \($0)" } ?? ""))
        guard mayRepeatRevisions, let revision else { return }
        Terminal.note(
            "warning: if the cluster has been restored or recovered since this snapshot was saved, clients may have "
                + "seen higher revisions, and would miss the new writes. In that case restore all members again, each "
                + "with the same number: --bump-revision \(restore.bumpOfAnotherRestore(after: revision)) "
                + "--mark-compacted")
    }
}

/// The options and the implementation of `snapshot status`, which `martletctl` and `martletutl` share.
package struct StatusOptions: ParsableArguments {
    package static let abstract: String =
        "Prints a snapshot's hash, revision, number of keys, size and storage version."

    @Argument(help: "The snapshot.", completion: .file())
    var file: [String] = []

    package init() {}

    package func run(writeOut: String, lockTimeout: Duration) throws {
        try file.require(1...1, "snapshot status requires exactly one argument")
        let format: OutputFormat = try OutputFormat(named: writeOut)
        let status: SnapshotStatus = try Terminal.withProgress("reading") {
            try DatabaseFile(file[0], lockTimeout: lockTimeout).status(progress: $0)
        }
        if let warning = DatabaseFile.lagWarning(for: file[0]) { Terminal.note(warning) }
        try format.print([
            .init("hash", "hash", "Hash", status.hash, shown: String(status.hash, radix: 16)),
            .init("revision", "revision", "Revision", status.revision),
            .init("total keys", "totalKey", "Keys", status.keys),
            .init("total size", "totalSize", "Size", status.bytes, shown: ByteCount.text(status.bytes)),
            .init("version", "version", "Version", text: status.version),
        ])
    }
}

extension OutputFormat {
    /// One value of a command's result, with the name that it has in each of the formats `table`, `json` and `fields`.
    package struct Figure {
        fileprivate let names: (column: String, key: String, field: String)
        fileprivate let json: JSON
        fileprivate let plain: String
        fileprivate let shown: String

        package init(
            _ column: String, _ key: String, _ field: String, _ number: some BinaryInteger, shown: String? = nil
        ) {
            names = (column, key, field)
            json = .number("\(number)")
            plain = "\(number)"
            self.shown = shown ?? plain
        }

        init(_ column: String, _ key: String, _ field: String, text: String) {
            names = (column, key, field)
            json = .string(text)
            plain = text
            shown = text
        }
    }

    package func print(_ figures: [Figure]) throws {
        let table: Table = Table(figures.map(\.names.column), [figures.map(\.shown)])
        let text: String =
            switch self {
            case .simple: table.simple
            case .table: table.framed
            case .json: JSON.object(figures.map { .init($0.names.key, $0.json) }).text + "\n"
            case .fields: figures.map { "\"\($0.names.field)\" : \($0.plain)\n" }.joined()
            case .protobuf: throw refusal
            }
        Terminal.write(Array(text.utf8))
    }
}
