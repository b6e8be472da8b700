internal import Glibc

/// The limit of open files of this process (RLIMIT_NOFILE).
public enum OpenFileLimit {
    /// The soft limit on open files; `Int.max` if there is no limit.
    package static var current: Int {
        var limit: rlimit = rlimit()
        let result: Int32 = getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        return result == 0 ? Int(clamping: limit.rlim_cur) : .max
    }

    /// Raises the soft limit to the hard one, as Go's runtime does: systemd's soft limit of 1024 is meant for programs
    /// that use `select`. Child processes inherit the raised limit; Martlet starts none.
    /// - Returns: the new soft limit, `Int.max` for none.
    @discardableResult public static func raise() -> Int {
        let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        var limit = rlimit()
        guard getrlimit(resource, &limit) == 0 else { return .max }
        if limit.rlim_cur < limit.rlim_max {
            var raised = limit
            raised.rlim_cur = raised.rlim_max
            // Some sandboxes refuse `setrlimit`; the old limit then stays.
            if setrlimit(resource, &raised) == 0 { limit = raised }
        }
        return Int(clamping: limit.rlim_cur)
    }
}
