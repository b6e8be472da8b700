import MartletAuth
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import Platform
import PlatformSim
import Testing

@Suite("Simple tokens") struct SimpleTokensTests {
    private let backend: BufferedBackend
    private var store: AuthStore
    private let alice = Array("alice".utf8)
    private let timeToLive = Duration.seconds(300)
    private let start = Instant(nanoseconds: 1_000_000_000)

    init() throws {
        let file = try BackendFile.open("db", on: SimDisk())
        backend = try BufferedBackend(try file.read())
        store = try AuthStore(backend)
        let secret = AuthRequest.Secret(hashed: Array("eHl6".utf8))
        for request: AuthRequest in [
            .addUser(name: AuthStore.rootUser, secret, hasNoPassword: false),
            .grantRole(user: AuthStore.rootUser, role: AuthStore.rootRole), .enable,
            .addUser(name: alice, secret, hasNoPassword: false),
        ] { try apply(request) }
    }

    private mutating func apply(_ request: AuthRequest) throws(EtcdError) {
        try store.apply(request, storingIn: backend, salt: [], hash: { _, _ in nil })
    }

    private mutating func recognize(
        _ token: String, at now: Instant, applied: UInt64 = 100
    ) throws(EtcdError) -> ClientRecognition {
        try store.recognize(.simpleToken(token), at: now, applied: applied, timeToLive: timeToLive)
    }

    private mutating func refusal(of token: String, at now: Instant) -> EtcdError? {
        do {
            _ = try recognize(token, at: now)
            return nil
        } catch { return error }
    }

    private mutating func refusal(ofLogin user: [UInt8]) -> EtcdError? {
        do {
            _ = try store.authenticate(user, tokenPrefix: "abc", index: 7)
            return nil
        } catch { return error }
    }

    @Test("A token names its user, at the newest revision, as long as it is used in time")
    mutating func use() throws {
        let token = try store.authenticate(alice, tokenPrefix: "abc", index: 7)
        #expect(token == "abc.7")
        var now = start
        for _ in 0..<3 {
            let known = ClientRecognition.known(ClientIdentity(user: alice, revision: store.revision))
            #expect(try recognize(token, at: now) == known)
            try apply(.addRole(Array("role \(now)".utf8)))
            now = now + (timeToLive - .milliseconds(1))
        }
        now = now + .milliseconds(2)
        #expect(refusal(of: token, at: now) == .invalidAuthToken)
    }

    @Test("A token is issued in either form, accepted in both, and in no other")
    mutating func forms() throws {
        #expect(try store.authenticate(alice, tokenPrefix: "abc", index: 7, form: .previousIndex) == "abc.6")
        #expect(
            (5...8).map { refusal(of: "abc.\($0)", at: start) } == [.invalidAuthToken, nil, nil, .invalidAuthToken])
    }

    @Test("A store that replaces another keeps the tokens of users with the same password")
    mutating func inherited() throws {
        let token = try store.authenticate(alice, tokenPrefix: "abc", index: 7)
        let root = try store.authenticate(AuthStore.rootUser, tokenPrefix: "def", index: 8)
        let former = store
        try apply(.changePassword(name: alice, .init(hashed: Array("bmV3".utf8))))
        store = try AuthStore(backend)
        store.inheritTokens(of: former)
        #expect(refusal(of: token, at: start) == .invalidAuthToken)
        #expect(refusal(of: root, at: start) == nil)
        let revisions = [alice, AuthStore.rootUser].map {
            store.renewed(ClientIdentity(user: $0, revision: former.revision)).revision
        }
        #expect(revisions == [former.revision, store.revision], "the same holds for requests that wait")
    }

    @Test("A token that is never used ends as well, and takes no memory then")
    mutating func expiry() throws {
        _ = try store.authenticate(alice, tokenPrefix: "abc", index: 7)
        store.expireTokens(at: start, timeToLive: timeToLive)
        store.expireTokens(at: start + (timeToLive - .seconds(1)), timeToLive: timeToLive)
        #expect(store.tokens.count == 1)
        store.expireTokens(at: start + timeToLive, timeToLive: timeToLive)
        #expect(store.tokens.count == 0)
    }

    @Test("A token of an entry that is still to be applied is waited for, any other is refused")
    mutating func later() throws {
        #expect(try recognize("abc.101", at: start, applied: 100) == .later(index: 101))
        // From etcd 3.5.3 on it may be that of the next entry.
        #expect(try recognize("abc.100", at: start, applied: 100) == .later(index: 101))
        _ = try store.authenticate(alice, tokenPrefix: "abc", index: 100)
        try apply(.deleteUser(alice))
        for text in ["abc.100", "abc.99", "abc", "", ".", "abc.-1", "abc.1.2", "abc.18446744073709551616"] {
            #expect(refusal(of: text, at: start) == .invalidAuthToken, "\(text)")
        }
    }

    @Test(
        "Tokens end with their user, another password, and authentication",
        arguments: [
            AuthRequest.deleteUser(Array("alice".utf8)),
            .changePassword(name: Array("alice".utf8), .init(hashed: Array("eHl6".utf8))), .disable,
        ]) mutating func ends(change: AuthRequest) throws
    {
        let token = try store.authenticate(alice, tokenPrefix: "abc", index: 7)
        let root = try store.authenticate(AuthStore.rootUser, tokenPrefix: "def", index: 8)
        try apply(change)
        #expect(refusal(of: token, at: start) == .invalidAuthToken)
        // That of others goes on, unless there is nothing to log in to.
        #expect(store.tokens.count == (change == .disable ? 0 : 1))
        if change != .disable {
            let known = ClientRecognition.known(ClientIdentity(user: AuthStore.rootUser, revision: store.revision))
            #expect(try recognize(root, at: start) == known)
        }
    }

    @Test("Nobody logs in without a password, or while authentication is off")
    mutating func refusals() throws {
        let certified = Array("certified".utf8)
        try apply(.addUser(name: certified, .init(), hasNoPassword: true))
        for name in [certified, Array("nobody".utf8)] {
            #expect(refusal(ofLogin: name) == .authFailed)
        }
        try apply(.disable)
        #expect(refusal(ofLogin: alice) == .authNotEnabled)
    }
}
