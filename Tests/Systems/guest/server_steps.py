"""What a running member does with its files."""

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .member import Member, Pairs, encoded, metric, peer_url, request
from .steps import Step, expect, utl, wait_for

# A start takes some hundred calls. One for each block of a segment would be 15,625.
WRITES_OF_A_START: int = 5000


def first_start(folder: Path) -> None:
    member = Member(folder)
    program = member.launch()

    def serves_within_budget() -> bool:
        serves = member.serves()
        writes = int(Path(f"/proc/{program.process.pid}/io").read_text().split("syscw:")[1].split()[0])
        expect(writes < WRITES_OF_A_START, f"the start has taken {writes} writes so far")
        return serves

    wait_for("the start", serves_within_budget, program)
    member.stop()


def kills(folder: Path) -> None:
    member = Member(folder, "--snapshot-count=5", "--max-snapshots=1").start()
    for _ in range(2):
        member.put(6)
        with member.load():
            member.program.kill()
        member.start()


def defrag(folder: Path) -> None:
    member = Member(folder).start()
    member.put(12)
    member.make_free_pages()
    before = member.database.stat().st_ino
    member.ctl("defrag").succeeds()
    expect(member.database.stat().st_ino != before, "the database is the old file")
    with member.load():
        for _ in range(3):
            member.call("maintenance/defragment")
    member.verify()
    member.stop()
    expect_no_leftovers(member)
    member.start()


def kill_in_defrag(folder: Path) -> None:
    """The raft snapshots keep a start from rebuilding a lost database from the log."""
    member = Member(folder, "--snapshot-count=5").start()
    member.put(12)
    member.make_free_pages()
    with member.load(), ThreadPoolExecutor() as pool:
        answer = pool.submit(member.call, "maintenance/defragment")
        # The copy exists only for a moment, which wait_for would miss.
        while not leftovers(member) and not answer.done():
            time.sleep(0.005)
        member.program.kill()
    member.start()
    member.call("maintenance/defragment")
    member.put(3)
    member.program.kill()
    member.start()


def segment_change(folder: Path) -> None:
    member = Member(folder, "--snapshot-count=10", "--max-wals=1").start()
    log = folder / "member/wal"
    [first] = log.glob("*.wal")
    # The branch that is not taken fills the log, and leaves the database small.
    filler = json.dumps({"failure": [{"request_put": {"key": encoded("f"), "value": encoded("f" * 1_400_000)}}]})
    for _ in range(47):
        request(member.port, "/v3/kv/txn", filler)
        member.put(1)

    def is_purged() -> bool:
        member.put(5)
        return not first.exists()

    wait_for("the removal of the first segment", is_purged)
    member.program.kill()
    member.start()


def follower_snapshot(folder: Path) -> None:
    """The follower is a learner, so two members are enough."""
    flags = ["--snapshot-count=10", "--snapshot-catchup-entries=1"]
    pairs: Pairs = {}
    leader = Member(folder / "leader", *flags, acknowledged=pairs).start()
    added = leader.call("cluster/member/add", peerURLs=[peer_url(1)], isLearner=True)
    flags += ["--initial-cluster-state=existing", f"--initial-cluster=m0={peer_url(0)},m1={peer_url(1)}"]
    follower = Member(folder / "follower", *flags, number=1, acknowledged=pairs)

    def has_caught_up() -> bool:
        try:
            return "kvs" in follower.call("kv/range", key=list(pairs)[-1], serializable=True)
        except OSError:
            return False

    def is_promoted() -> bool:
        try:
            return "members" in leader.call("cluster/member/promote", ID=added["member"]["ID"])
        except OSError:
            return False

    # The first snapshot replaces an empty database, and the second one that has keys.
    for end in (follower.stop, lambda: follower.program.kill()):
        leader.put(24)
        # A leader keeps the entries that a follower lacks, but not across its restart.
        leader.stop()
        leader.start()
        wait_for("the follower's snapshot", has_caught_up, follower.launch(), leader.program)
        expect(metric(follower.port, "etcd_network_snapshot_receive_success") > 0, "no snapshot was needed")
        end()
    wait_for("the follower's start", has_caught_up, follower.launch())
    wait_for("the promotion", is_promoted, follower.program)
    follower.verify()
    follower.stop()
    expect_no_leftovers(follower)
    utl("check", follower.directory)


def leftovers(member: Member) -> list[str]:
    return [name for name in os.listdir(member.database.parent) if name != "db" and not name.endswith(".snap")]


def expect_no_leftovers(member: Member) -> None:
    """NFS and SMB list a removed file for a moment after its last close."""
    wait_for("the removal of the database's copies", lambda: not leftovers(member))


STEPS: list[Step] = [first_start, kills, defrag, kill_in_defrag, segment_change, follower_snapshot]
