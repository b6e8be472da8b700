internal import Base
internal import MartletBackend
internal import MartletPlatformLinux
internal import MartletWAL
internal import Platform
internal import RaftCore

extension DatabaseFile {
    /// Where a data directory has its log, if the file is the database of one.
    package static func logDirectory(beside path: String) -> String? {
        let absolute: String = LinuxDisk().absolutePath(path)
        return absolute.hasSuffix("/snap/db") ? absolute.dropLast("snap/db".count) + "wal" : nil
    }

    /// A warning if the file is in a data directory whose log has changes that it lacks, as after a kill; nil
    /// otherwise.
    package static func lagWarning(for path: String) -> String? {
        let disk: LinuxDisk = LinuxDisk()
        guard let log = logDirectory(beside: path) else { return nil }
        let advice: String =
            "use `snapshot save` at a running member, or start this one and stop it cleanly, or use `martletutl recover`"
        do {
            guard try WriteAheadLog.exists(on: disk, directory: log) else { return nil }
            let file: BackendFile = try DatabaseFile(path, patience: .nanoseconds(1)).openBackend()
            defer { try? file.close() }
            let index: LogIndex = try BufferedBackend(try file.read()).consistentIndex
            let stored: StoredLog = try StoredLog(log, after: index)
            if let loss = stored.loss { return "warning: \(path) lacks all entries behind \(index), and \(loss)" }
            let count: Int = stored.entries.count { $0.type == .normal && !$0.data.isEmpty }
            guard count > 0 else { return nil }
            return "warning: \(path) lacks the last \(count == 1 ? "entry" : "\(count) entries") of the log in \(log); "
                + "for all changes \(advice)"
        } catch {
            return "warning: \(path) may lack changes of the log in \(log) (\(error)); for all changes \(advice)"
        }
    }
}
