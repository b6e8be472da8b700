internal import Base
internal import MartletConnections

extension EmbeddedMember {
    /// A URL of a member: `http://host:port`, `https://host:port` or `unix://path`.
    ///
    /// The host of an address to listen at is an IP address or `localhost`, and its port may be 0 for any free one.
    public struct Address: Sendable, ExpressibleByStringInterpolation, CustomStringConvertible {
        /// The URL as text.
        public let url: String
        private let reservation: PortReservation?

        /// Creates an address from a URL. The URL is validated later, by ``EmbeddedMember/run()``.
        public init(_ url: String) {
            self.url = url
            reservation = nil
        }

        public init(stringLiteral url: String) { self.init(url) }

        /// Chooses a free port now, for members that must know each other's addresses before they start. The port stays
        /// reserved for as long as the address or a copy of it exists.
        /// - Parameter url: a URL with port 0. Any other URL is used unchanged.
        /// - Throws: ``EmbeddedMember/Failure``.
        public init(reserving url: String) throws {
            guard let parsed = try? ServerURL(url), !parsed.isUnixSocket, url.hasSuffix(":0") else {
                self.init(url)
                return
            }
            do {
                self.init(url.dropLast(), try PortReservation(host: parsed.host))
            } catch {
                throw Failure(.listen, "no free port for \(url): \(NetworkErrorText.text(error))")
            }
        }

        private init(_ start: Substring, _ reservation: PortReservation) {
            url = "\(start)\(reservation.port)"
            self.reservation = reservation
        }

        public var description: String { url }

        var hasAnyPort: Bool { url.hasSuffix(":0") && !url.hasPrefix("unix") }
    }
}
