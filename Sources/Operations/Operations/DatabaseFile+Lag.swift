internal import Base
internal import MartletBackend
internal import MartletPlatformLinux
internal import MartletWAL
internal import Platform
internal import RaftCore

extension DatabaseFile {
    /// Returns the WAL directory of the data directory whose database is at `path`, or nil if the file is not in a data
    /// directory.
    package static func logDirectory(beside path: String) -> String? {
        let absolute: String = LinuxDisk().absolutePath(path)
        return absolute.hasSuffix("/snap/db") ? absolute.dropLast("snap/db".count) + "wal" : nil
    }

    /// Returns a warning if the database is in a data directory whose WAL has changes that the database lacks, as after
    /// a kill. Otherwise returns nil.
    package static func lagWarning(for path: String) -> String? {
        let disk: LinuxDisk = LinuxDisk()
        guard let log = logDirectory(beside: path) else { return nil }
        let advice: String =
            "use `snapshot save` at a running member, or start this one and stop it cleanly, or use `martletutl recover`"
        do {
            guard try WriteAheadLog.exists(on: disk, directory: log) else { return nil }
            let file: BackendFile = try DatabaseFile(path, lockTimeout: .nanoseconds(1)).openBackend()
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
