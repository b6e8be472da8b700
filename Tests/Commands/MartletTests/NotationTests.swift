import Base
import MartletServerCore
import Testing
import martlet

@Suite struct NotationTests {
    @Test(arguments: [
        ("0", 0), ("0s", 0), ("100ms", 100_000_000), ("1m30s", 90_000_000_000), ("1.5h", 5_400_000_000_000),
        ("2h", 7_200_000_000_000), ("1us", 1000), ("1µs", 1000), ("7ns", 7), ("-1s", -1_000_000_000),
        (".5s", 500_000_000), ("1h0m0s", 3_600_000_000_000), ("0.0000000019s", 1),
    ])
    func durations(_ text: String, _ nanoseconds: Int64) {
        #expect(GoDuration.parse(text) == .nanoseconds(nanoseconds))
    }

    @Test(arguments: [
        "", "5", "s", "1", "1x", "1 s", "--1s", ".s", "1.2.3s", "9999999999h", "1s2", "+", "1e3s", "9223372036.9s",
    ])
    func badDurations(_ text: String) {
        #expect(GoDuration.parse(text) == nil)
    }

    @Test(arguments: [
        (0, "0s"), (100_000_000, "100ms"), (1_000_000_000, "1s"), (60_000_000_000, "1m0s"),
        (7_200_000_000_000, "2h0m0s"), (1_500_000_000, "1.5s"), (1_543_312, "1.543312ms"), (-5_000, "-5µs"),
    ])
    func formatsDurations(_ nanoseconds: Int64, _ text: String) {
        #expect(GoDuration.format(.nanoseconds(nanoseconds)) == text)
    }

    @Test(arguments: [
        ("127.0.0.1", true), ("::1", true), ("fe80::1%eth0", true), ("2001:db8:0:0:0:0:0:1", true),
        ("::ffff:1.2.3.4", true), ("1.2.3", false), ("256.1.1.1", false), ("example.com", false), ("1::2::3", false),
        ("", false), ("12345::", false),
    ])
    func addresses(_ text: String, _ isAddress: Bool) throws {
        var configuration = ServerConfiguration()
        let url = try? ServerURL("http://\(text.contains(":") ? "[\(text.replacing("%", with: "%25"))]" : text):1")
        if let url { configuration.listenClientURLs = [url] }
        let accepted = url != nil && (try? configuration.validate(fromFile: true)) != nil
        #expect(accepted == isAddress)
    }

    @Test func urlsAreSortedAndUnique() throws {
        let urls = try ServerURL.list("http://b:1, http://a:2,http://b:1,unix:///run/x.sock")
        #expect(urls.map(\.description) == ["http://a:2", "http://b:1", "unix:///run/x.sock"])
        #expect(urls[2].host == "/run/x.sock")
        #expect(try ServerURL("http://[::1]:5").address == "[::1]:5")
    }
}
