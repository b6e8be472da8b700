"""The requests that produce each data directory, and the responses that tests expect from it.

Tests contain revisions, hashes and snapshot indexes of `single` and `crash`, so their requests and the order count.
"""

import base64
import json

from etcd import PATIENCE, Failure, Server, run


def keys(server, *revisions):
    """All keys, and the hash of the store, at each revision and at the current one."""
    def content(revision):
        return server.call("kv/range", key=b"\0", range_end=b"\0", revision=revision).get("kvs", [])

    def checksum(revision):
        return json.loads(server.ctl("endpoint", "hashkv", f"--rev={revision}", "--write-out=json"))[0]["HashKV"]

    def attempt(function, revision):
        try:
            return function(revision)
        except Failure as error:
            return {"error": str(error)}

    current = current_revision(server)
    return {
        "current_revision": current,
        "kv_at_revision": {revision: attempt(content, revision) for revision in (*revisions, current)},
        "hashkv": {revision: attempt(checksum, revision) for revision in (0, *revisions, current)},
    }


def current_revision(server):
    return int(server.call("kv/range", key=b"\0")["header"]["revision"])


def services(server):
    """Leases, users, roles, members and alarms."""
    leases = []
    for lease in server.call("lease/leases").get("leases", []):
        response = server.call("lease/timetolive", ID=lease["ID"], keys=True)
        leases.append({**response, "keys": sorted(response.get("keys", []), key=base64.b64decode)})
    users = server.call("auth/user/list").get("users", [])
    roles = server.call("auth/role/list").get("roles", [])
    return {
        "leases": leases,
        "users": {name: server.call("auth/user/get", name=name).get("roles", []) for name in users},
        "roles": {name: server.call("auth/role/get", role=name).get("perm", []) for name in roles},
        "members": server.call("cluster/member/list"),
        "alarms": server.call("maintenance/alarm").get("alarms", []),
        # 3.4 does not have this call.
        "auth_status": None if server.release.version.startswith("3.4") else server.call("auth/status"),
    }


def enable_authentication(server):
    def permit(role, kind, key, end=b""):
        server.call("auth/role/grant", name=role, perm={"permType": kind, "key": key, "range_end": end})

    for role in "root", "reader", "writer":
        server.call("auth/role/add", name=role)
    permit("reader", "READ", b"k/", b"k0")
    permit("writer", "READWRITE", b"w/", b"w0")
    permit("writer", "WRITE", b"single")
    permit("writer", "READ", b"from-key", b"\0")
    for user, roles in ("root", ["root"]), ("alice", ["writer", "reader"]), ("bob", []):
        server.call("auth/user/add", name=user, password=user + "pw")
        for role in roles:
            server.call("auth/user/grant", user=user, role=role)
    server.call("auth/user/changepw", name="bob", password="bobpw2")
    server.call("auth/user/add", name="certonly", options={"no_password": True})
    server.call("auth/user/add", name="temp", password="x")
    server.call("auth/user/delete", name="temp")
    server.call("auth/enable")


def attach_leases(server):
    """Keys with leases, of which some change or lose theirs; one lease is revoked."""
    big = 0x1122334455667788
    for lease, seconds in (big, 1_000_000), (7, 5_000_000), (99, 600_000), (12345678901, 700_000):
        server.call("lease/grant", ID=lease, TTL=seconds)
    for key, value, lease in (
        (b"a", b"x", big), (b"b", b"y", big), (b"c", b"z", 7), (b"d", b"gone", 99), (b"e", b"gone2", 99),
        (b"f", b"moved", 7), (b"f", b"moved-to-big", big), (b"g", b"was leased", 7), (b"g", b"unleased", 0),
    ):
        server.put(b"lease/" + key, value, lease=lease)
    server.call("lease/revoke", ID=99)


def run_transactions(server):
    """One transaction takes the first branch, the other the second, which contains a third one."""
    def put(key, value):
        return {"request_put": {"key": key, "value": value}}

    server.call(
        "kv/txn", compare=[{"result": "GREATER", "target": "VERSION", "key": b"k/000", "version": 1}],
        success=[
            put(b"txn/a", b"1"), put(b"txn/b", b"2"), {"request_delete_range": {"key": b"k/001"}},
            {"request_range": {"key": b"k/", "range_end": b"k0", "limit": 2}},
        ],
        failure=[put(b"txn/never", b"x")])
    server.call(
        "kv/txn", compare=[{"result": "GREATER", "target": "CREATE", "key": b"nope", "create_revision": 0}],
        success=[put(b"txn/never", b"1")],
        failure=[put(b"txn/c", b"else-branch"), {"request_txn": {"success": [put(b"txn/nested", b"n")]}}])


def single(release, folder):
    """One member with all kinds of data, stopped in order."""
    server = Server(release, folder / "single").start("--snapshot-count=50").wait()
    enable_authentication(server)
    server.login("alice", "alicepw")
    server.put(b"w/by-alice", b"1")
    server.put(b"single", b"2")
    server.login("root", "rootpw")
    server.put(b"by-root", b"3")
    server.call("auth/disable")
    server.token = None
    server.put_all(b"k/%03d", b"value-%d", 40)
    for number in range(3):
        server.put_all(b"k/%03d", b"value-%%d-round-%d" % number, 10)
    server.call("kv/deleterange", key=b"k/010")
    server.call("kv/deleterange", key=b"k/020", range_end=b"k/025")
    attach_leases(server)
    run_transactions(server)
    server.put(b"bin/\0\xff\x80", bytes(range(256)))
    server.put(b"empty/value")
    server.put(b"big/100k", bytes((7 * i + i // 251) % 256 for i in range(102400)))
    server.put(b"big/5000", b"five-thousand " * 357)
    server.put(b"k/010", b"reborn")
    server.put(b"\xff\xff", b"last-key")
    for number in range(60):
        server.put(b"hot", b"h%d" % number)
    server.put(b"ign", b"v1", lease=7)
    server.put(b"ign", b"v2", ignore_lease=True)
    server.put(b"ign", ignore_value=True)
    server.call("kv/compaction", revision=87, physical=True)
    server.put_all(b"post/%02d", b"after-compaction-%d", 30)
    server.call("kv/deleterange", key=b"post/05")
    server.put(b"post/06", b"again")
    server.put_all(b"post/%02d", b"second-%d", 20)
    # The tombstone of post/05.
    server.call("kv/compaction", revision=188, physical=True)
    server.put_all(b"tail/%02d", b"t%d", 20)
    server.call("kv/deleterange", key=b"tail/", range_end=b"tail0")
    server.put_all(b"tail/%02d", b"tt%d", 15)
    server.ctl("snapshot", "save", folder / "snapshot.db")
    member = server.call("cluster/member/list")["members"][0]["ID"]
    server.call("maintenance/alarm", action="ACTIVATE", memberID=member, alarm="NOSPACE")
    expected = keys(server, 87, 187, 188, 189, 230) | services(server)
    expected["maintenance_hash"] = server.call("maintenance/hash")["hash"]
    server.stop()
    return expected


def restored(release, folder):
    """The snapshot that `single` saved, restored. No server listens at the URL, which determines the member's ID."""
    url = "http://127.0.0.1:27999"
    run(release.etcdutl, "snapshot", "restore", folder / "snapshot.db", f"--data-dir={folder / 'restored'}",
        "--name=r1", f"--initial-cluster=r1={url}", f"--initial-advertise-peer-urls={url}",
        "--initial-cluster-token=restored-token")


def crash(release, folder):
    """One member with authentication, killed while its backend is far behind the log."""
    server = Server(release, folder / "crash")
    server.start("--snapshot-count=45", "--backend-batch-interval=10h", "--backend-batch-limit=1000000").wait()
    server.put_all(b"c/%03d", b"v%d", 70)
    server.call("kv/deleterange", key=b"c/000")
    server.call("lease/grant", ID=4242, TTL=8_000_000)
    server.put(b"c/leased", b"L", lease=4242)
    server.call("kv/compaction", revision=30, physical=True)
    enable_authentication(server)
    server.login("root", "rootpw")
    # These requests are entries of the log. After the last change they would cause one more snapshot.
    expected = services(server)
    server.put_all(b"d/%03d", b"after-%d", 45)
    server.call("kv/txn", success=[{"request_put": {"key": b"d/t%d" % n, "value": b"%d" % n}} for n in (1, 2)])
    expected |= keys(server, 30, 50, 100)
    server.process.kill()
    server.process.wait()
    return expected


def walcut(release, folder):
    """One member whose log has two segments."""
    server = Server(release, folder / "walcut").start("--snapshot-count=20", "--max-request-bytes=9000000").wait()
    for number in range(12):
        server.put(b"huge", b"z" * 8_000_000)
        server.put(b"small/%02d" % number, b"%d" % number)
    server.put_all(b"after/%02d", b"%d", 25)
    server.put(b"huge", b"now small")
    server.call("kv/compaction", revision=51, physical=True)
    server.call("maintenance/defragment")
    server.put_all(b"end/%02d", b"%d", 5)
    expected = keys(server) | services(server)
    expected["maintenance_hash"] = server.call("maintenance/hash")["hash"]
    server.stop()
    return expected


def cluster(release, folder):
    """Three members, of which m4 replaces m2."""
    (folder / "cluster").mkdir()
    m1, m2, m3, m4 = (Server(release, folder / "cluster" / name, name) for name in ("m1", "m2", "m3", "m4"))
    # With the strict check the membership cannot change before all members have been connected for 5 s.
    options = "--snapshot-count=30", "--strict-reconfig-check=false"

    def start(*members, **settings):
        for member in members:
            member.start(*options, **settings)
        for member in members:
            member.wait()

    start(m1, m2, m3, cluster=[m1, m2, m3])
    m1.put_all(b"a/%02d", b"%d", 60)
    m1.call("lease/grant", ID=777, TTL=3_000_000)
    m1.put(b"leased", b"x", lease=777)
    ids = {member["name"]: member["ID"] for member in m1.call("cluster/member/list")["members"]}
    if m1.call("maintenance/status")["leader"] == ids["m2"]:
        m2.call("maintenance/transfer-leadership", targetID=ids["m1"])
    m1.call("cluster/member/remove", ID=ids["m2"])
    m2.process.wait(PATIENCE)
    m1.put_all(b"b/%02d", b"%d", 60)
    # After a restart raft's log begins at the last snapshot, so m4 has to get the database first.
    m3.stop()
    m1.stop()
    start(m1, m3)
    added = m1.call("cluster/member/add", peerURLs=[m4.peer], isLearner=True)["member"]["ID"]
    start(m4, cluster=[m1, m3, m4], state="existing")
    m1.call("cluster/member/promote", ID=added)
    m1.put_all(b"c/%02d", b"%d", 40)
    m1.call("cluster/member/update", ID=added, peerURLs=[m4.peer.replace("127.0.0.1", "localhost")])
    m1.put_all(b"d/%02d", b"%d", 10)
    head = current_revision(m1)
    m1.call("kv/compaction", revision=head - 30, physical=True)
    expected = keys(m1, head - 31, head - 30, head - 5) | services(m1)
    for member in m4, m3, m1:
        member.stop()
    return expected
