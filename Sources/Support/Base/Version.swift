package enum Version {
    /// The version of etcd with the same API, flags and formats.
    package static let api = "3.7.1"
    package static let martlet = "0.6.0"

    /// The version of the compiler, derived from the language version.
    package static var swift: String {
        #if compiler(>=6.4)
            "6.4 or later"
        #elseif compiler(>=6.3.1)
            "6.3.1 or later"
        #elseif compiler(>=6.3)
            "6.3"
        #else
            "6.2"
        #endif
    }

    /// The platform in Go's notation, as in etcd.
    package static var platform: String {
        #if arch(x86_64)
            let architecture = "amd64"
        #elseif arch(arm64)
            let architecture = "arm64"
        #else
            let architecture = "unknown"
        #endif
        return "linux/\(architecture)"
    }
}
