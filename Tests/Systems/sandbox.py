"""Runs the commands of an OCI archive as a container runtime would, in namespaces of its own. Needs root."""

import json
import os
import shlex
import signal
import subprocess
import sys
import tarfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

USER: int = 65532


def wait_for(what: str, condition: Callable[[], object], seconds: float = 120) -> None:
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            sys.exit(f"waited in vain for {what}")
        time.sleep(0.3)


def check(holds: object, what: str) -> None:
    if not holds:
        sys.exit(f"failed: {what}")
    print(f"ok: {what}", flush=True)


def enter_own_network() -> None:
    """Starts the script again in namespaces that end with it, with all that it has started."""
    if os.getpid() != 1:
        flags = ["--net", "--mount-proc", "--pid", "--fork", "--kill-child"]
        os.execvp("unshare", ["unshare", *flags, sys.executable, "-B", *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def make_certificate(folder: Path, authority: Path, subject: str, names: str = "") -> None:
    """tls.crt, tls.key and ca.crt, as in a secret. The authority is made at its first use."""
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
    root, key = authority / "ca.crt", authority / "ca.key"
    if not root.exists():
        subprocess.run([*new, "-subj", "/CN=ca", "-out", root, "-keyout", key], check=True, capture_output=True)
    folder.mkdir(parents=True, exist_ok=True)
    new += ["-subj", subject, "-CA", str(root), "-CAkey", str(key), "-addext", "basicConstraints=CA:FALSE"]
    new += ["-addext", f"subjectAltName={names}"] if names else []
    subprocess.run([*new, "-out", folder / "tls.crt", "-keyout", folder / "tls.key"], check=True, capture_output=True)
    (folder / "ca.crt").write_bytes(root.read_bytes())
    (folder / "tls.key").chmod(0o644)


class Container:
    def __init__(self, process: subprocess.Popen[bytes], log: Path) -> None:
        self.process, self.log = process, log

    def stop(self, by: signal.Signals = signal.SIGTERM) -> None:
        """Signals its process 1, and waits."""
        if self.process.poll() is None:
            for child in Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split():
                os.kill(int(child), by)
        self.process.wait(60)


class Image:
    def __init__(self, archive: str, directory: Path, stack: ExitStack) -> None:
        self.directory, self.root, self.stack, self.count = directory, directory / "root", stack, 0
        with tarfile.open(archive) as outer:

            def blob(digest: str) -> Any:
                return outer.extractfile("blobs/" + digest.replace(":", "/"))

            index: Any = outer.extractfile("index.json")
            manifest = json.load(blob(json.load(index)["manifests"][0]["digest"]))
            self.config: dict[str, Any] = json.load(blob(manifest["config"]["digest"]))["config"]
            self.root.mkdir()
            for layer in manifest["layers"]:
                subprocess.run(["tar", "-xpz", "-C", self.root], input=blob(layer["digest"]).read(), check=True)

    def start(
        self,
        command: list[str],
        variables: dict[str, str],
        mounts: dict[str, Path],
        network: str = "",
    ) -> Container:
        """As an unprivileged user on a read-only root. Without a command, the image's."""
        lines = [f"mount --bind {self.root} {self.root}"]
        devices = {f"/dev/{name}": Path("/dev", name) for name in ("null", "urandom")}
        for target, source in {**devices, "/proc": Path("/proc"), **mounts}.items():
            place = self.root / target.lstrip("/")
            (place if source.is_dir() else place.parent).mkdir(parents=True, exist_ok=True)
            if not source.is_dir():
                place.touch()
            lines.append(f"mount --bind {source} {place}")
        lines.append(f"mount -o remount,bind,ro {self.root}")
        user = [f"--setuid={USER}", f"--setgid={USER}", f"--wd={self.config['WorkingDir']}"]
        lines.append("exec " + shlex.join(["unshare", f"--root={self.root}", *user, *(command or self.config["Cmd"])]))
        outside = ["nsenter", f"--net={network}"] if network else []
        self.count += 1
        log = self.directory / f"container-{self.count}.log"
        with log.open("wb") as output:
            process = subprocess.Popen(
                [*outside, "unshare", "--mount-proc", "--pid", "--fork", "--kill-child", "sh", "-ec", "\n".join(lines)],
                env=dict(entry.split("=", 1) for entry in self.config["Env"]) | variables,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return Container(process, log)

    def run(
        self, command: list[str], variables: dict[str, str], mounts: dict[str, Path], network: str = ""
    ) -> tuple[int, str]:
        container = self.start(command, variables, mounts, network)
        try:
            status = container.process.wait(120)
        except subprocess.TimeoutExpired:
            sys.exit(f"{command} does not end:\n{container.log.read_text()}")
        text = container.log.read_text()
        container.log.unlink()
        return status, text

    def print_logs(self) -> None:
        for log in sorted(self.directory.glob("container-*.log"), key=os.path.getmtime)[-8:]:
            print(f"== {log.name}", *(line[:300] for line in log.read_text().splitlines()[-12:]), sep="\n")


def volume(path: Path) -> Path:
    path.mkdir(parents=True, exist_ok=True)
    subprocess.run(["chown", "-R", f"{USER}:{USER}", path], check=True)
    return path


def answers(url: str) -> bool:
    return subprocess.run(["curl", "-fs", "-m", "10", "--noproxy", "*", url], capture_output=True).returncode == 0
