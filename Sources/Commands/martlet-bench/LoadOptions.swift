internal import ArgumentParser

/// The command line options that set the server, the concurrency and the request sizes of a load.
struct LoadOptions: ParsableArguments {
    @OptionGroup var server: ServerOptions

    @Option(help: "Number of requests to send.")
    var count = 100_000

    @Option(help: "Number of connections to open.")
    var connections = 10

    @Option(help: "Number of outstanding requests on each connection.")
    var streams = 10

    @Option(help: "Size of a key in bytes; keys are decimal numbers, padded with zeros.")
    var keySize = 16

    @Option(help: "Size of a value in bytes.")
    var valueSize = 256

    func validate() throws {
        guard count > 0, connections > 0, streams > 0 else {
            throw ValidationError("--count, --connections and --streams must be positive")
        }
        guard keySize >= String(count - 1).utf8.count, valueSize >= 0 else {
            throw ValidationError("--key-size \(keySize) is too small for \(count) keys")
        }
    }
}
