"""A member on the guest's loopback, and the puts that its cluster has acknowledged."""

import base64
import http.client
import itertools
import json
import signal
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from .steps import PATIENCE, Program, expect, wait_for

# Keys and values in Base64, as the gateway has them.
Pairs = dict[str, str]
NUMBERS: Iterator[int] = itertools.count()


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


EVERYTHING: dict[str, str] = {"key": encoded("\0"), "range_end": encoded("\0")}


def peer_url(number: int) -> str:
    return f"http://127.0.0.1:{2480 + number}"


def request(port: int, path: str, body: str | None = None) -> bytes:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)
    try:
        connection.request("POST" if body else "GET", path, body)
        response = connection.getresponse()
        if response.status != 200:
            raise OSError(f"{path}: {response.read().decode()}")
        return response.read()
    except http.client.HTTPException as error:
        raise ConnectionError(error) from error
    finally:
        connection.close()


def metric(port: int, name: str) -> float:
    lines = request(port, "/metrics").decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith((f"{name} ", f"{name}{{")))


class Member:
    program: Program

    def __init__(self, directory: Path, *flags: str, number: int = 0, acknowledged: Pairs | None = None) -> None:
        self.directory, self.database, self.port = directory, directory / "member/snap/db", 2379 + number
        self.acknowledged: Pairs = {} if acknowledged is None else acknowledged
        self.url, peer = f"http://127.0.0.1:{self.port}", peer_url(number)
        self.flags = [f"--name=m{number}", f"--data-dir={directory}", "--log-level=warn", *flags]
        self.flags += [f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.url}"]
        self.flags += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
        # A request's time limit grows with the election timeout, and an emulated member on a busy host needs that.
        self.flags += ["--heartbeat-interval=500", "--election-timeout=10000"]
        self.flags += ["--warning-apply-duration=1m", "--warning-unary-request-duration=1m"]

    def launch(self, cgroup: Path | None = None) -> Program:
        self.program = Program("martlet", *self.flags, cgroup=cgroup)
        return self.program

    def start(self) -> "Member":
        """Fails unless it comes up with every acknowledged put."""
        self.launch()
        self.verify()
        return self

    def stop(self) -> None:
        self.program.process.terminate()
        status = self.program.process.wait(PATIENCE)
        expect(status in (0, -signal.SIGTERM), f"the member stops with {status}")
        expect(self.database.exists(), "the database is gone after a stop")

    def call(self, method: str, /, **fields: object) -> Any:
        return json.loads(request(self.port, f"/v3/{method}", json.dumps(fields)))

    def ctl(self, *arguments: str | Path) -> Program:
        waits = [f"--dial-timeout={PATIENCE}s", f"--command-timeout={PATIENCE}s"]
        return Program("martletctl", *arguments, f"--endpoints={self.url}", *waits)

    def revision(self) -> int:
        return int(self.call("kv/range", key=encoded("none"))["header"]["revision"])

    def serves(self) -> bool:
        try:
            return self.revision() > 0
        except OSError:
            return False

    def put(self, count: int) -> None:
        for number in itertools.islice(NUMBERS, count):
            # The longest value takes several pages.
            key, value = encoded(f"k{number}"), encoded(f"{number:9} " * (1, 30, 900)[number % 3])
            self.call("kv/put", key=key, value=value)
            self.acknowledged[key] = value

    def make_free_pages(self) -> None:
        """The file grows, and then shrinks in the background, under its mapping."""
        self.call("kv/put", key=encoded("waste"), value=encoded("w" * 1_000_000))
        self.call("kv/compaction", revision=self.revision(), physical=True)
        self.call("kv/deleterange", key=encoded("waste"))
        self.put(1)
        self.call("kv/compaction", revision=self.revision(), physical=True)

    def verify(self) -> None:
        wait_for("the member's answer", self.serves, self.program)
        found = {pair["key"]: pair["value"] for pair in self.call("kv/range", **EVERYTHING).get("kvs", [])}
        lost = sum(found.get(key) != value for key, value in self.acknowledged.items())
        expect(lost == 0, f"{lost} of {len(self.acknowledged)} acknowledged puts are lost")

    @contextmanager
    def load(self) -> Iterator[None]:
        """Puts, and reads of earlier puts, during the block. Only a kill of the member excuses a failed call."""
        ends, before = threading.Event(), len(self.acknowledged)

        def write() -> None:
            while not ends.wait(0.03):
                self.put(1)

        def read(pairs: Pairs) -> None:
            for key in itertools.cycle(pairs):
                found = [pair["value"] for pair in self.call("kv/range", key=key).get("kvs", [])]
                expect(found == [pairs[key]], "a read lacks an acknowledged put")
                if ends.wait(0.03):
                    return

        with ThreadPoolExecutor() as pool:
            reader, writer = pool.submit(read, dict(self.acknowledged)), pool.submit(write)
            try:
                wait_for("puts", lambda: len(self.acknowledged) > before + 2 or writer.done())
                yield
            finally:
                ends.set()
        killed = self.program.process.poll() == -signal.SIGKILL
        for client in (reader, writer):
            if not (killed and isinstance(client.exception(), ConnectionError)):
                client.result()


def local_member() -> Member:
    member = Member(Path(tempfile.mkdtemp(dir="/test"))).start()
    member.put(9)
    return member


def expect_member(directory: Path, pairs: Pairs, *flags: str) -> None:
    """Fails unless a member starts on the directory, has the pairs, and takes a put."""
    member = Member(directory, *flags, number=5, acknowledged=dict(pairs)).start()
    member.put(1)
    member.stop()
