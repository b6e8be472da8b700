internal import Base
internal import MartletClientAPI
internal import MartletPlatformLinux
internal import Platform

extension ServerURL {
    var listenAddress: ListenAddress { isUnixSocket ? .unix(path: host) : .tcp(host: host, port: port) }
}

extension ServerConfiguration {
    /// Each distinct client address with its URLs: `http` and `https` may share a port.
    var clientListeners: [(address: ListenAddress, urls: [ServerURL])] {
        var listeners: [(address: ListenAddress, urls: [ServerURL])] = []
        for url in listenClientURLs {
            if let i = listeners.firstIndex(where: { $0.address == url.listenAddress }) {
                listeners[i].urls.append(url)
            } else {
                listeners.append((url.listenAddress, [url]))
            }
        }
        return listeners
    }

    /// The duration above which a call is logged as slow.
    var slowRequest: Duration {
        warningUnaryRequestDuration == .zero ? .milliseconds(300) : warningUnaryRequestDuration
    }

    /// The settings for serving clients, derived from the flags. The integer conversions cannot overflow, because
    /// validation has bounded the values.
    var clientServer: ClientServer.Configuration {
        var client = ClientServer.Configuration()
        client.maxRequestBytes = maxRequestBytes.asLimit
        client.maxConcurrentStreams = UInt32(maxConcurrentStreams)
        client.hasGateway = grpcGateway
        client.reusesPorts = socketReusePort
        client.maxTxnOperations = maxTxnOperations.asLimit
        client.clientMemory = Int(clamping: clientMemoryBytes)
        if !explicit.contains("client-memory-bytes"), let limit = ProcessResources().memoryBytes {
            client.clientMemory = min(client.clientMemory, limit / 4)
        }
        // As in etcd, an interval below 100 ms is raised to 100 ms.
        if watchProgressNotifyInterval > .zero {
            client.watchProgressInterval = max(watchProgressNotifyInterval, .milliseconds(100))
        }
        client.keepaliveMinTime = keepaliveMinTime
        client.keepaliveInterval = keepaliveInterval
        client.keepaliveTimeout = keepaliveTimeout
        client.slowCall = slowRequest
        client.measuresCalls = metrics == "extensive"
        if enablePprof { client.threads = { ProcessStatistics.threads() } }
        client.requestTimeout = .seconds(5) + .milliseconds(2 * Int64(clamping: electionMilliseconds))
        client.corsOrigins = corsOrigins
        client.advertisedNames = advertiseClientURLs.map(\.host)
        client.allowedHosts = hostWhitelist
        client.serverVersion = Version.api
        return client
    }
}
