internal import CMartletConsole

/// The files of the web console, which are compiled into the binary.
enum ConsoleFiles {
    /// The contents of the files, keyed by their paths in `Sources/Server/Console/Web`.
    static var all: [String: String] {
        Dictionary(
            uniqueKeysWithValues: (0..<martlet_console_count()).map {
                (String(cString: martlet_console_name($0)), String(cString: martlet_console_text($0)))
            })
    }
}
