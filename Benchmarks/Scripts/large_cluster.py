"""The members of `large`, the calls to them, and the measurement of a step."""

import os
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-untyped,import-not-found,unused-ignore]

FIRST_PORT: int = 22960
CHANNEL_OPTIONS: list[tuple[str, int]] = [
    ("grpc.max_receive_message_length", -1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 100),
]
Fields = dict[int, Any]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, content: bytes | int) -> bytes:
    """A field of a protobuf message. The bytes of 30 GB pass through here, which generated classes would slow down."""
    if isinstance(content, int):
        return varint(number << 3) + varint(content)
    return varint(number << 3 | 2) + varint(len(content)) + content


def fields(message: bytes | memoryview) -> Iterator[tuple[int, Any]]:
    view, offset = memoryview(message), 0

    def number() -> int:
        nonlocal offset
        result = shift = 0
        while True:
            byte, offset = view[offset], offset + 1
            result, shift = result | (byte & 127) << shift, shift + 7
            if byte < 128:
                return result

    while offset < len(view):
        tag, value = number(), number()
        if tag & 7 == 2:
            offset += value
            yield tag >> 3, view[offset - value : offset]
        else:
            yield tag >> 3, value


class StepError(Exception):
    """A step has a wrong result, or cannot go on."""


@dataclass
class Programs:
    """A server, such as `bin/etcd`, with its tools beside it."""

    server: Path

    @property
    def is_martlet(self) -> bool:
        return self.server.name == "martlet"

    def tool(self, suffix: str) -> str:
        return f"{self.server}{suffix}"


class Member:
    def __init__(self, number: int, programs: Programs, directory: Path) -> None:
        self.name, self.programs = f"m{number}", programs
        self.data, self.log = directory / self.name, directory / f"{self.name}.log"
        self.database: Path = self.data / "member/snap/db"
        self.address: str = f"127.0.0.1:{FIRST_PORT + 2 * number}"
        self.peer_url: str = f"http://127.0.0.1:{FIRST_PORT + 2 * number + 1}"
        self.channel: Any = grpc.insecure_channel(self.address, CHANNEL_OPTIONS)
        self.process: subprocess.Popen[bytes] | None = None

    def method(self, name: str) -> Any:
        return self.channel.unary_unary(f"/etcdserverpb.{name}")

    def call(self, name: str, request: bytes = b"", seconds: float = 60) -> Fields:
        return dict(fields(self.method(name)(request, timeout=seconds)))

    def header(self) -> Fields:
        return dict(fields(self.call("Maintenance/Status")[1]))

    def count(self, prefix: bytes, seconds: float = 60) -> int:
        request = field(1, prefix + b"/") + field(2, prefix + b"0") + field(9, 1)
        return int(self.call("KV/Range", request, seconds).get(4, 0))

    def serves(self) -> bool:
        if not self.process or self.process.poll() is not None:
            raise StepError(f"{self.name} has ended: {self.log.read_text()[-600:]}")
        return bool(self.call("KV/Range", field(1, b"any"), 2))

    def has_logged(self, text: str) -> int:
        return self.log.read_text().count(text)

    def stop(self, kill: bool = True) -> None:
        if self.process:
            self.process.kill() if kill else self.process.terminate()
            self.process.wait()

    def evict(self) -> None:
        """Drops its database from the page cache."""
        with self.database.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@dataclass
class Usage:
    cpu: float = 0
    read_bytes: int = 0
    memory: int = 0

    @staticmethod
    def of(pid: int) -> "Usage":
        times = Path(f"/proc/{pid}/stat").read_text().rsplit(")")[-1].split()[11:13]
        read = re.search(r"^read_bytes: (\d+)", Path(f"/proc/{pid}/io").read_text(), re.M)
        memory = re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
        cpu = sum(map(int, times)) / os.sysconf("SC_CLK_TCK")
        return Usage(cpu, int(read[1]) if read else 0, int(memory[1]) << 10 if memory else 0)


@dataclass
class Result:
    seconds: float = 0
    # Of all members and tools; the memory is the largest RssAnon of one.
    cpu: float = 0
    read_bytes: int = 0
    memory: int = 0
    # The writer's slowest put, and the number of its failed ones.
    pause: float = 0
    failures: int = 0
    elections: int = 0
    has_reached_bound: bool = False
    error: str = ""
    note: str = ""

    def __str__(self) -> str:
        text = f"{'over ' * self.has_reached_bound}{self.seconds:.1f} s, CPU {self.cpu:.1f} s, {self.memory >> 20} MiB"
        text += f", read {self.read_bytes / 1e9:.1f} GB, slowest put {self.pause:.2f} s, {self.failures} failed"
        return "; ".join(filter(None, [f"{text}, {self.elections} elections", self.note, self.error]))


class Cluster:
    def __init__(self, programs: Programs, directory: Path, size: int, bound: float) -> None:
        self.programs, self.directory, self.bound = programs, directory, bound
        self.members: list[Member] = [Member(number, programs, directory) for number in range(size)]
        self.processes: list[subprocess.Popen[bytes]] = []
        self.results: dict[str, Result] = {}
        self.deadline: float = time.monotonic() + bound

    def close(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
        for member in self.members:
            member.channel.close()
        shutil.rmtree(self.directory)

    def start(self, member: Member, *flags: str) -> None:
        command = [self.programs.tool(""), f"--name={member.name}", f"--data-dir={member.data}", *flags]
        command += [f"--{flag}-urls=http://{member.address}" for flag in ("listen-client", "advertise-client")]
        command += [f"--{flag}-urls={member.peer_url}" for flag in ("listen-peer", "initial-advertise-peer")]
        command += ["--initial-cluster=" + ",".join(f"{each.name}={each.peer_url}" for each in self.members)]
        command += [f"--quota-backend-bytes={64 << 30}"] + ["--insecure-database-transfer"] * self.programs.is_martlet
        with member.log.open("wb") as log:
            member.process = subprocess.Popen(command, stderr=log)
        self.processes.append(member.process)

    def spawn(self, tool: str, *arguments: str | Path) -> "subprocess.Popen[bytes]":
        with (self.directory / f"{tool}.log").open("wb") as log:
            self.processes.append(subprocess.Popen([self.programs.tool(tool), *arguments], stdout=log, stderr=log))
        return self.processes[-1]

    def run(self, tool: str, *arguments: str | Path) -> None:
        process = self.spawn(tool, *arguments)
        try:
            if process.wait(self.left()):
                raise StepError((self.directory / f"{tool}.log").read_text()[-600:])
        finally:
            process.kill()

    def left(self) -> float:
        """The seconds until the step's bound."""
        if (seconds := self.deadline - time.monotonic()) <= 0:
            raise TimeoutError
        return seconds

    def until(self, condition: Callable[[], Any]) -> Any:
        while True:
            self.left()
            with suppress(grpc.RpcError):
                if result := condition():
                    return result
            time.sleep(0.1)

    def write(self, member: Member, puts: Iterable[bytes], each: int) -> None:
        """Sends the encoded puts in transactions of `each`, eight at a time."""
        txn, waiting, batch = member.method("KV/Txn"), [], []
        for put in puts:
            batch.append(field(2, field(2, put)))
            if len(batch) == each:
                waiting.append(txn.future(b"".join(batch), timeout=self.left()))
                batch = []
            if len(waiting) == 8:
                waiting.pop(0).result()
        for call in [*waiting, txn.future(b"".join(batch), timeout=self.left())]:
            call.result()

    def step(self, name: str, work: Callable[[], str | None], writer: Member | None, bounds: int = 1) -> Result:
        """Measures `work`, which may return a note, while a client puts a small value at `writer` every 20 ms."""
        result, done = Result(), threading.Event()
        first: dict[int, Usage] = {}
        last: dict[int, Usage] = {}

        def sample() -> None:
            for process in [each for each in self.processes if each.returncode is None]:
                with suppress(OSError):
                    last[process.pid] = Usage.of(process.pid)
                    result.memory = max(result.memory, last[process.pid].memory)

        def keep_sampling() -> None:
            while not done.wait(0.1):
                sample()

        def keep_writing() -> None:
            while writer and not done.wait(0.02):
                begin = time.monotonic()
                try:
                    writer.call("KV/Put", field(1, b"/writer") + field(2, bytes(300)), 30)
                except grpc.RpcError:
                    result.failures += 1
                result.pause = max(result.pause, time.monotonic() - begin)

        def term() -> int:
            with suppress(grpc.RpcError):
                return int(writer.header()[4]) if writer else 0
            return 0

        sample()
        first, result.memory, former_term = dict(last), 0, term()
        threads = [threading.Thread(target=body) for body in (keep_sampling, keep_writing)]
        begin = time.monotonic()
        self.deadline = begin + bounds * self.bound
        for thread in threads:
            thread.start()
        try:
            result.note = work() or ""
        except (grpc.RpcError, StepError, TimeoutError, subprocess.TimeoutExpired) as error:
            result.has_reached_bound = time.monotonic() >= self.deadline - 0.1
            text = error.details() if isinstance(error, grpc.RpcError) else str(error)
            result.error = "it has reached the bound" if result.has_reached_bound else text
        finally:
            result.seconds = time.monotonic() - begin
            sample()
            totals = [(usage, first.get(pid, Usage())) for pid, usage in dict(last).items()]
            done.set()
            for thread in threads:
                thread.join()
        result.cpu = sum(now.cpu - before.cpu for now, before in totals)
        result.read_bytes = sum(now.read_bytes - before.read_bytes for now, before in totals)
        result.elections = max(0, term() - former_term) if former_term else 0
        print(f"{self.programs.server.name}, {name}: {result}", flush=True)
        self.results[name] = result
        return result
