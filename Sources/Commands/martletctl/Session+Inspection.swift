internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport

extension Session {
    func inspector() throws -> Inspector { Inspector(try settings, loggingInAt: try startAnonymousClient()) }

    /// Starts a client that sends no token, for commands that log in by themselves.
    func startAnonymousClient() throws -> EtcdClient {
        var anonymous: EtcdClient.Configuration = try settings
        anonymous.credentials = nil
        return try start(anonymous)
    }

    /// Throws unless the output format is one of `formats`. Commands call this before they change anything.
    func requireFormat(_ formats: OutputFormat...) throws {
        guard formats.contains(printer.format) else { throw printer.format.refusal }
    }
}

/// Returns the single byte of `--separator`, or throws if the value has another length.
func separatorByte(_ separator: Bytes) throws -> UInt8 {
    guard separator.bytes.count == 1 else { throw CommandFailure(.arguments, "--separator must be one byte") }
    return separator.bytes[0]
}

/// Returns a count with its noun in the singular or the plural, such as `1 key` or `2 keys`.
func counted(_ count: Int, _ noun: String) -> String { "\(count) \(noun)\(count == 1 ? "" : "s")" }
