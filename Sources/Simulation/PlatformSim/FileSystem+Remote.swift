internal import Platform

// The rules of a disk that is not local: for each call, the strictest of NFS, SMB and FUSE. See
// docs/internals/file-systems.md.
extension FileSystem {
    /// Returns the names of removed files that are still open. A listing still shows these names, and no other file can
    /// take them.
    func lingeringNames(in directory: Int) -> [String] {
        removedWhileOpen.filter { $0.directory == directory && isBusy($0.node) }.map(\.name)
    }

    /// Whether a file is open or mapped, or a directory has such a file at any depth. Always false on a local disk.
    func isBusy(_ node: Int) -> Bool {
        if isLocal { return false }
        guard let entries = entries(of: node) else { return file(node)?.isOpen == true }
        return entries.values.contains(where: isBusy) || !lingeringNames(in: node).isEmpty
    }

    mutating func unlink(_ node: Int, named name: String, in directory: Int) {
        removedWhileOpen = (removedWhileOpen + [(directory, name, node)]).filter { isBusy($0.node) }
        change([.init(directory: directory, name: name, node: nil)])
    }

    /// Whether a lock held through another open file description forbids a read or a write, as SMB's mandatory locks
    /// do.
    func isLockedOut(_ description: Int, of node: Int, writing: Bool) -> Bool {
        !isLocal && file(node)?.locks.contains { $0.description != description && (writing || !$0.isShared) } == true
    }

    /// Undoes a file's unsynced writes after ENOSPC on a remote disk. On NFS, the ENOSPC that one write reports may
    /// belong to any write since the last sync.
    mutating func reportDeferredWrites(of node: Int) {
        if isLocal { return }
        let sequence: Int = takeSequence()
        withFile(node) { $0.undoWrites(sequence: sequence) }
    }
}
