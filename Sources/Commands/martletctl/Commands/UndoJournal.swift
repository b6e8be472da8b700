internal import FoundationEssentials
internal import MartletAdministration
internal import MartletBackupStores
internal import MartletStreams

/// Records which keys this user's `undo` commands have deleted. Undoing an earlier revision must not bring back a key
/// that was deleted on purpose later. The cluster's history cannot tell such a deletion from one that `undo` made.
///
/// The file is `martlet/undo-journal` in the user's state directory. Each line has one deletion: its revision, the
/// key's checksum, and the revision that was undone. Errors in reading or writing the file are ignored. Without a
/// record, `undo` just leaves the key deleted, and prints the flag that would restore it.
struct UndoJournal {
    private static let fileName: String = "undo-journal"
    /// The maximum number of lines in the journal. The oldest lines are dropped first.
    private static let lineLimit: Int = 100_000

    private let directory: String? = StateDirectory.ofUser.map { $0 + "/martlet" }

    var deletions: [Undo.Deletion] {
        guard let directory, let text = try? String(contentsOfFile: "\(directory)/\(Self.fileName)", encoding: .utf8)
        else { return [] }
        return text.split(whereSeparator: \.isNewline).compactMap { line in
            let numbers: [Int64] = line.split(separator: " ").compactMap { Int64($0) }
            guard numbers.count == 3, let key = UInt32(exactly: numbers[1]) else { return nil }
            return Undo.Deletion(revision: numbers[0], keyChecksum: key, undone: numbers[2])
        }
    }

    func add(_ new: [Undo.Deletion]) {
        guard let directory, !new.isEmpty else { return }
        let lines: [String] = (deletions + new).suffix(Self.lineLimit).map {
            "\($0.revision) \($0.keyChecksum) \($0.undone)\n"
        }
        let text: [UInt8] = Array(lines.joined().utf8)
        try? DirectoryStore(creating: directory).write(BufferedSource(holding: text), size: 0, to: Self.fileName)
    }
}
