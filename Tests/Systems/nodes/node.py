"""One node: its namespaces, its files, and the commands that run in it."""

import json
import re
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from . import cgroups
from .images import Image
from .keeper import Process, cgroup_prefix, descendant
from .waiting import Failure, tail, wait_for

HERE: Path = Path(__file__).resolve().parent
NUMBERS: range = range(1, 10)
PAUSE: str = "registry.example.com/pause:1"
# Without CAP_SYS_RESOURCE no process may lower its OOM score. The plugins that are off would load kernel modules.
CONTAINERD: str = f"""version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs",
  "io.containerd.snapshotter.v1.zfs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE}"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
"""


class Job:
    """A command that runs in a node. Its output goes to files, so that it may leave processes behind."""

    def __init__(self, name: str, command: Sequence[str], input: str, joins_errors: bool) -> None:
        self.name = name
        self.files = [tempfile.TemporaryFile("a+b") for _ in range(1 if joins_errors else 2)]
        with tempfile.TemporaryFile() as source:
            source.write(input.encode())
            source.seek(0)
            self.process = subprocess.Popen(
                command, stdin=source, stdout=self.files[0], stderr=self.files[-1], start_new_session=True
            )

    def output(self, index: int = 0) -> str:
        """All that it has printed so far."""
        self.files[index].seek(0)
        return self.files[index].read().decode(errors="replace")

    def is_running(self) -> bool:
        return self.process.poll() is None

    def wait(self, seconds: float = 300, check: bool = True) -> str:
        try:
            status = self.process.wait(seconds)
            problem = f"has exited with {status}" if check and status != 0 else ""
        except subprocess.TimeoutExpired:
            self.stop()
            problem = f"has not ended within {seconds:.0f} s"
        if problem:
            printed = "".join(self.output(index) for index in range(len(self.files)))
            raise Failure(f"{self.name} {problem}:\n{tail(printed, 30)}")
        return self.output()

    def stop(self) -> None:
        """Kills it with all that it has started. nsenter is spared, because it must reap its child."""
        if self.is_running() and (first := descendant(self.process.pid, 1)):
            first.kill_group()
        try:
            self.process.wait(60)
        except subprocess.TimeoutExpired as error:
            raise Failure(f"{self.name} has not ended within 60 s of SIGKILL") from error


class Node:
    def __init__(self, cluster: Path, number: int) -> None:
        self.number, self.name, self.address = number, f"node{number}", f"10.0.0.{number}"
        self.folder = cluster / self.name
        # The working directory of commands. It has the same path on the machine.
        self.home = self.folder / "home"
        self.kubeconfig = self.home / ".kube/config"

    def process(self) -> Process:
        if found := Process.load(self.folder / "init"):
            return found
        raise Failure(f"{self.name} is off")

    def is_on(self) -> bool:
        return Process.load(self.folder / "init") is not None

    def path(self, inside: str) -> Path:
        """Where the machine finds a file of the node."""
        return Path(f"/proc/{self.process().id}/root{inside}")

    def environment(self) -> list[str]:
        path = f"{self.folder.parent}/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        return ["env", "-i", f"PATH={path}", f"HOME={self.home}", f"KUBECONFIG={self.kubeconfig}", "TMPDIR=/var/tmp"]

    def entry(self) -> list[str]:
        """What goes before a command that is to run in the node."""
        namespaces = ["--net", "--mount", "--pid", "--uts", "--ipc", "--cgroup"]
        return ["nsenter", f"--target={self.process().id}", *namespaces, f"--wdns={self.home}", *self.environment()]

    def start(self, script: str, input: str = "", joins_errors: bool = True, name: str = "") -> Job:
        command = [*self.entry(), "setsid", "bash", "-e", "-o", "pipefail", "-c", script]
        return Job(f"`{name or script}` on {self.name}", command, input, joins_errors)

    def run(self, script: str, input: str = "", seconds: float = 300, check: bool = True) -> str:
        """The standard output of a script of bash. With `check`, a failure raises a Failure that has its errors."""
        return self.start(script, input, joins_errors=False).wait(seconds, check)

    def load(self, image: Image) -> None:
        """Imports an image, as on a site without a registry."""
        imported = self.run(f"ctr --namespace k8s.io images import '{image.archive.resolve()}'")
        for name in image.names:
            own = re.findall(r"^unpacking (\S+)", imported, re.MULTILINE)[0]
            self.run(f"ctr --namespace k8s.io images tag --force {own} {name}")

    def install(self) -> None:
        """Writes the files of a new node."""
        ranges = {"type": "host-local", "subnet": f"10.244.{self.number}.0/24"}
        bridge = {"type": "bridge", "bridge": "cni0", "isDefaultGateway": True, "hairpinMode": True, "ipam": ranges}
        files = {
            "etc/resolv.conf": "",
            "etc/hosts": "127.0.0.1 localhost\n" + "".join(f"10.0.0.{n} node{n}\n" for n in NUMBERS),
            "etc/containerd/config.toml": CONTAINERD,
            "etc/cni/net.d/00-pods.conflist": json.dumps({"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]}),
        }
        for folder in ("etc-work", "var/lib", "var/log", "var/tmp", "var/backups", "home/.kube"):
            (self.folder / folder).mkdir(parents=True)
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)
        (self.folder / "var/run").symlink_to("../run")
        (self.home / "deploy").symlink_to(HERE.parents[2] / "deploy")

    def power_on(self) -> None:
        """Boots the node on the files that it has."""
        switch = Process.load(self.folder.parent / "switch")
        if switch is None:
            raise Failure(f"the cluster in {self.folder.parent} has ended")
        hierarchies = cgroups.hierarchies()
        groups = [hierarchy.create(cgroup_prefix(self.folder.parent) + self.name) for hierarchy in hierarchies]
        # Only the node's process 1 enters the cgroups, and then makes them the root of its view.
        join = "".join(f"echo $$ >'{group}/cgroup.procs'; " for group in groups) + 'exec unshare --cgroup "$@"'
        command = ["nsenter", f"--target={switch.id}", "--pid", "unshare", "--net", "--pid", "--uts", "--ipc", "--fork"]
        command += ["--mount-proc", *self.environment(), "sh", "-ec", join, "sh", str(self.folder.parent / "bin/boot")]
        command += [str(self.folder), *(hierarchy.controllers for hierarchy in hierarchies)]
        with (self.folder / "var/log/boot.log").open("ab") as log:
            parent = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        wait_for(f"process 1 of {self.name}", lambda: descendant(parent.pid, 2), 30).save(self.folder / "init")
        wait_for(f"the mounts of {self.name}", lambda: self.path("/run/mounted").exists(), 60)
        self.connect(switch)
        wait_for(f"containerd on {self.name}", lambda: self.run("ctr version", seconds=30), 120)

    def connect(self, switch: Process) -> None:
        """There is no default route, and the bridge leads only to other nodes."""
        peer = f"eth0 address 02:00:00:00:00:{self.number:02} netns {self.process().id}"
        # The link of an earlier boot goes only some time after its namespace.
        script = f"ip link delete {self.name}; ip link add {self.name} up master switch type veth peer name {peer}"
        outside = ["nsenter", f"--target={switch.id}", "--net", "sh", "-c", script]
        Job(f"the link of {self.name}", outside, "", True).wait()
        lines = ["ip link set lo up", f"ip address add {self.address}/24 dev eth0", "ip link set eth0 up"]
        lines += ["ip route add 10.96.0.0/12 dev eth0", "echo 1 >/proc/sys/net/ipv4/ip_forward"]
        lines += [f"ip route add 10.244.{n}.0/24 via 10.0.0.{n}" for n in NUMBERS if n != self.number]
        self.run("\n".join([*lines, "touch /run/connected"]))

    def power_off(self) -> None:
        """Kills all its processes at once. Its files stay, with what was not synced."""
        process = self.process()
        process.kill()
        process.wait(self.name)
        for hierarchy in cgroups.hierarchies():
            hierarchy.remove(cgroup_prefix(self.folder.parent) + self.name)

    def logs(self) -> str:
        """The ends of its daemons' logs, and of those of the containers that have written last."""
        folder = self.folder / "var/log"
        try:
            containers = sorted(folder.glob("pods/*/*/*.log"), key=lambda file: file.stat().st_mtime)[-8:]
            texts = {file: file.read_text(errors="replace") for file in (*sorted(folder.glob("*.log")), *containers)}
        except OSError as error:
            return f"== {self.name}: {error}"
        ends = {file.relative_to(folder): tail(text, 8) for file, text in texts.items() if text}
        return "\n".join(f"== {self.name}: {name}\n{end}" for name, end in ends.items())
