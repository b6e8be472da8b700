internal import Glibc
internal import Platform

/// The service manager that started the process, if it expects notifications, as systemd does for `Type=notify`.
public enum ServiceManager {
    /// The messages of sd_notify(3).
    public enum Notice: String, Sendable {
        /// The start may take 90 s from now on, which is systemd's default for all of it.
        case starting = "EXTEND_TIMEOUT_USEC=90000000"
        case ready = "READY=1"
        case stopping = "STOPPING=1"
    }

    /// Asks for more time while the start makes progress, as in reading or receiving a large database. A member that
    /// only waits for a quorum gets none. Runs until it is cancelled.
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
