"""The launcher of members for tests in Python: one process of Martlet or etcd."""

import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import IO

from patience import PATIENCE


class MemberProcess:
    """A member that listens at the URLs `client` and `peer`. It can start again after its end, on the same data."""

    def __init__(self, program: str | Path, name: str, directory: str | Path, client: str, peer: str) -> None:
        self.program, self.name, self.directory, self.client, self.peer = program, name, directory, client, peer

    def launch(self, flags: Iterable[str], cluster: Mapping[str, str], log: IO[str] | None = None) -> None:
        """Starts the process, and does not wait for it. `cluster` has the peer URL of each initial member by its name.
        `flags` come last, so they override the others. Without `log` the member writes to the test's standard error."""
        command = [str(self.program), f"--name={self.name}", f"--data-dir={self.directory}"]
        command += [f"--{flag}-urls={self.client}" for flag in ("listen-client", "advertise-client")]
        command += [f"--{flag}-urls={self.peer}" for flag in ("listen-peer", "initial-advertise-peer")]
        command += ["--initial-cluster=" + ",".join(f"{name}={url}" for name, url in cluster.items()), *flags]
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log or subprocess.DEVNULL, stderr=log)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
