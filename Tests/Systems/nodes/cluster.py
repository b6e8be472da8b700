"""A cluster of nodes: its start, its services and its end."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Any

from . import cgroups, keeper, kubeadm
from .images import SLEEP, Image, make_image
from .node import HERE, NUMBERS, PAUSE, Job, Node
from .waiting import Failure, tail, wait_for

ROOT: Path = HERE.parents[2]
PEERS: list[Path] = [
    ROOT / ".build/peers" / name / "bin" for name in ("kubernetes", "kubectl", "helm", "coredns", "containerd/usr")
]
NEEDED: list[str] = "kubeadm kubelet kubectl coredns containerd runc ip conntrack /usr/lib/cni/bridge".split()
IPTABLES: str = "/usr/sbin/xtables-legacy-multi"
# The cache that most clusters have. kubeadm's own Corefile has turned it off for cluster.local.
COREFILE: str = """.:53 {{
    kubernetes cluster.local in-addr.arpa {{
        kubeconfig {kubeconfig}
        ttl 30
    }}
    cache 30
}}
"""
STORAGE_CLASS: dict[str, object] = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "kubernetes.io/no-provisioner",
    "volumeBindingMode": "WaitForFirstConsumer",
    "allowVolumeExpansion": True,
}


def martlet_store(archive: Path) -> tuple[Image, str]:
    """The image under the name that deploy/kubernetes/kubeadm.yaml gives it, and that file."""
    configuration = (ROOT / "deploy/kubernetes/kubeadm.yaml").read_text()
    repository, tag = re.findall(r"^ +image(?:Repository|Tag): (\S+)", configuration, re.MULTILINE)
    return Image(archive, [f"{repository}/etcd:{tag}"]), configuration


class Cluster:
    def __init__(self, programs: Sequence[Path] = (), keep: str | None = None) -> None:
        """`programs` are put into the nodes' PATH. `keep` is a folder, by default that of NODES_KEEP."""
        self.programs = [*(program for folder in PEERS for program in folder.glob("*")), *programs]
        self.keep = os.environ.get("NODES_KEEP", "") if keep is None else keep
        self.keeper: subprocess.Popen[bytes] | None = None
        self.nodes: list[Node] = []

    def __enter__(self) -> "Cluster":
        if os.geteuid() != 0:
            raise Failure("nodes need root")
        path = os.pathsep.join([*map(str, PEERS), "/usr/sbin", "/usr/bin", "/sbin", "/bin"])
        if missing := [name for name in (*NEEDED, IPTABLES) if not shutil.which(name, path=path)]:
            raise Failure(f"nodes need {', '.join(missing)}: run `make nodes`")
        cgroups.hierarchies()
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda number, _: sys.exit(128 + number))
        self.folder = Path(self.keep or tempfile.mkdtemp(prefix="nodes-")).resolve()
        # For kubeadm's patches of the static pods.
        self.patches = self.folder / "patches"
        if keeper.Process.load(self.folder / "switch"):
            self.nodes = [node for node in (Node(self.folder, n) for n in NUMBERS) if node.folder.exists()]
            self.link_programs()
            return self
        if self.keep:
            if self.folder.exists():
                raise Failure(f"{self.folder} exists, and no cluster runs in it")
            self.folder.mkdir(mode=0o700, parents=True)
        self.keeper = keeper.start(self.folder, bool(self.keep))
        try:
            switch = wait_for("the keeper", lambda: keeper.Process.load(self.folder / "switch"), 60)
            bridge = ["nsenter", f"--target={switch.id}", "--net", *"ip link add switch up type bridge".split()]
            Job("the bridge", bridge, "", True).wait()
            self.link_programs()
            self.patches.mkdir()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            if isinstance(error, Exception) or isinstance(error, SystemExit) and isinstance(error.code, str):
                print(self.logs(), file=sys.stderr, flush=True)
        finally:
            if self.keep:
                print(f"kept: PYTHONPATH={HERE.parent} python3 -B -m nodes {self.folder} down", flush=True)
            else:
                keeper.stop(self.folder)

    def link_programs(self) -> None:
        folder = self.folder / "bin"
        folder.mkdir(exist_ok=True)
        links = {program.name: program.resolve() for program in self.programs}
        links |= {f"ip{six}tables{job}": Path(IPTABLES) for six in ("", "6") for job in ("", "-save", "-restore")}
        for name, target in links.items():
            (folder / ".new").symlink_to(target)
            (folder / ".new").replace(folder / name)
        # Copies, because bash reads a script while it runs it.
        for name in ("boot", "systemctl"):
            if not (folder / name).exists():
                shutil.copy(HERE / name, folder)

    def start(self, store: tuple[Image, str], control_planes: int = 1, workers: int = 0, volumes: int = 0) -> None:
        """Founds the cluster, with so many volumes on each node. A kept cluster that has nodes stays as it is.

        `store` is the image that kubeadm runs as etcd, and the ClusterConfiguration that names it.
        """
        if self.nodes:
            return
        for number in range(control_planes + workers):
            self.add_node(store, is_control_plane=number < control_planes)
        for node in self.nodes if volumes else []:
            self.add_volumes(node, volumes)

    def add_node(self, store: tuple[Image, str], is_control_plane: bool) -> Node:
        """Boots the next node, runs kubeadm init or join on it, and waits until it is ready."""
        node = Node(self.folder, NUMBERS[len(self.nodes)])
        self.nodes.append(node)
        node.install()
        node.power_on()
        for image in (*self.system_images(node, is_control_plane), store[0]):
            node.load(image)
        if node.number == 1:
            kubeadm.init(node, store[1])
            node.path("/etc/Corefile").write_text(COREFILE.format(kubeconfig=node.kubeconfig))
            wait_for("the default service account", lambda: self.get("serviceaccount default"))
        else:
            kubeadm.join(node, self.nodes[0], is_control_plane)
        # `kubeadm join` can return before the kubelet registers, and `kubectl wait` fails on a missing object.
        wait_for(f"the registration of {node.name}", lambda: self.get(f"node {node.name}"))
        node.run(f"kubectl wait --for=condition=Ready --timeout=280s node/{node.name}")
        wait_for(f"kube-proxy's rules on {node.name}", lambda: "10.96.0.1/32" in node.run("iptables-save -t nat"))
        print(f"{node.name} is ready", flush=True)
        return node

    def system_images(self, node: Node, is_control_plane: bool) -> list[Image]:
        wanted = [(PAUSE, SLEEP, ["sleep", "infinity"])]
        for name in node.run(f"kubeadm config images list --kubernetes-version {kubeadm.version(node)}").split():
            if is_control_plane and (found := re.search("/(kube-(apiserver|controller-manager|scheduler)):", name)):
                wanted.append((name, self.folder / "bin" / found[1], []))
        images = []
        for name, program, command in wanted:
            archive = self.folder / f"{program.name}.tar"
            images.append(Image(archive) if archive.exists() else make_image(archive, name, [program], command))
        return images

    def load(self, image: Image) -> None:
        for node in self.nodes:
            node.load(image)

    def add_volumes(self, node: Node, count: int) -> None:
        """`local` volumes of the default class. One whose claim is deleted keeps its files, and is not bound again."""
        items = [STORAGE_CLASS]
        for name in (f"{node.name}-{uuid.uuid4().hex[:8]}" for _ in range(count)):
            (node.folder / "var/lib/volumes" / name).mkdir(parents=True)
            here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}
            spec = {
                "capacity": {"storage": "1Ti"},
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": "local",
                "local": {"path": f"/var/lib/volumes/{name}"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
            }
            items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec})
        self.run("kubectl apply -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))

    def volume(self, claim: str, namespace: str = "default") -> Path:
        """The folder on the machine that has the files of a bound claim."""
        name: str = self.get(f"--namespace {namespace} pvc {claim}")["spec"]["volumeName"]
        return self.folder / name.partition("-")[0] / "var/lib/volumes" / name

    def run(self, script: str, input: str = "", seconds: float = 300, check: bool = True) -> str:
        """`Node.run` on the first node."""
        return self.nodes[0].run(script, input, seconds, check)

    def get(self, what: str) -> Any:
        return json.loads(self.run(f"kubectl get --request-timeout=20s --output=json {what}", seconds=120))

    def logs(self) -> str:
        own = self.folder / "keeper.log"
        parts = [tail(own.read_text()) if own.exists() else "", *(node.logs() for node in self.nodes)]
        for what in ("events --sort-by=.lastTimestamp", "nodes,pvc,pods --output=wide") if self.nodes else ():
            try:
                parts.append(tail(self.run(f"kubectl get --request-timeout=5s -A {what}", seconds=20), 40))
            except Failure as failure:
                parts.append(str(failure))
        return "\n".join(part for part in parts if part)
