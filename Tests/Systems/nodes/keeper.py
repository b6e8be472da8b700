"""The process that outlives a test, and removes what its cluster has left.

The keeper's child is process 1 of the switch: a PID namespace that holds all nodes, and a network namespace with their
bridge. That child reads a pipe from the test. However the test ends, the pipe closes, the child exits, and the kernel
ends every process of the nodes, and with them their mounts and links.
"""

import os
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from . import cgroups
from .waiting import Failure, wait_for


@dataclass(frozen=True)
class Process:
    """An ID with the time of the start, so that a record never names a later process with that ID."""

    id: int
    start: str

    @staticmethod
    def find(id: int) -> "Process | None":
        try:
            state, *fields = Path(f"/proc/{id}/stat").read_text().rpartition(")")[2].split()
        except OSError:
            return None
        return None if state == "Z" else Process(id, fields[18])

    @staticmethod
    def load(file: Path) -> "Process | None":
        """The recorded process, if it still runs."""
        try:
            id, start = file.read_text().split()
        except (FileNotFoundError, ValueError):
            return None
        return Process(int(id), start) if Process.find(int(id)) == Process(int(id), start) else None

    def save(self, file: Path) -> None:
        file.write_text(f"{self.id} {self.start}\n")

    def kill(self) -> None:
        with suppress(ProcessLookupError):
            os.kill(self.id, signal.SIGKILL)

    def kill_group(self) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.id, signal.SIGKILL)

    def wait(self, what: str) -> None:
        wait_for(f"the end of {what}, process {self.id}", lambda: Process.find(self.id) != self, 180)


def descendant(id: int, generations: int) -> Process | None:
    for _ in range(generations):
        try:
            id = int(Path(f"/proc/{id}/task/{id}/children").read_text().split()[0])
        except (OSError, IndexError):
            return None
    return Process.find(id)


def cgroup_prefix(folder: Path) -> str:
    return f"nodes-{folder.stat().st_ino}-"


def start(folder: Path, is_kept: bool) -> subprocess.Popen[bytes]:
    """Unless it is kept, the cluster lives as long as the result's `stdin` is open."""
    with (folder / "keeper.log").open("wb") as log:
        return subprocess.Popen(
            [sys.executable, "-B", "-m", "nodes", str(folder), "keep" if is_kept else "guard"],
            cwd=Path(__file__).parents[1],
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )


def run(folder: Path, is_kept: bool) -> None:
    hierarchies = cgroups.hierarchies()
    namespaces = ["unshare", "--net", "--pid", "--fork", "--kill-child"]
    child = subprocess.Popen([*namespaces, *(["sleep", "infinity"] if is_kept else ["cat"])])
    try:
        switch = wait_for("the switch", lambda: descendant(child.pid, 1), 30)
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, lambda *_: switch.kill() if child.poll() is None else None)
        if keeper := Process.find(os.getpid()):
            keeper.save(folder / "keeper")
        switch.save(folder / "switch")
    except BaseException:
        # Without its record nothing could end a kept switch.
        child.kill()
        raise
    child.wait()
    remove(folder, hierarchies)


def remove(folder: Path, hierarchies: list[cgroups.Hierarchy]) -> None:
    for hierarchy in hierarchies:
        hierarchy.remove(cgroup_prefix(folder) + "*")
    shutil.rmtree(folder)


def stop(folder: Path) -> None:
    """Ends the cluster, and returns when nothing of it is left."""
    if not (folder / "keeper.log").exists():
        raise Failure(f"{folder} holds no cluster")
    keeper, switch = Process.load(folder / "keeper"), Process.load(folder / "switch")
    if switch:
        switch.kill()
        switch.wait("the nodes")
    if keeper:
        keeper.wait("the keeper")
    if folder.exists():
        remove(folder, cgroups.hierarchies())
