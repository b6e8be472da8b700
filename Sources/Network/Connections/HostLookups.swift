internal import Dispatch
internal import Glibc
package import NIOCore
package import NIOPosix
internal import Synchronization

/// Looks up hosts independently of each other, and numeric addresses not at all. NIO's resolver has one queue for an
/// event loop, so that the slow name of a dead peer delays the connections to all others.
package final class HostLookups: Sendable {
    package typealias LookUp = @Sendable (_ host: String, _ port: Int) throws -> [SocketAddress]

    package static let system: HostLookups = HostLookups(askSystem)

    private let lookUp: LookUp
    /// By host and port. Those who ask during a lookup share it, so a silent name blocks one thread.
    private let waiting: Mutex<[String: [EventLoopPromise<[SocketAddress]>]]> = Mutex([:])

    /// - Parameter lookUp: may block.
    package init(_ lookUp: @escaping LookUp) { self.lookUp = lookUp }

    /// Connects to the first address of `host` that accepts.
    package func connect(
        _ bootstrap: ClientBootstrap, to host: String, port: Int, on eventLoop: any EventLoop
    ) -> EventLoopFuture<any Channel> {
        let found: EventLoopFuture<[SocketAddress]> = addresses(of: host, port: port, on: eventLoop)
        return bootstrap.resolver(FoundAddresses(all: found)).connect(host: host, port: port)
    }

    private func addresses(of host: String, port: Int, on eventLoop: any EventLoop) -> EventLoopFuture<[SocketAddress]>
    {
        if let address = try? SocketAddress(ipAddress: host, port: port) { return eventLoop.submit { [address] } }
        let promise: EventLoopPromise<[SocketAddress]> = eventLoop.makePromise()
        let key: String = "\(host):\(port)"
        let isFirst: Bool = waiting.withLock { waiting in
            waiting[key, default: []].append(promise)
            return waiting[key]?.count == 1
        }
        if isFirst {
            // A serial queue gets a thread of its own; the global queues have one for each core.
            DispatchQueue(label: "lookup").async {
                let result: Result<[SocketAddress], any Error> = Result { try self.lookUp(host, port) }
                for each in self.waiting.withLock({ $0.removeValue(forKey: key) }) ?? [] { each.completeWith(result) }
            }
        }
        return promise.futureResult
    }
}

/// One lookup has the addresses of both families.
private struct FoundAddresses: Resolver, Sendable {
    let all: EventLoopFuture<[SocketAddress]>

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        all.map { $0.filter { $0.protocol == .inet } }
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        all.map { $0.filter { $0.protocol == .inet6 } }
    }

    func cancelQueries() {}
}

private struct LookupFailure: Error, CustomStringConvertible {
    let status: CInt

    var description: String { status == EAI_NONAME ? "no such host" : String(cString: gai_strerror(status)) }
}

@Sendable private func askSystem(_ host: String, _ port: Int) throws -> [SocketAddress] {
    var hints: addrinfo = addrinfo()
    hints.ai_socktype = CInt(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    let status: CInt = getaddrinfo(host, String(port), &hints, &list)
    guard status == 0, let head = list else { throw LookupFailure(status: status) }
    defer { freeaddrinfo(head) }
    // SAFETY: the list lives until `freeaddrinfo`, and each entry's family says which structure its address is.
    return sequence(first: head) { $0.pointee.ai_next }.compactMap { entry -> SocketAddress? in
        let address: UnsafeRawPointer = UnsafeRawPointer(entry.pointee.ai_addr)
        switch entry.pointee.ai_family {
        case AF_INET: return SocketAddress(address.load(as: sockaddr_in.self), host: host)
        case AF_INET6: return SocketAddress(address.load(as: sockaddr_in6.self), host: host)
        default: return nil
        }
    }
}
