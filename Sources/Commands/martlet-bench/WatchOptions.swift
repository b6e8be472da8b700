internal import ArgumentParser

/// The command line options of the watch benchmark.
struct WatchOptions: ParsableArguments {
    @OptionGroup var server: ServerOptions
    @OptionGroup var process: ProcessOptions

    @Option(help: "Number of watches on all connections together.")
    var watches = 1000

    @Option(help: "Number of watched keys; each watch has one key.")
    var keys = 1

    @Option(help: "Number of connections for the watches.")
    var connections = 10

    @Option(help: "Number of watch streams on each connection.")
    var streams = 10

    @Option(help: "Number of puts to send; 0 only measures the memory of idle watches.")
    var count = 10_000

    @Option(help: "Size of a value in bytes.")
    var valueSize = 256

    @Option(help: "Maximum number of puts with missing events.")
    var ahead = 10

    @Option(
        help: "Puts per second, independent of received events, to measure latency; 0 is as fast as --ahead allows.")
    var rate = 0

    func validate() throws {
        guard watches > 0, keys > 0, connections > 0, streams > 0, ahead > 0, count >= 0, rate >= 0 else {
            throw ValidationError("--count and --rate must not be negative, all other numbers must be positive")
        }
        guard watches % keys == 0 else {
            throw ValidationError("--watches \(watches) cannot be spread evenly over \(keys) keys")
        }
        guard valueSize >= WatchMessages.numberBytes else {
            throw ValidationError("--value-size must be at least \(WatchMessages.numberBytes)")
        }
    }
}
