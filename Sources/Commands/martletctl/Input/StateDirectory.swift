internal import FoundationEssentials

/// Finds the directory in which `martletctl` keeps files between runs. Environment variables with a relative path are
/// ignored.
enum StateDirectory {
    /// The state directory that systemd has made for the service, or the first one if there are several.
    static var ofService: String? { path(in: "STATE_DIRECTORY").map { String($0.prefix { $0 != ":" }) } }

    /// The directory that all programs of the user share, by the XDG specification.
    static var ofUser: String? { path(in: "XDG_STATE_HOME") ?? path(in: "HOME").map { $0 + "/.local/state" } }

    private static func path(in variable: String) -> String? {
        ProcessInfo.processInfo.environment[variable].flatMap { $0.hasPrefix("/") ? $0 : nil }
    }
}
