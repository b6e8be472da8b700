"""A release `db` of the Helm chart on real nodes, in a namespace of its own, and the manual's commands for it."""

import json
import subprocess
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from nodes import ROOT, Cluster, Command, Failure, Job, Node, Page, Terminal, Writer, wait_for
from sandbox import check, make_certificate

REPOSITORY: str = "registry.example.com/martlet"
PAGE: Page = Page(ROOT / "docs/operating/chart.md")
UPGRADE: str = "helm upgrade db deploy/chart --reuse-values"
MEMBERS: str = "app.kubernetes.io/name=martlet,app.kubernetes.io/component notin (backup,shrink,restore)"


class ReleaseTerminal(Terminal):
    """Runs each command after the release's prelude, since a terminal does not keep its working directory."""

    def __init__(self, node: Node, prelude: str) -> None:
        super().__init__(node)
        self.prelude = prelude

    def start(self, command: Command, values: Mapping[str, str] | None = None) -> Job:
        self.state.write_text(self.state.read_text() + self.prelude)
        return super().start(command, values)


class Release:
    def __init__(self, cluster: Cluster, name: str, processor: str = "200m", volumes: int = 12) -> None:
        self.cluster, self.node, self.namespace = cluster, cluster.nodes[0], f"{name}-{uuid.uuid4().hex[:4]}"
        self.folder = self.node.home / self.namespace
        self.folder.mkdir()
        (self.folder / "deploy").symlink_to(ROOT / "deploy")
        (self.folder / "config").write_bytes(self.node.kubeconfig.read_bytes())
        (self.folder / "config").chmod(0o600)
        self.prelude = f"cd {self.folder}; export KUBECONFIG={self.folder}/config\n"
        # The release that serves, its members' StatefulSet, and how a writer gets in.
        self.name: str = "db"
        self.set: str = "db"
        self.tls: tuple[Path, Path, Path] | None = None
        self.login: tuple[str, str] | None = None
        self.run(f"""
            kubectl create namespace {self.namespace}
            kubectl label namespace {self.namespace} pod-security.kubernetes.io/enforce=restricted
            kubectl config set-context --current --namespace {self.namespace}""")
        # Without a request, a member gets no processor time while the control plane on its node is busy.
        limits = {"limits": [{"type": "Container", "defaultRequest": {"cpu": processor}}]}
        manifest = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "cpu"}, "spec": limits}
        cluster.run(f"kubectl apply --namespace {self.namespace} -f -", json.dumps(manifest))
        wait_for("the service account", lambda: self.get("serviceaccount default"))
        for node in cluster.nodes:
            cluster.add_volumes(node, volumes)

    def start(self, script: str) -> Job:
        return self.node.start(self.prelude + script, name=script)

    def run(self, script: str, seconds: float = 600) -> str:
        return self.node.run(self.prelude + script, seconds=seconds).strip()

    def get(self, what: str) -> Any:
        return self.cluster.get(f"--namespace {self.namespace} {what}")

    def refuses(self, script: str, reason: str) -> None:
        job = self.start(script)
        text = job.wait(600, check=False)
        if job.process.returncode == 0 or reason not in text:
            raise Failure(f"failed: `{script}` is not refused with `{reason}`: {text}")
        print(f"ok: refused: {reason}", flush=True)

    def terminal(self) -> Terminal:
        return ReleaseTerminal(self.node, self.prelude)

    def printed(self, commands: Sequence[Command], values: Mapping[str, str] | None = None) -> str:
        """Runs commands of the page. `values` replace its examples, also in the output that it shows."""
        return self.terminal().run(commands, values, 900)

    def install(self, values: str = "", chart: str = "deploy/chart") -> None:
        self.run(f"helm install db {chart} --wait --timeout 9m --set image.repository={REPOSITORY},{values}")

    def uninstall(self) -> None:
        self.run(f"helm uninstall {self.name} --cascade foreground")
        # Helm 4's --wait can return while the pods still run.
        self.run(f"kubectl wait --for=delete statefulset -l app.kubernetes.io/instance={self.name} --timeout 5m")

    def add_parent(self, chart: Path, name: str) -> None:
        """Makes the chart `parent`, which depends on this one. Its application is the ConfigMap `application`."""
        self.run(f"mkdir -p parent/charts parent/templates; cp -rL {chart} parent/charts/{name}")
        self.run("kubectl create configmap application --dry-run=client -o yaml >parent/templates/application.yaml")
        dependency = {"name": name, "version": "*", "condition": f"{name}.enabled"}
        parent = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}
        (self.folder / "parent/Chart.yaml").write_text(json.dumps(parent))

    def add_certificates(self) -> None:
        """Makes the three secrets for TLS. They are also valid for the service `db`."""
        names = ",".join(f"DNS:{host}.{self.namespace}.svc.cluster.local" for host in (f"*.{self.name}-headless", "db"))
        for role, subject in (("server", "/O=martlet"), ("peer", f"/CN={self.name}-peer"), ("tools", "/CN=tools")):
            make_certificate(self.folder / role, self.folder, subject, names)
            self.run(f"kubectl create secret generic {self.name}-{role} --from-file={role}")

    def secure(self) -> str:
        """Makes the secrets for TLS and authentication, and returns the values that name them."""
        self.add_certificates()
        self.run("kubectl create secret generic db-root --from-literal='password=se cret'")
        # The gateway refuses a common name.
        make_certificate(self.folder / "writer", self.folder, "/O=writer")
        self.tls = (self.folder / "ca.crt", self.folder / "writer/tls.crt", self.folder / "writer/tls.key")
        self.login = ("root", "se cret")
        return "tls.enabled=true,auth.rootPasswordSecret=db-root"

    def add_bucket(self, name: str) -> None:
        """Makes a bucket in the `object_store`, and the secret `s3` with its variables."""
        url = f"http://{self.node.address}:8333"
        curl = "curl -sf --aws-sigv4 aws:amz:us-east-1:s3 -u key:secret -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD'"
        wait_for("the bucket", lambda: self.run(f"{curl} -X PUT {url}/{name} || {curl} {url}/{name}; echo made"))
        variables = ["ACCESS_KEY_ID=key", "SECRET_ACCESS_KEY=secret", f"ENDPOINT_URL_S3={url}"]
        self.run("kubectl create secret generic s3 " + " ".join(f"--from-literal=AWS_{each}" for each in variables))

    def ctl(self, words: str, pod: int = 0) -> str:
        return self.run(f"kubectl exec {self.set}-{pod} -c martlet -- martletctl {words}")

    def log(self, pod: int) -> str:
        return self.run(f"kubectl logs {self.set}-{pod} -c martlet")

    def writer(self) -> Writer:
        return Writer(self.node, [self.get("service db")["spec"]["clusterIP"] + ":2379"], self.tls, self.login)

    def pods(self) -> dict[str, Any]:
        return {pod["metadata"]["name"]: pod for pod in self.get(f"pods -l '{MEMBERS}'")["items"]}

    def ready(self) -> list[str]:
        return sorted(
            name
            for name, pod in self.pods().items()
            if "deletionTimestamp" not in pod["metadata"]
            and ("Ready", "True") in [(each["type"], each["status"]) for each in pod["status"].get("conditions", [])]
        )

    def await_voters(self, what: str, replicas: int) -> list[str]:
        """Each pod is ready and votes, and there is no other member. Returns their IDs."""
        wanted = [f"{self.set}-{i}" for i in range(replicas)]

        def members() -> list[str]:
            for pods in (sorted(self.pods()), self.ready()):
                if pods != wanted:
                    raise Failure(f"the pods {pods}")
            rows = sorted((line.split(", ") for line in self.ctl("member list").splitlines()), key=lambda row: row[2])
            if [(row[2], row[-1]) for row in rows] != [(name, "false") for name in wanted]:
                raise Failure(f"the members {rows}")
            return [row[0] for row in rows]

        return wait_for(what, members, 400)

    def expect_whole(self, what: str, replicas: int = 3) -> list[str]:
        """As `await_voters`, and each has the key `a`."""
        ids = self.await_voters(what, replicas)
        if what == "founded":
            self.ctl("put a kept")
        values = {self.ctl("get a --print-value-only", i) for i in range(replicas)}
        check(values == {"kept"}, f"{what}: {replicas} voters")
        return ids

    def revision(self) -> int:
        return int(json.loads(self.ctl("get a -w json"))["header"]["revision"])

    def backed_up(self, key: str) -> None:
        """Puts a key, and waits until the backup has it."""
        self.ctl(f"put {key} saved")
        command = f"kubectl exec {self.set}-backup-0 -- martletctl backup get /backup/files {key}"
        wait_for(f"{key} in the backup", lambda: "saved" in self.run(command))

    def lose_volumes(self, *pods: int) -> None:
        names = [f"{self.set}-{i}" for i in pods]
        self.run(f"kubectl delete --wait=false pvc {' '.join('data-' + name for name in names)}")
        self.run(f"kubectl delete pod --grace-period=1 {' '.join(names)}")

    def remove(self) -> None:
        self.run(f"kubectl delete namespace {self.namespace} --wait=false")


@contextmanager
def object_store(node: Node) -> Iterator[None]:
    """SeaweedFS on port 8333 of the node. On kept nodes, another script's may run already."""
    if node.run("ss -Hltn sport 8333"):
        yield
        return
    user = {"name": "a", "credentials": [{"accessKey": "key", "secretKey": "secret"}], "actions": ["Admin"]}
    address, folder = node.address, f"/var/lib/store-{uuid.uuid4().hex[:8]}"
    node.path(folder).mkdir()
    node.path(f"{folder}/s3.json").write_text(json.dumps({"identities": [user]}))
    # Its sockets are always in /tmp, which a node has read-only. The program may lie there, so it is opened first.
    # On the master's default gRPC port SeaweedFS can take a whole core while idle (its issue 9045).
    store = node.start(
        f"cd {folder}; exec unshare --mount sh -ec 'mount -t tmpfs tmpfs /tmp; exec /proc/self/fd/3 server -dir=. "
        f"-ip={address} -ip.bind={address} -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=64 "
        "-master.port.grpc=19334 -volume.max=99 -s3 -s3.config=s3.json -s3.port.iceberg=0' "
        f"3<{ROOT}/.build/peers/seaweedfs/bin/weed"
    )
    try:
        yield
    finally:
        store.stop()


def render(
    values: str, release: str = "db", typed: str = "", chart: Path = ROOT / "deploy/chart"
) -> subprocess.CompletedProcess[str]:
    command = [str(ROOT / ".build/peers/helm/bin/helm"), "template", release, str(chart)]
    command += ["--set-json", typed] if typed else []
    return subprocess.run([*command, "--set", f"image.repository=m,{values}"], capture_output=True, text=True)
