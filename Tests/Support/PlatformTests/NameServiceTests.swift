import Base
import Dispatch
import MartletPlatformLinux
import Synchronization
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct NameServiceTests {
    /// An answer to a question for `_s._tcp.d.`, with one record of each argument's type and data, owner by pointer.
    private func message(_ records: [(type: UInt8, data: [UInt8])], announced: UInt8? = nil) -> [UInt8] {
        var bytes: [UInt8] = [0, 1, 0x81, 0x80, 0, 1, 0, announced ?? UInt8(records.count), 0, 0, 0, 0]
        bytes += [2] + Array("_s".utf8) + [4] + Array("_tcp".utf8) + [1] + Array("d".utf8) + [0, 0, 33, 0, 1]
        for record in records {
            bytes += [0xC0, 12, 0, record.type, 0, 1, 0, 0, 0, 60, 0, UInt8(record.data.count)] + record.data
        }
        return bytes
    }

    private func name(_ labels: String...) -> [UInt8] {
        labels.flatMap { [UInt8($0.utf8.count)] + Array($0.utf8) } + [0]
    }

    @Test func readsRecords() throws {
        let bytes = message([
            (33, [0, 1, 0, 2, 9, 76] + name("a", "test")),
            // An alias on the way, and a target that points into the question.
            (5, name("x")), (33, [1, 0, 2, 0, 255, 255, 1, 98, 0xC0, 20]),
        ])
        let records = try #require(SystemLookups.records(in: bytes[...]))
        #expect(
            records == [
                ServiceRecord(priority: 1, weight: 2, port: 2380, target: "a.test"),
                ServiceRecord(priority: 256, weight: 512, port: 65535, target: "b.d"),
            ])
    }

    @Test func refusesWhatIsNoAnswer() {
        let whole = message([(33, [0, 1, 0, 2, 9, 76] + name("a", "test"))])
        #expect(SystemLookups.records(in: whole[...])?.count == 1)
        for count in 0..<whole.count {
            #expect(SystemLookups.records(in: whole.prefix(count)) == nil, "\(count) bytes")
        }
        #expect(SystemLookups.records(in: message([], announced: 1)[...]) == nil)
        // Data that is too short, and a target that points at itself.
        #expect(SystemLookups.records(in: message([(33, [0, 1, 0, 2, 9, 76])])[...]) == nil)
        let loop = message([(33, [0, 1, 0, 2, 9, 76, 0xC0, 48])])
        #expect(SystemLookups.records(in: loop[...]) == nil, "\(loop.count)")
    }

    /// Nothing that a server sends may trap.
    @Test(arguments: 0..<200 as Range<UInt64>) func survivesDamage(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var bytes = message([
            (33, [0, 1, 0, 2, 9, 76] + name("a", "test")), (33, [1, 0, 2, 0, 0, 1, 1, 98, 0xC0, 20]),
        ])
        for _ in 0..<Int.random(in: 1...6, using: &random) {
            let i = Int.random(in: 0..<bytes.count, using: &random)
            bytes[i] = UInt8.random(in: 0...255, using: &random)
        }
        for record in SystemLookups.records(in: bytes[...]) ?? [] { #expect(record.target.utf8.count <= 1025) }
    }

    @Test func addressesStandForThemselves() throws {
        #expect(try NameService.address(of: "127.0.0.1") == "127.0.0.1")
        #expect(try NameService.address(of: "::1") == "::1")
    }

    @Test func readsAllNamesOfAnAddress() {
        let bytes = message([(12, name("a", "test")), (12, name("x.peer", "test")), (12, name("b", "peer", "test"))])
        #expect(SystemLookups.names(in: bytes[...]) == ["a.test", "b.peer.test"])
        let hosts = Array("#10.0.0.1 no\n10.0.0.1\ta b # c\r\n10.0.0.11 d\n\n ::ffff:10.0.0.1 e\r\n0:0::1 f".utf8)
        #expect(SystemLookups.names(of: "10.0.0.1", inHosts: hosts) == ["a", "b", "e"])
        #expect(SystemLookups.names(of: "::1", inHosts: hosts) == ["f"])
        #expect(SystemLookups.reverseName(of: "10.0.2.1") == "1.2.0.10.in-addr.arpa.")
        let zeros = String(repeating: "0.", count: 26)
        #expect(SystemLookups.reverseName(of: "fd00::1a") == "a.1.\(zeros)0.0.d.f.ip6.arpa.")
    }

    @Test func aLateAnswerServesTheNextTry() async throws {
        let (answer, end) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
        let started = Atomic(0)
        let lookups = SharedLookups<Int>(deadline: .seconds(2)) { _ in
            // On one semaphore, a second lookup could take the signal that is meant for the first.
            let number = started.add(1, ordering: .relaxed).newValue
            (number == 1 ? answer : end).wait()
            return .success(number)
        }
        func ask() async -> Int? {
            await withCheckedContinuation { reply in lookups.ask("a") { reply.resume(returning: try? $0.get()) } }
        }
        #expect(await ask() == nil)
        answer.signal()
        #expect(await ask() == 1)
        #expect(await ask() == 1)
        end.signal()
    }

    /// The first lookup is slow, as after a lost query, so its answer is kept for at least two seconds.
    @Test(arguments: [("", 2), ("server misbehaving", 1), ("no such host", nil)] as [(String, Int?)])
    func aKeptAnswerYieldsToANewOne(failure: String, expected: Int?) async throws {
        let started = Atomic(0)
        let lookups = SharedLookups<Int>(staleAfter: patience) { name in
            let number = started.add(1, ordering: .relaxed).newValue
            if number == 1 { _ = DispatchSemaphore(value: 0).wait(timeout: .now() + 1) }
            return number == 1 || failure.isEmpty ? .success(number) : .failure(.init(name: name, reason: failure))
        }
        func ask() async -> Int? {
            await withCheckedContinuation { reply in lookups.ask("a") { reply.resume(returning: try? $0.get()) } }
        }
        let began = ContinuousClock.now
        #expect(await ask() == 1)
        let second = await ask()
        // A machine that has stalled for so long may have dropped the kept answer.
        #expect(second == expected || (second == nil && expected == 1 && .now - began > .seconds(3)))
    }

    @Test(arguments: [
        ("db.test", "10.0.0.1 fd00::1"), ("DB.test.", "10.0.0.1 fd00::1"), ("db", "10.0.0.1"), ("db.", "10.0.0.3"),
        ("db.test..", ""), ("test", ""), ("no.test", ""), ("10.0.0.1", ""), ("", ""),
    ])
    func aFinalDotDoesNotCountInHosts(name: String, addresses: String) {
        let hosts = "10.0.0.1 db db.Test # no.test\nfd00::1\tdb.test.\r\n\n10.0.0.256 db.test\n10.0.0.3 db.\n10.0.0.4"
        #expect(SystemLookups.addresses(of: name, inHosts: Array(hosts.utf8)).joined(separator: " ") == addresses)
    }

    @Test(arguments: [
        ("", "files dns"), ("passwd: files\nhosts:dns files", "dns files"), ("hosts: dns # files", "dns"),
        ("hosts: files mdns4_minimal [NOTFOUND=return] dns myhostname", "files dns"), ("#hosts: dns", "files dns"),
    ])
    func readsTheOrderOfSources(file: String, sources: String) {
        #expect(SystemLookups.hostSources(inSwitch: Array(file.utf8)).joined(separator: " ") == sources)
    }

    /// Every address is found under its own names alone, however they are spelled.
    @Test(arguments: 0..<50 as Range<UInt64>) func findsWhatHostsLists(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        func pick(_ texts: String...) -> String { texts.randomElement(using: &random) ?? "" }
        func spelled(_ number: Int) -> String { pick("m", "M") + "\(number).test" + pick("", ".") }
        let numbers = (0..<20).map { _ in Int.random(in: 0..<12, using: &random) }
        let file = numbers.enumerated().map { line, number in
            pick("", " ") + "10.0.0.\(line)" + pick(" ", "\t", " x ") + spelled(number) + pick("", "\r", "# m1.test")
        }.joined(separator: "\n")
        for wanted in 0..<12 {
            let expected = numbers.indices.filter { numbers[$0] == wanted }.map { "10.0.0.\($0)" }
            #expect(SystemLookups.addresses(of: spelled(wanted), inHosts: Array(file.utf8)) == expected)
        }
    }
}
