"""A member under a memory limit of cgroups v2."""

import select
import socket
from contextlib import ExitStack
from pathlib import Path

from .member import EVERYTHING, Member, encoded, request
from .steps import PATIENCE, Step, expect, wait_for

LIMIT: int = 256 << 20
VALUE_BYTES: int = 1 << 20


def refuses_requests(member: Member, total: int) -> bool:
    """Whether so many bytes of unfinished requests exceed the clients' budget: a quarter of the limit, or 512 MiB."""
    head = f"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: {VALUE_BYTES + 1}\r\n\r\n".encode()
    with ExitStack() as stack:
        address, count = ("127.0.0.1", member.port), total // VALUE_BYTES
        clients = [stack.enter_context(socket.create_connection(address, PATIENCE)) for _ in range(count)]
        for client in clients:
            client.sendall(head + b" " * VALUE_BYTES)
        answered, _, _ = select.select(clients, [], [], PATIENCE)
        return any(b" 429 " in client.recv(1024) for client in answered)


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

    expect(refuses_requests(member, LIMIT // 4 + 16 * VALUE_BYTES), "the clients' budget does not follow the limit")
    values = [pair["value"] for pair in member.call("kv/range", **EVERYTHING)["kvs"]]
    expect(values == [value] * len(keys), "a list that is larger than the limit is wrong")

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
