internal import Glibc

/// The service manager that started the process, if it expects notifications, as systemd does for `Type=notify`.
public enum ServiceManager {
    /// The messages of sd_notify(3).
    public enum Notice: String, Sendable {
        case ready = "READY=1"
        case stopping = "STOPPING=1"
    }

    /// Sends a notice to the socket in `NOTIFY_SOCKET`. Does nothing without that variable; errors are ignored.
    public static func notify(_ notice: Notice) {
        guard let variable = getenv("NOTIFY_SOCKET") else { return }
        let path = String(cString: variable)
        guard path.hasPrefix("/") || path.hasPrefix("@") else { return }
        _ = try? DatagramSender(to: path).send(Array(notice.rawValue.utf8))
    }
}
