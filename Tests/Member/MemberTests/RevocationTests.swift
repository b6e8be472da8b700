import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletAuth
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletWatch
import Platform
import Simulation
import SwiftProtobuf
import Testing

/// Access ends when it is revoked: for open watches, for tokens, and at a member that lags.
@Suite struct RevocationTests {
    /// One stream at the leader, and what its client has got.
    private struct Watching {
        let site: UsersSite
        let credentials: ClientCredentials
        var hub: WatchHub
        var values: [String] = []
        var end: EtcdError?

        init(_ site: UsersSite, _ credentials: ClientCredentials, from revision: Int64 = 0) throws {
            (self.site, self.credentials) = (site, credentials)
            let core = site.cluster[site.leader].core
            hub = WatchHub(header: ResponseHeader(clusterID: core.clusterID, memberID: core.localID, term: core.term))
            var description = WatchDescription(WatchSubject(KeyRange(key: Array("k0".utf8), rangeEnd: [])))
            description.startRevision = revision
            hub.receive(.create(description), on: hub.open())
            try exchange()
        }

        /// Passes on all that the hub and the member have for each other.
        mutating func exchange() throws {
            let member = site.cluster[site.leader]
            for _ in 0..<4 {
                let requests = hub.takeFeedRequests()
                member.post(requests.map { ClientRequest(callID: 0, body: .watch($0), credentials: credentials) })
                try site.cluster.pass(.milliseconds(50))
                for message in member.takeWatchMessages() { hub.receive(message) }
                hub.work()
                var responses: [[UInt8]] = []
                hub.takeOutput { _, output in responses += output.messages.map { Array(output.bytes[$0]) } }
                for response in try responses.map({ try Etcdserverpb_WatchResponse(serializedBytes: $0) }) {
                    #expect(response.created || !response.events.isEmpty, "a progress would let it skip events")
                    #expect(!response.canceled)
                    values += response.events.map { String(decoding: $0.kv.value, as: UTF8.self) }
                }
                end = hub.takeFailures().first?.error ?? end
            }
        }
    }

    /// The hub hears of the change and of the puts around it all at once.
    @Test(arguments: UsersSite.Login.allCases, UsersSite.Change.allCases)
    func aWatchGetsNothingFromAfterItsRevocation(login: UsersSite.Login, change: UsersSite.Change) throws {
        let site = try UsersSite()
        var watching = try Watching(site, site.credentials(login), from: 1)
        try site.put(["k0"], "before")
        try site.make(change)
        try site.put(["k0"], "after")
        try watching.exchange()
        #expect(watching.values == ["old", "before"] + (change == .otherUser ? ["after"] : []))
        #expect(watching.end == (change == .otherUser ? nil : .accessChanged))
    }

    @Test func anAnonymousWatchEndsWhenAuthenticationIsEnabled() throws {
        let site = try UsersSite(isEnabled: false)
        var watching = try Watching(site, .none)
        try site.make(.deleted)
        try site.put(["k0"], "before")
        try site.change(.authEnable, Etcdserverpb_AuthEnableRequest())
        try site.put(["k0"], "after")
        try watching.exchange()
        #expect(watching.values == ["before"] && watching.end == .accessChanged)
    }

    @Test func aWatchFromATimeWithoutAuthenticationIsNotTakenForItsUsers() throws {
        let site = try UsersSite()
        var watching = try Watching(site, site.credentials(.certificate))
        watching.hub.receive(.cancel(0), on: 0)
        watching.hub.takeOutput { _, _ in }
        try watching.exchange()
        try site.change(.authDisable, Etcdserverpb_AuthDisableRequest())
        let foreign = WatchSubject(KeyRange(key: Array("secret".utf8), rangeEnd: []))
        watching.hub.receive(.create(WatchDescription(foreign)), on: 0)
        try watching.exchange()
        try site.change(.authEnable, Etcdserverpb_AuthEnableRequest())
        try site.put(["secret"], "after")
        try watching.exchange()
        #expect(watching.values.isEmpty && watching.end == .accessChanged)
    }

    @Test func aWatchOutlastsItsTokenAndFurtherRights() throws {
        let site = try UsersSite { $0.tokenTimeToLive = .seconds(2) }
        var watching = try Watching(site, site.credentials(.simpleToken))
        try site.cluster.pass(.seconds(5))
        try site.change(.authUserGrantRole, grantOfRoot)
        try site.revoke(role: "readers")
        try site.put(["k0"], "after")
        try watching.exchange()
        #expect(watching.values == ["after"] && watching.end == nil)
    }

    private let grantOfRoot = Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = ("alice", "root") }

    private func failure(
        of body: ClientRequest.Body, _ credentials: ClientCredentials, at member: Int, _ site: UsersSite
    ) throws -> EtcdError? {
        site.cluster[member].post([ClientRequest(callID: 7, body: body, credentials: credentials)])
        if case .failure(let error) = try site.response(7, at: member) { return error } else { return nil }
    }

    @Test(arguments: [UsersSite.Login.signedToken, .boundToken], [UsersSite.Change.otherUser, .newPassword, .deleted])
    func aSignedTokenEndsWithItsPassword(login: UsersSite.Login, change: UsersSite.Change) throws {
        let site = try UsersSite()
        try site.change(.authUserGrantRole, grantOfRoot)
        let token = try site.credentials(login)
        try site.make(change)
        let isValid = change == .otherUser
        let grant = try Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 60 }.serializedData()
        for body in [.status, .auth(.users), .leaseGrant(Array(grant)), .defragment] as [ClientRequest.Body] {
            #expect(try failure(of: body, token, at: site.leader, site) == (isValid ? nil : .oldAuthRevision))
        }
        let range = try Etcdserverpb_RangeRequest.with { $0.key = Data("k0".utf8) }.serializedData()
        let readsKeys = try failure(of: .range(Array(range)), token, at: site.leader, site) == nil
        #expect(readsKeys == (isValid && login == .boundToken))
        #expect(try failure(of: .auth(.status), token, at: site.leader, site) == nil)
    }

    @Test(arguments: [UsersSite.Login.simpleToken, .signedToken, .boundToken])
    func aFollowerThatLagsTakesNoFormerToken(login: UsersSite.Login) throws {
        let site = try UsersSite()
        try site.change(.authUserGrantRole, grantOfRoot)
        let token = try site.credentials(login)
        try site.cluster.pass(.milliseconds(200))
        let follower = (site.leader + 1) % 3
        site.cluster.deaf = [follower]
        try site.make(.newPassword)
        let change = Etcdserverpb_AuthUserChangePasswordRequest.with { ($0.name, $0.hashedPassword) = ("root", "CCCC") }
        let bodies: [ClientRequest.Body] = [
            .auth(.change(.authUserChangePassword, try change.serializedBytes())), .hashKV([]),
        ]
        site.cluster[follower].post(zip(bodies, 10...).map { ClientRequest(callID: $1, body: $0, credentials: token) })
        try site.cluster.pass(.milliseconds(100))
        site.cluster.deaf = []
        for callID: UInt64 in [10, 11] {
            #expect(throws: login == .simpleToken ? EtcdError.invalidAuthToken : .oldAuthRevision) {
                try site.response(callID, at: follower).get()
            }
        }
    }

    /// Otherwise its `--initial-root-password-file` would undo `auth disable`.
    @Test func aSnapshotShowsThatAuthenticationWasOnMeanwhile() throws {
        let site = try UsersSite(isEnabled: false) { ($0.snapshotCount, $0.snapshotCatchUpEntries) = (10, 5) }
        let follower = (site.leader + 1) % 3
        site.cluster.kill(follower)
        try site.change(.authEnable, Etcdserverpb_AuthEnableRequest())
        try site.change(.authDisable, Etcdserverpb_AuthDisableRequest())
        for _ in 0..<60 { try site.put(["k0"], "v") }
        try site.cluster.pass(.seconds(30))
        try site.cluster.restart(follower)
        try #require(try site.cluster.run { $0[follower].isReady })
        #expect(site.cluster.snapshotsSent > 0 && site.cluster[follower].core.statistics().hasSeenAuthentication)
    }

    /// The follower has yet to learn of the user when the password arrives.
    @Test(arguments: [false, true], [false, true])
    func aPasswordIsRefusedIfItWouldBeDiscarded(isEnabled: Bool, noPassword: Bool) throws {
        let site = try UsersSite(isEnabled: isEnabled)
        let follower = (site.leader + 1) % 3
        site.cluster.deaf = [follower]
        try site.change(
            .authUserAdd,
            Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.options.noPassword) = ("bob", noPassword) })
        let change = Etcdserverpb_AuthUserChangePasswordRequest.with { ($0.name, $0.hashedPassword) = ("bob", "CCCC") }
        let body = ClientRequest.Body.auth(.change(.authUserChangePassword, try change.serializedBytes()))
        site.cluster[follower].post([ClientRequest(callID: 7, body: body, credentials: .root)])
        try site.cluster.pass(.milliseconds(100))
        site.cluster.deaf = []
        let response = try site.response(7, at: follower).map { _ in true }
        #expect(response == (noPassword ? .failure(.userTakesNoPassword) : .success(true)))
    }

    /// The token's auth revision is from another history, so only its password hash ties it to the user.
    @Test(arguments: UsersSite.Change.allCases)
    func aWatchWithATokenOfUnknownRevisionEndsLikeAnyOther(change: UsersSite.Change) throws {
        let site = try UsersSite()
        let alice = try #require(site.cluster[site.leader].core.applier.auth.user(Array("alice".utf8)))
        let identity = ClientIdentity(user: alice.name, revision: ClientIdentity.unknownRevision)
        var watching = try Watching(site, .boundClaims(identity, password: alice.password))
        try site.make(change)
        try site.put(["k0"], "after")
        try watching.exchange()
        #expect(watching.values == (change == .otherUser ? ["after"] : []))
        #expect(watching.end == (change == .otherUser ? nil : .accessChanged))
    }

    /// After any grants, the last one that has succeeded for a range says what the role may do there.
    @Test(arguments: 0..<10 as Range<UInt64>) func aGrantNarrowsOrFails(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let site = try UsersSite(members: 1, isEnabled: seed % 2 == 0)
        let kinds: [Authpb_Permission.TypeEnum] = [.read, .write, .readwrite]
        for _ in 0..<12 {
            let (end, kind) = (["", "b", "c"][random.next(below: 3)], kinds[random.next(below: 3)])
            let grant = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                ($0.name, $0.perm.permType) = ("readers", kind)
                ($0.perm.key, $0.perm.rangeEnd) = (Data("a".utf8), Data(end.utf8))
            }
            var wasRefused = false
            do { try site.change(.authRoleGrantPermission, grant) } catch let error as EtcdError
                where error == .permissionNotNarrowed
            {
                wasRefused = true
            }
            let role = try #require(site.cluster[0].core.applier.auth.role(Array("readers".utf8)))
            let held = role.permissions.filter { $0.key == Array("a".utf8) && $0.rangeEnd == Array(end.utf8) }
            let isWider = kind != .readwrite && held.contains { $0.kind.rawValue != UInt64(kind.rawValue) }
            #expect(isWider == wasRefused)
        }
    }
}
