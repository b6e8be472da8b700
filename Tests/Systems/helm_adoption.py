"""The parts of Tests/Systems/chart that adopt the volumes of Bitnami's chart, by the commands of bitnami.md.

BITNAMI_CHART names a folder with that chart; without it a stand-in with the same names, paths and user is installed.
The pods run the etcd of MARTLET_ETCD37 or else 3.5, under the stand-in's script in place of those of Bitnami's image.
"""

import json
import os
import re
from pathlib import Path

from helm_release import PAGE as CHART_PAGE
from helm_release import REPOSITORY, Release
from helm_tools import Values
from nodes import ROOT, Command, Page, make_image, wait_for
from sandbox import check

PAGE: Page = Page(ROOT / "docs/operating/bitnami.md")
CERTIFICATES: str = "/opt/bitnami/etcd/certs/client"
STAND_IN: Path = ROOT / "Tests/Systems/bitnami-stand-in"
CHART: str = os.environ.get("BITNAMI_CHART") or str(STAND_IN)
SNAPSHOTS: Values = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "snapshots"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}


def load_etcd(release: Release) -> None:
    folder = Path(os.environ.get("MARTLET_ETCD37") or (ROOT / ".build/peers/etcd-3.5.path").read_text().strip())
    programs = [folder / name for name in ("etcd", "etcdctl", "etcdutl")]
    programs += [STAND_IN / "entrypoint", *(Path("/bin", name) for name in ("bash", "rm", "sleep"))]
    command = ["bash", "/usr/local/bin/entrypoint"]
    release.cluster.load(make_image(release.folder / "etcd.tar", "registry.example.com/etcd:1", programs, command))


def install_etcd(release: Release, has_tls: bool, rbac: Values) -> None:
    load_etcd(release)
    release.cluster.run(f"kubectl create --namespace {release.namespace} -f -", json.dumps(SNAPSHOTS))
    tls = {"secureTransport": has_tls, "certFilename": "tls.crt", "certKeyFilename": "tls.key", "caFilename": "ca.crt"}
    values = {
        "global": {"security": {"allowInsecureImages": True}},
        "image": {"registry": "registry.example.com", "repository": "etcd", "tag": "1"},
        "replicaCount": 3,
        "resourcesPreset": "none",
        "livenessProbe": {"enabled": False},
        "readinessProbe": {"enabled": False},
        "disasterRecovery": {"enabled": True, "pvc": {"existingClaim": "snapshots"}},
        # The pods share the snapshots' local volume.
        "nodeSelector": {"kubernetes.io/hostname": release.node.name},
        # Reverse lookups of new pods lag behind.
        "extraEnvVars": [
            {"name": f"ETCD_{prefix}PEER_SKIP_CLIENT_SAN_VERIFICATION", "value": "true"}
            for prefix in ("", "EXPERIMENTAL_")
        ],
        "auth": {
            "rbac": rbac,
            "client": tls | {"existingSecret": "etcd-server"},
            "peer": tls | {"existingSecret": "etcd-peer"},
        },
    }
    (release.folder / "given.json").write_text(json.dumps(values))
    release.run(f"helm install etcd {CHART} -f given.json --wait")


def client(release: Release, has_tls: bool, pod: str) -> str:
    """etcdctl with the flags that it needs in one of Bitnami's pods."""
    words = "etcdctl --command-timeout 30s --dial-timeout 30s --user 'root:se cret'"
    if has_tls:
        words += f" --endpoints https://{pod}.etcd-headless.{release.namespace}.svc.cluster.local:2379"
        words += f" --cacert {CERTIFICATES}/ca.crt --cert {CERTIFICATES}/tls.crt --key {CERTIFICATES}/tls.key"
    return words


def restore_pods(release: Release, snapshots: list[str]) -> None:
    """Makes the first pods one cluster, each from its own snapshot. Their IDs depend only on their number."""
    pods = [f"etcd-{i}" for i in range(len(snapshots))]
    peers = {pod: f"http://{pod}.etcd-headless.{release.namespace}.svc.cluster.local:2380" for pod in pods}
    members = ",".join(f"{pod}={peer}" for pod, peer in peers.items())
    for pod, snapshot in zip(pods, snapshots, strict=True):
        place = f"--name {pod} --initial-cluster {members} --initial-advertise-peer-urls {peers[pod]}"
        release.run(f"kubectl exec {pod} -- etcdutl snapshot restore {snapshot} {place} --data-dir /bitnami/etcd/new")
    # An old member that still ran would answer a new one, since their IDs are equal.
    release.run("kubectl scale statefulset etcd --replicas=0")
    release.run("kubectl wait --for=delete pod etcd-0 etcd-1 etcd-2 --timeout 5m")
    for pod in pods:
        volume = release.cluster.volume(f"data-{pod}", release.namespace)
        (volume / "data").rename(volume / f"before-{len(pods)}")
        (volume / "new").rename(volume / "data")
    release.run("kubectl scale statefulset etcd --replicas=3; kubectl rollout status statefulset etcd --timeout 5m")


def expect_splits_to_show(release: Release, etcdctl: str, given: dict[str, str]) -> None:
    """The controls for the page's checks for one cluster."""
    (members,), hashes, *_ = PAGE.blocks("Adopt the volumes")
    release.run(f"{etcdctl} snapshot save /snapshots/newer")
    # The first pod only lacks the last writes, so the hashes at its own revision are equal.
    restore_pods(release, ["/snapshots/db-1", "/snapshots/newer", "/snapshots/newer"])
    wait_for("the same members in all pods", lambda: release.printed([members], given))
    lines = release.printed([Command(command.text) for command in hashes], given)
    counts = re.findall(r"^ *(\d) +\d+$", lines, re.MULTILINE)
    check(counts == ["1", "2"], "the page's hashes show a pod with the same IDs and other data")

    restore_pods(release, ["/snapshots/newer"])
    lines = wait_for("two clusters", lambda: release.run(members.replacing(given).text))
    counts = re.findall(r"^ *(\d) .*, started, etcd-[12],", lines, re.MULTILINE)
    check(counts == ["2", "2"], "the page's check shows a split")


def expect_protected(release: Release, claims: list[str]) -> None:
    found = [release.get(f"pvc {claim}")["metadata"] for claim in claims]
    options = {each["annotations"].get("argocd.argoproj.io/sync-options") for each in found}
    is_kept = not any("deletionTimestamp" in each for each in found)
    check(is_kept and options == {"Prune=false,Delete=false"}, f"{claims} have stayed, and Argo CD would keep them")


def adopt(release: Release, has_tls: bool) -> None:
    """With TLS, the password is in an `existingSecret`, and the cluster shrinks before it goes back."""
    release.name = release.set = "etcd"
    release.add_certificates()
    release.run("echo 'se cret' | kubectl create secret generic own --from-file=word=/dev/stdin")
    own = {"existingSecret": "own", "existingSecretPasswordKey": "word"}
    install_etcd(release, has_tls, own if has_tls else {"rootPassword": "se cret"})
    etcdctl = f"kubectl exec etcd-0 -- {client(release, has_tls, 'etcd-0')}"
    wait_for("etcd's members", lambda: release.run(f"{etcdctl} member list").count(", started") == 3)
    ids = {line.partition(",")[0] for line in release.run(f"{etcdctl} member list").splitlines()}
    for words in ("put a kept", "user add 'root:se cret'", "user grant-role root root", "auth enable"):
        release.run(f"{etcdctl} {words}")
    release.run(f"{etcdctl} snapshot save /snapshots/db-1")
    release.refuses(f"helm upgrade etcd deploy/chart --set image.repository={REPOSITORY}", "another chart's")

    members, hashes, (retention,), _, keep, *_ = PAGE.blocks("Adopt the volumes")
    given = {f"{pod} -- etcdctl": f"{pod} -- {client(release, has_tls, pod)}" for pod in ("etcd-0", "etcd-$i")}
    given |= {"enabled: false": f"enabled: {json.dumps(has_tls)}"}
    if has_tls:
        release.refuses("set +e\n" + "\n".join(command.text for command in keep), "password: parameter null")
        given |= {"secret etcd ": "secret own ", "etcd-root-password": "word"}
    release.printed(PAGE.commands("Adopt the volumes"), given)
    check(set(release.expect_whole("adopted")) == ids, "the members are etcd's")
    check("Authentication Status: true" in release.ctl("auth status"), "authentication is still on")
    release.ctl("put later kept")
    check("sleep" in release.run(retention.text), "the page's check shows a preStop hook")
    release.refuses("helm upgrade etcd deploy/chart --reuse-values --set fullnameOverride=other", "has its name")
    release.printed(members + hashes)
    expect_protected(release, [f"data-etcd-{i}" for i in range(3)])
    if has_tls:
        release.run("helm upgrade etcd deploy/chart --reuse-values --set replicas=2 --wait")

    def value(key: str) -> str:
        return wait_for("etcd", lambda: [release.run(f"{etcdctl} get {key} --print-value-only")])[0]

    alias, names = CHART_PAGE.blocks("Restore")[-1], {"db2": "etcd"}
    release.printed(alias, names)
    release.printed(PAGE.commands("Go back"), {"CHART": CHART})
    check(value("later") == "kept", "etcd serves what Martlet has written")
    started = release.run(f"{etcdctl} member list").count(", started")
    check(release.get("statefulset etcd")["spec"]["replicas"] == started == 3 - has_tls, "each pod is a member")
    saved = release.run(f"helm template etcd {CHART} -f bitnami.yaml")
    check(bool(re.search(r'ETCD_DISASTER_RECOVERY,?\s+value: "no"', saved)), "the saved values are safe to install")
    if has_tls:
        return

    release.printed(alias, names)
    version = f"curl -sf --max-time 5 {release.get('service db')['spec']['clusterIP']}:2379/version"
    check("etcdserver" in wait_for("the alias", lambda: release.run(version)), "the renewed alias reaches etcd")

    expect_splits_to_show(release, etcdctl, given)
    release.run("helm uninstall etcd --cascade foreground; kubectl wait --for=delete statefulset/etcd --timeout 5m")
    release.run(f"helm install etcd {CHART} -f given.json --wait")
    check((value("a"), value("later")) == ("kept", ""), "control: the old values, as they are, delete the later write")


def adopt_subchart(release: Release) -> None:
    """As Milvus and APISIX have it: no authentication, and the hooks of both their versions of Bitnami's chart."""
    release.name = release.set = "app-etcd"
    load_etcd(release)
    release.add_parent(STAND_IN, "etcd")
    values = "etcd.replicaCount=3,etcd.auth.rbac.create=false,etcd.removeMemberOnContainerTermination=true"
    release.run(f"helm install app parent --wait --set {values},etcd.disasterRecovery.enabled=true")
    application = release.get("configmap application")["metadata"]["uid"]
    etcdctl = "kubectl exec app-etcd-0 -- etcdctl"
    wait_for("a put", lambda: release.run(f"{etcdctl} put a kept"))

    members, hashes, (retention,), protect, keep, write, _ = PAGE.blocks("Adopt the volumes")
    given = {f"{word} etcd": f"{word} app-etcd" for word in ("statefulset", "exec", "started,", "Override:", "pvc")}
    given |= {"data-etcd": "data-app-etcd"}
    given |= {"etcd CHART": "app parent", "values etcd": "values app", "--set ": "--set etcd."}
    check("stop" in release.run(retention.replacing(given).text), "the page's check shows the hook")
    release.printed(PAGE.commands("If uninstalling would lose data"), given)
    release.printed([*members, *hashes, retention, *protect, keep[0], *write], given)

    release.run("kubectl create secret generic etcd-root --from-literal=password=")
    release.refuses("helm install other deploy/chart -f martlet.yaml --set fullnameOverride=other", "has no `password`")
    release.run("kubectl delete secret etcd-root; sed -i /^auth/d martlet.yaml")
    release.run("echo 'externalEtcd: {enabled: true}' >external.yaml")
    release.printed(PAGE.commands("From a subchart"), {"PARENT": "parent"})
    release.expect_whole("adopted")
    release.ctl("put later kept")
    expect_protected(release, ["app-etcd-snapshotter", *(f"data-app-etcd-{i}" for i in range(3))])
    release.run("helm upgrade app parent --reuse-values --set setting=newer")

    release.printed(PAGE.commands("Go back to the subchart"), {"PARENT": "parent"})
    check("kept" in wait_for("etcd", lambda: release.run(f"{etcdctl} get later")), "etcd has what Martlet has written")
    check(release.get("configmap application")["metadata"]["uid"] == application, "the application has stayed")
    check("setting: newer" in release.run("helm get values app"), "it has the values from after the adoption")
