import MartletPlatformLinux
import Testing

@Suite struct DestinationOrderTests {
    /// Each destination has its source behind `<`, or none without a route. The first is the preferred one.
    @Test(arguments: [
        ("a route", "10.0.0.1<10.0.0.2", "2001:db8::1"),
        ("matching scope", "198.51.100.1<198.51.100.2", "2001:db8::1<fe80::1"),
        ("matching scope of IPv4", "fd00::1<fd00::2", "198.51.100.1<169.254.0.2"),
        ("matching label", "10.0.0.1<10.0.0.2", "2001:db8::1<fd00::2"),
        ("global IPv6 before IPv4", "2001:db8::1<2001:db8::2", "10.0.0.1<10.0.0.2"),
        ("IPv4 before unique local IPv6", "10.0.0.1<10.0.0.2", "fd00::1<fd00::2"),
        ("IPv4 before 6to4", "10.0.0.1<10.0.0.2", "2002:c633:6401::1<2002:c633:6401::2"),
        ("loopback", "::1<::1", "127.0.0.1<127.0.0.1"),
        ("smaller scope", "fe80::1%1<fe80::2%1", "2001:db8::1<2001:db8::2"),
        ("longer common prefix", "2001:db8:1::1<2001:db8:1::2", "2001:db8:2::1<2001:db8:1::2"),
    ])
    func prefers(rule: String, first: String, second: String) {
        for given in [[first, second], [second, first]] {
            #expect(sorted(given) == [first, second].map { String($0.prefix { $0 != "<" }) }, "\(rule)")
        }
    }

    @Test(arguments: [
        ["10.9.9.9<10.0.0.2", "10.0.0.3<10.0.0.2"], ["fd00::8000:0:0:1<fd00::2", "fd00::3<fd00::2"],
        ["10.0.0.1", "2001:db8::1"],
    ])
    func keepsTheOrderOfEquals(_ given: [String]) {
        for given in [given, given.reversed()] {
            #expect(sorted(given) == given.map { String($0.prefix { $0 != "<" }) })
        }
    }

    private func sorted(_ pairs: [String]) -> [String] {
        let parts = pairs.map { $0.split(separator: "<").map(String.init) }
        return DestinationOrder.sorted(parts.map { $0[0] }) { destination in
            parts.first { $0[0] == destination }?.dropFirst().first
        }
    }
}
