/// The system's resolver of host names. Calls block until the name service responds.
@available(*, deprecated, message: "The server does not use it.")
public protocol HostNames: Sendable {
    /// The numeric addresses of a host name; empty if it has none.
    func addresses(of name: String) -> [String]
    /// The host name of a numeric address; nil if it has none.
    func name(of address: String) -> String?
}
