internal import Glibc
internal import Platform

/// The service manager that started the process, if it expects notifications, as systemd does for `Type=notify`.
public enum ServiceManager {
    /// The messages of sd_notify(3).
    public enum Notice: String, Sendable {
        /// Extends the start-up timeout to 90 s from now. systemd's default allows 90 s for the whole start-up.
        case starting = "EXTEND_TIMEOUT_USEC=90000000"
        case ready = "READY=1"
        case stopping = "STOPPING=1"
    }

    /// Keeps extending systemd's start-up timeout while start-up makes progress, as when it reads or receives a large
    /// database. A member that only waits for a quorum gets no extension. Runs until it is cancelled.
    public static func extendStart() async {
        var former: (seconds: Double, bytes: Int) = (-.infinity, 0)
        repeat {
            let used: (seconds: Double, bytes: Int) = (
                ProcessStatistics.current().cpuSeconds, ProcessStatistics.diskBytes()
            )
            if used.seconds - former.seconds >= 3 || used.bytes - former.bytes >= 16 << 20 { notify(.starting) }
            former = used
        } while (try? await Task.sleep(for: .seconds(30))) != nil
    }

    /// Sends a notice to the socket in `NOTIFY_SOCKET`. Does nothing without that variable; errors are ignored.
    public static func notify(_ notice: Notice) {
        guard let variable = getenv("NOTIFY_SOCKET") else { return }
        let path = String(cString: variable)
        guard path.hasPrefix("/") || path.hasPrefix("@") else { return }
        _ = try? DatagramSender(to: path).send(Array(notice.rawValue.utf8))
    }
}
