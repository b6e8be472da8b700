import Foundation
import Glibc
import Synchronization

/// Ends the programs started by tests if the test process is killed. Otherwise the servers would continue to use ports,
/// memory and processor time.
///
/// A shell reads from a pipe that only this process writes to. When this process ends for any reason, the pipe closes,
/// and the shell kills the programs that are still registered.
package final class ChildKeeper: Sendable {
    /// The instance of this process.
    static let shared = try? ChildKeeper()

    private static let script = """
        trap '' HUP INT TERM
        kept=' '
        while read -r change pid; do
            case $change in
            keep) kept="$kept$pid " ;;
            forget) case "$kept" in *" $pid "*) kept="${kept%% $pid *} ${kept#* $pid }" ;; esac ;;
            esac
        done
        for pid in $kept; do kill -KILL "$pid"; done 2>/dev/null
        """

    private let shell: pid_t
    private let notes: Mutex<FileHandle>

    package init() throws {
        let pipe = Pipe()
        let nothing = FileHandle.nullDevice.fileDescriptor
        // It must not fork and exit, as `setsid` does: an exited child without a waiter makes swift-testing's wait for
        // its own children spin.
        shell = try Spawn.start(
            "/bin/sh", ["-c", Self.script],
            Spawn.Streams(input: pipe.fileHandleForReading.fileDescriptor, output: nothing, errors: nothing))
        try pipe.fileHandleForReading.close()
        notes = Mutex(pipe.fileHandleForWriting)
    }

    package func keep(_ pid: Int32) { note("keep \(pid)") }

    /// Call it when the program has ended, because its process ID may be reused.
    package func forget(_ pid: Int32) { note("forget \(pid)") }

    private func note(_ line: String) {
        // Errors are ignored: the tests do not depend on it.
        notes.withLock { try? $0.write(contentsOf: Data((line + "\n").utf8)) }
    }

    /// Acts as if this process had ended; returns when the registered programs have been killed.
    package func close() {
        notes.withLock { try? $0.close() }
        _ = Spawn.end(of: shell, waits: true)
    }
}
