internal import Platform

// The rules of a disk that is not local: for each call, the strictest of NFS, SMB and FUSE. See
// docs/internals/file-systems.md.
extension FileSystem {
    /// The names of removed files that are still open. They are listed, and no other file can have them.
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

    /// Whether another description's lock forbids a read or a write, as SMB's mandatory locks do.
    func isLockedOut(_ description: Int, of node: Int, writing: Bool) -> Bool {
        !isLocal && file(node)?.locks.contains { $0.description != description && (writing || !$0.isShared) } == true
    }

    /// On NFS the lack of space that a write reports may be that of any write since the last sync.
    mutating func reportDeferredWrites(of node: Int) {
        if isLocal { return }
        let sequence: Int = takeSequence()
        withFile(node) { $0.undoWrites(sequence: sequence) }
    }
}
