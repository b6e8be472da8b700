import Base
import Testing

/// URLs as Go reads and writes them. `MemberURLTests` in `Conformance` asks a real etcd about the same kinds.
@Suite("Server URLs") struct ServerURLTests {
    @Test(arguments: [
        ("http://h:1", "http://h:1"), ("HTTP://h:1", "http://h:1"), ("hTTps://HOST:1", "https://HOST:1"),
        (" \t\nhttp://h:1\u{A0}", "http://h:1"), ("http://:1", "http://:1"), ("http://h:", "http://h:"),
        ("http://h:01", "http://h:01"), ("http://[::1]:5", "http://[::1]:5"),
        ("http://[fe80::1%25en0]:5", "http://[fe80::1%25en0]:5"),
        ("http://[fe80::1%25a%20b]:5", "http://[fe80::1%25a%20b]:5"),
        ("http://ü:1", "http://%C3%BC:1"), ("http://%c3%bc:1", "http://%C3%BC:1"), ("http://a%25b:1", "http://a%25b:1"),
        (#"http://a"b<c>:1"#, #"http://a"b<c>:1"#), ("http://u:p@h:1", "http://u:p@h:1"),
        ("http://u%2fv@h:1", "http://u%2Fv@h:1"), ("http://u!@h:1", "http://u%21@h:1"),
        ("http://h:1?", "http://h:1?"), ("http://h:1?a b", "http://h:1?a b"), ("http://h:1#", "http://h:1"),
        ("http://h:1#a b", "http://h:1#a%20b"), ("http://h:1#%7e", "http://h:1#%7e"),
        ("unix://localhost:1", "unix://localhost:1"), ("unix:///run/x.sock", "unix:///run/x.sock"),
        ("unixs:///a%20b", "unixs:///a%20b"), ("unix:///a b", "unix:///a%20b"), ("unix://rel/x", "unix://rel/x"),
    ])
    func written(_ given: String, _ text: String) throws {
        let url = try ServerURL(given)
        #expect(url.description == text)
        #expect(try ServerURL(text).description == text, "what is written is read as the same")
    }

    @Test(arguments: [
        ("", "URL scheme must be http, https, unix, or unixs: "),
        ("h:1", "URL scheme must be http, https, unix, or unixs: h:1"),
        ("ftp://h:1", "URL scheme must be http, https, unix, or unixs: ftp://h:1"),
        ("//h:1", "URL scheme must be http, https, unix, or unixs: //h:1"),
        ("1.2.3.4:5", #"parse "1.2.3.4:5": first path segment in URL cannot contain colon"#),
        ("://h:1", #"parse "://h:1": missing protocol scheme"#),
        ("http://a b:1", #"parse "http://a b:1": invalid character " " in host name"#),
        ("http://%zz:1", #"parse "http://%zz:1": invalid URL escape "%zz""#),
        ("http://%41:1", #"parse "http://%41:1": invalid URL escape "%41""#),
        ("http://%:1", #"parse "http://%:1": invalid URL escape "%:1""#),
        ("unix://a\nb", "parse \"unix://a\nb\": net/url: invalid control character in URL"),
        ("http://a\u{7F}:1", "parse \"http://a\u{7F}:1\": net/url: invalid control character in URL"),
        ("http://h:x", #"parse "http://h:x": invalid port ":x" after host"#),
        ("http://h:-1", #"parse "http://h:-1": invalid port ":-1" after host"#),
        ("http://::1:5", #"parse "http://::1:5": invalid port "::1:5" after host"#),
        ("http://[::1:5", #"parse "http://[::1:5": missing ']' in host"#),
        ("http://[::1]x:5", #"parse "http://[::1]x:5": invalid port "x:5" after host"#),
        ("http://a[::1]:5", #"parse "http://a[::1]:5": invalid IP-literal"#),
        ("http://[h]:5", #"parse "http://[h]:5": invalid host: "h" is no IPv6 address"#),
        ("http://[1.2.3.4]:5", #"parse "http://[1.2.3.4]:5": invalid host: "1.2.3.4" is no IPv6 address"#),
        ("http://[::1%en0]:5", #"parse "http://[::1%en0]:5": invalid URL escape "%en""#),
        ("http://a/b@h:1", #"URL address does not have the form "host:port": http://a/b@h:1"#),
        ("http://a\"@h:1", "parse \"http://a\"@h:1\": net/url: invalid userinfo"),
        ("http://h", #"URL address does not have the form "host:port": http://h"#),
        ("http://a]:1", #"URL address does not have the form "host:port": http://a]:1"#),
        ("http:h:1", #"URL address does not have the form "host:port": http:h:1"#),
        ("http:/h:1", #"URL address does not have the form "host:port": http:/h:1"#),
        ("http://h:65536", #"URL address does not have the form "host:port": http://h:65536"#),
        ("http://h:1/", "URL must not contain a path: http://h:1/"),
        ("http://h:1#%", ##"parse "http://h:1#%": invalid URL escape "%""##),
        ("unix:///%zz", #"parse "unix:///%zz": invalid URL escape "%zz""#),
        ("unix://", "URL must name a socket, as in unix://path: unix://"),
        ("unix:x", "URL must name a socket, as in unix://path: unix:x"),
    ])
    func refused(_ given: String, _ words: String) {
        let error = #expect(throws: ServerURLError.self) { try ServerURL(given) }
        #expect(error?.description == words)
    }

    @Test func parts() throws {
        let zone = try ServerURL("http://[fe80::1%25en0]:5")
        #expect(zone.host == "fe80::1%en0" && zone.port == 5 && zone.address == "[fe80::1%en0]:5")
        let socket = try ServerURL("unix:///run/a%20b")
        #expect(socket.host == "/run/a b" && socket.isUnixSocket && !socket.isSecure && !socket.isReadByAllReleases)
        #expect(try ServerURL("unix://h:1").isReadByAllReleases)
        #expect(try ServerURL("http://u:p@h:").host == "h")
    }

    /// Any text is read or refused, and what is read is written so that it is read again as the same.
    @Test func anyText() throws {
        var random = SeededGenerator(seed: 1)
        let pieces = [
            "http", "unix", ":", "/", "//", "@", "[", "]", "%", "%25", "%c3", "?", "#", "::1", "h", "1", " ", "\"", "ü",
            "\u{1}", "-", ".", "%zz", "~", "+",
        ]
        var count = 0
        for _ in 0..<20_000 {
            var text = Bool.random(using: &random) ? "http://" : ""
            for _ in 0..<Int.random(in: 0..<8, using: &random) { text += pieces.randomElement(using: &random) ?? "" }
            if Bool.random(using: &random) { text += ":1" }
            guard let url = try? ServerURL(text) else { continue }
            count += 1
            #expect(try ServerURL(url.description) == url, "\(text)")
        }
        #expect(count > 1000)
    }
}
