internal import ArgumentParser
internal import MartletCommandSupport

/// The flags that every `martletctl` command accepts.
struct Globals: ParsableArguments {
    @Option(help: "The members' client addresses.") var endpoints: CommaList = CommaList(argument: "127.0.0.1:2379")
    @Option(
        name: .shortAndLong, help: "simple, json, table, fields or protobuf.", completion: .list(OutputFormat.names))
    var writeOut: String = "simple"
    @Flag(help: "Prints keys, values and IDs in hexadecimal.") var hex: Bool = false
    @Option(help: "The time for a short command.") var commandTimeout: Timeout = Timeout(seconds: 5)
    @Option(help: "The time to connect; a command has the longer of the two.") var dialTimeout: Timeout = Timeout(
        seconds: 2)
    @Option(help: "The silence before a ping; at least 10s is used.") var keepaliveTime: Timeout = Timeout(seconds: 2)
    @Option(help: "The time for the answer to a ping.") var keepaliveTimeout: Timeout = Timeout(seconds: 6)
    @Option(help: "The largest request; 0 for 2 MiB.") var maxRequestBytes: Int64 = 0
    @Option(help: "The largest response; 0 for 2 GiB.") var maxRecvBytes: Int64 = 0

    @Option(help: "The authorities of the servers' certificates.", completion: .file()) var cacert: String?
    @Option(help: "This client's certificate.", completion: .file()) var cert: String?
    @Option(help: "Its key.", completion: .file()) var key: String?
    @Option(help: "With false, endpoints without a scheme use TLS.") var insecureTransport: Switch = true
    @Flag(help: "Accepts any server's certificate.") var insecureSkipTlsVerify: Bool = false

    @Option(help: "NAME:PASSWORD, or NAME to be asked for the password.") var user: String = ""
    @Option(help: "The password; --user is then a name, whatever it holds.") var password: String = ""
    @Option(help: "A signed token, in place of a user.") var authJwtToken: String = ""

    @Option(name: .shortAndLong, help: "Takes the endpoints from this domain's SRV records.") var discoverySrv: String =
        ""
    @Option(help: "The end of those records' service name.") var discoverySrvName: String = ""
    @Option(help: "With false, only records for TLS count.") var insecureDiscovery: Switch = true
    @Flag(help: "Logs what the client does.") var debug: Bool = false

    /// Throws if a flag on the command line has no effect, because another setting replaces it or is missing. A
    /// variable may be without effect, because it is set for many commands.
    func requireEffect(of invocation: Invocation) throws {
        if invocation.isOnCommandLine("endpoints"), !endpoints.values.isEmpty, !discoverySrv.isEmpty {
            throw CommandFailure(
                .arguments, "--endpoints has no effect beside --discovery-srv or ETCDCTL_DISCOVERY_SRV; give only one")
        }
        if invocation.isOnCommandLine("discovery-srv-name"), !discoverySrvName.isEmpty, discoverySrv.isEmpty {
            throw CommandFailure(.arguments, "--discovery-srv-name has no effect without --discovery-srv")
        }
        if invocation.isOnCommandLine("password"), !password.isEmpty, user.isEmpty {
            throw CommandFailure(
                .arguments, "--password has no effect without --user; it is the password to log in with")
        }
        if invocation.isOnCommandLine("user"), !user.isEmpty, !authJwtToken.isEmpty {
            throw CommandFailure(
                .arguments, "--user has no effect beside --auth-jwt-token or ETCDCTL_AUTH_JWT_TOKEN; give only one")
        }
    }
}
