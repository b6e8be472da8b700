internal import ArgumentParser
internal import MartletEtcdProto

/// Generates load on any server of etcd's v3 API, with one kind of request at a time. Every request has a distinct key,
/// which general HTTP load generators do not support.
@main
struct MartletBench: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet-bench", abstract: "Measures a server of etcd's v3 API.",
        subcommands: [
            Compare.self, Growth.self, Tenants.self, NoisyTenant.self, Put.self, Range.self, Scan.self, Watch.self,
            KeepAlive.self,
        ])
}

extension MartletBench {
    struct Put: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Puts distinct keys.")

        @OptionGroup var options: LoadOptions

        func run() async throws {
            let value = [UInt8](repeating: UInt8(ascii: "v"), count: options.valueSize)
            let keySize = options.keySize
            try await report(
                Load(options: options, path: "/etcdserverpb.KV/Put") { number in
                    var message: [UInt8] = []
                    message.reserveCapacity(keySize + value.count + 8)
                    Wire.appendBytesField(1, decimalKey(number, size: keySize), to: &message)
                    if !value.isEmpty { Wire.appendBytesField(2, value, to: &message) }
                    return message
                })
        }
    }

    struct Range: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Reads the keys written by `put`, one by one.")

        @OptionGroup var options: LoadOptions

        @Flag(help: "Use serializable reads, which the member answers without the cluster.")
        var serializable = false

        func run() async throws {
            let keySize = options.keySize
            let serializable = serializable
            try await report(
                Load(options: options, path: "/etcdserverpb.KV/Range") { number in
                    var message: [UInt8] = []
                    Wire.appendBytesField(1, decimalKey(number, size: keySize), to: &message)
                    if serializable { Wire.appendVarintField(7, 1, to: &message) }
                    return message
                })
        }
    }
}

/// `number` in decimal, padded with zeros on the left.
func decimalKey(_ number: Int, size: Int) -> [UInt8] {
    var key = [UInt8](repeating: UInt8(ascii: "0"), count: size)
    var rest = number
    var index = size
    while rest > 0, index > 0 {
        index -= 1
        key[index] = UInt8(ascii: "0") + UInt8(rest % 10)
        rest /= 10
    }
    return key
}

private func report(_ load: Load) async throws {
    let result = try await load.run()
    print("\(result.requests) requests in \(result.seconds.rounded(toPlaces: 2)) s,", terminator: " ")
    print("\(Int(Double(result.requests) / result.seconds)) requests/s;", terminator: " ")
    let median = result.latencies.microseconds(at: 0.5)
    let tail = result.latencies.microseconds(at: 0.99)
    print("latency: median \(median) µs, 99 % \(tail) µs, longest \(result.latencies.longest) µs")
}

extension Double {
    fileprivate func rounded(toPlaces places: Int) -> Double {
        var scale = 1.0
        for _ in 0..<places { scale *= 10 }
        return (self * scale).rounded() / scale
    }
}
