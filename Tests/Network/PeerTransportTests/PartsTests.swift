import Base
import MartletBackend
import MartletIntegrity
import MartletMemberCore
import MartletMemberRuntime
import MartletMembership
import MartletPeerTransport
import Testing

/// The life of a stream that is dialled, event by event.
@Suite struct StreamDialTests {
    @Test func dialsUntilItIsStopped() {
        var dial = StreamDial()
        #expect(dial.start() == .dial(attempt: 1))
        #expect(dial.start() == .nothing, "a second start")
        dial.accepted(1)
        #expect(dial.isAttached)
        #expect(dial.lost(1) == .wait(attempt: 1))
        #expect(dial.lost(1) == .nothing, "told twice")
        #expect(dial.waited(1) == .dial(attempt: 2))
        #expect(dial.waited(1) == .nothing, "a late timer")
        #expect(dial.lost(1) == .nothing, "what the first attempt still reports")
        dial.accepted(1)
        #expect(!dial.isAttached, "a late answer to the first attempt")
        #expect(dial.lost(2) == .wait(attempt: 2))
        #expect(dial.stop() == .nothing)
        #expect(dial.waited(2) == .nothing, "the timer after the stop")
        #expect(dial.state == .stopped)
    }

    @Test func stopHangsUp() {
        var dial = StreamDial()
        _ = dial.start()
        dial.accepted(1)
        #expect(dial.stop() == .close)
        #expect(dial.lost(1) == .nothing, "the connection's end after the stop")
    }
}

@Suite struct PeerPartsTests {
    @Test(
        arguments: [
            ("3.5.1", SemanticVersion(major: 3, minor: 5, patch: 1)),
            ("3.7.0-rc.1", SemanticVersion(major: 3, minor: 7)),
            ("3.4.23+git", SemanticVersion(major: 3, minor: 4, patch: 23)), ("3.5", nil), ("", nil), ("3.5.x", nil),
            ("3.-5.1", nil), ("3.5.1.2", nil),
        ] as [(String, SemanticVersion?)]) func versions(text: String, version: SemanticVersion?)
    {
        #expect(SemanticVersion(ofPeer: text) == version)
    }

    @Test(
        arguments: [
            ("http://127.0.0.1:2380", PeerAddress.tcp(host: "127.0.0.1", port: 2380)),
            ("http://[::1]:2380", .tcp(host: "::1", port: 2380)), ("http://host:1/x", nil),
            ("unix:///tmp/s", .unix(path: "/tmp/s")), ("https://127.0.0.1:2380", .tls(host: "127.0.0.1", port: 2380)),
            ("http://127.0.0.1", nil),
            ("http://127.0.0.1:99999", nil), ("nonsense", nil),
        ] as [(String, PeerAddress?)]) func addresses(url: String, address: PeerAddress?)
    {
        #expect(PeerAddress(url: url) == address)
    }

    @Test func anotherURLAfterAFailure() {
        var urls = PeerURLs(["a", "b"])
        #expect(urls.current == "a")
        urls.advance()
        #expect(urls.current == "b")
        urls.replace(with: ["a", "b"])
        #expect(urls.current == "b", "the same list changes nothing")
        urls.advance()
        #expect(urls.current == "a")
        urls.replace(with: ["c"])
        #expect(urls.current == "c")
        #expect(PeerURLs([]).current == nil)
    }
}

/// What Martlet members tell each other of the windows of the log.
@Suite struct ChecksumHeaderTests {
    private let note = ChecksumHeader(
        cluster: ClusterID(0xda30_57c8_06f9_5c7e), member: MemberID(0x8e9e_05c5),
        checksums: PeerChecksums(
            origin: LogIndex(2741),
            intervals: [
                .init(index: LogIndex(3000), hash: 0x0f5a_2b3c), .init(index: LogIndex(4000), hash: 0xFFFF_FFFF),
            ]))

    @Test func roundTrip() {
        #expect(note.text == "2 da3057c806f95c7e 8e9e05c5 2741 3000=f5a2b3c 4000=ffffffff")
        #expect(ChecksumHeader(note.text) == note)
        let empty = ChecksumHeader(cluster: ClusterID(1), member: MemberID(2))
        #expect(ChecksumHeader(empty.text) == empty)
        var quarantined = note
        quarantined.checksums.isQuarantined = true
        #expect(quarantined.text == "2 da3057c806f95c7e 8e9e05c5 2741 quarantine 3000=f5a2b3c 4000=ffffffff")
        #expect(ChecksumHeader(quarantined.text) == quarantined)
    }

    @Test(arguments: [
        "", "2", "2 2", "2 1 2", "1 1 2 0", "2 x 2 0", "2 1 2 x", "2 1 2 -1", "2 1 2 3000=1", "2 1 2 0 ",
        "2 1 2 0 3000", "2 1 2 0 3000=", "2 1 2 0 3000=1=2", "2 1 2 0 3001=5", "2 1 2 0 0=5", "2 1 2 0 -1000=5",
        "2 1 2 0 4000=1 3000=1", "2 1 2 0 3000=1 3000=1", "2 1 2 0 3000=100000000",
        "2 1 2 0 99999999999999999999=1", "2 1 2 0 1000=1 quarantine",
        "2 1 2 0 quarantine quarantine", "2 1 2 0" + (1...17).map { " \($0 * 1000)=1" }.joined(),
    ]) func whatIsNoNote(_ text: String) {
        #expect(ChecksumHeader(text) == nil)
    }
}

@Suite struct ByteBudgetTests {
    @Test func connectionsShareTheLimit() {
        var budget = ByteBudget(limit: 10)
        // The third is more than what is left.
        let reserved = [6, .max, 5, 4].map { budget.reserve($0) }
        #expect(reserved == [true, false, false, true])
        budget.release(6)
        #expect(budget.held == 4)
    }
}
