"""A member under a memory limit of cgroups v2."""

from pathlib import Path

from .member import EVERYTHING, Member, encoded, request
from .steps import Failure, Step, expect, wait_for

LIMIT: int = 256 << 20
VALUE_BYTES: int = 1 << 20


def limit(folder: Path) -> None:
    """The database outgrows the limit, which is on the parent of the member's cgroup, as that of a pod is."""
    pod = Path("/sys/fs/cgroup/pod")
    (pod.parent / "cgroup.subtree_control").write_text("+memory")
    (pod / "member").mkdir(parents=True)
    (pod / "memory.max").write_text(str(LIMIT))
    member = Member(folder)
    wait_for("the start", member.serves, member.launch(pod / "member"))
    keys, value = [encoded(f"{number:04}") for number in range(LIMIT // VALUE_BYTES + 16)], encoded("v" * VALUE_BYTES)
    for key in keys:
        request(member.port, "/v3/kv/put", f'{{"key": "{key}", "value": "{value}"}}')

    # A response in JSON may take the clients' budget: a quarter of the limit, and 512 MiB without one.
    try:
        member.call("kv/range", limit=LIMIT // 4 // VALUE_BYTES + 4, **EVERYTHING)
        raise Failure("the clients' budget does not follow the limit")
    except OSError as error:
        expect("--client-memory-bytes" in str(error), str(error))
    page = member.call("kv/range", limit=4, **EVERYTHING)["kvs"]
    expect([pair["value"] for pair in page] == [value] * 4, "a page of the list is wrong")

    digest = member.call("maintenance/hashkv")["hash"]
    member.program.kill()
    wait_for("the restart", member.serves, member.launch(pod / "member"))
    found = member.call("kv/range", keys_only=True, **EVERYTHING)["kvs"]
    expect([pair["key"] for pair in found] == keys, "acknowledged puts are lost")
    expect(member.call("maintenance/hashkv")["hash"] == digest, "the values have changed")
    member.stop()
    events = dict(line.split() for line in (pod / "memory.events").read_text().splitlines())
    expect(int(events["max"]) > 0, "the member has never reached the limit")


STEPS: list[Step] = [limit]
