"""The parts of Tests/Systems/chart in which a copy, a hook or a changed setting must leave a cluster serving."""

import json
import re
import subprocess
from functools import partial

from helm_release import PAGE, REPOSITORY, UPGRADE, Release
from helm_tools import Sync, Values
from nodes import wait_for
from sandbox import check


def copies(release: Release) -> None:
    """The release's objects in another namespace, as a tool for backups of namespaces puts them there."""
    release.printed(PAGE.commands("The Helm chart"))
    ids = release.expect_whole("founded")
    copy, manifest = Release(release.cluster, "copy", processor="20m"), release.run("helm get manifest db")

    def start_copy(text: str, line: str) -> None:
        (copy.folder / "copy.yaml").write_text(text)
        copy.run("kubectl apply -f copy.yaml")
        for pod in range(3):
            wait_for(f"`{line}` in the log", partial(lambda i: line in copy.log(i), pod))
        check(not copy.ready(), f"the copy's pods log `{line}`")
        copy.run("kubectl delete statefulset db db-backup --cascade=foreground")

    with release.writer() as writer:
        start_copy(manifest, f"db-headless.{copy.namespace}.svc")
        # Charts up to 0.3.0 have the namespace as a constant.
        start_copy(manifest.replace("$(NAMESPACE)", release.namespace), "is not known to be down")
        for claim in (f"data-db-{i}" for i in range(3)):
            source, target = (release.cluster.volume(claim, each.namespace) for each in (release, copy))
            subprocess.run(["cp", "-a", source / "data", target], check=True)
        start_copy(manifest, "belongs to another pod")
    copy.remove()
    writer.check("beside the copies", pause=30)
    check(release.expect_whole("beside the copies") == ids, "the original's members are the same")

    pods = {pod["metadata"]["uid"] for pod in release.pods().values()}
    for value in ("storage.size=20Gi", "backup.storage.size=40Gi", "storage.className=other"):
        release.refuses(f"{UPGRADE} --set {value}", "cannot be changed")
    release.run(f"{UPGRADE} --dry-run=server --set storage.size=8192Mi,global.storageClass=other")
    release.printed(PAGE.commands("Enlarge the volumes"))
    check(pods == {pod["metadata"]["uid"] for pod in release.pods().values()}, "larger volumes restart no pod")
    release.printed(PAGE.commands("Replace a lost volume"))
    check(release.expect_whole("a lost volume")[1] != ids[1], "a member that is down is replaced")
    check(release.get("pvc data-db-1")["spec"]["resources"]["requests"]["storage"] == "20Gi", "with the new size")


def renaming(release: Release) -> None:
    release.install("replicas=1,minReadySeconds=0,fullnameOverride=store")
    for name in ("other", ""):
        release.refuses(f"{UPGRADE} --set fullnameOverride={name}", "another name has other volumes")
    release.refuses(f"{UPGRADE} --set fullnameOverride=other,restore.snapshot=-", "only at installation")
    release.run("kubectl delete statefulset store")
    release.refuses(f"{UPGRADE} --set fullnameOverride=other", "another name has other volumes")
    release.refuses(f"{UPGRADE} --set tls.enabled=true", "cannot be changed")
    release.run(f"{UPGRADE}; helm uninstall db")

    values: Values = {"image": {"repository": REPOSITORY}, "replicas": 1, "minReadySeconds": 0, "shrinkHook": "never"}
    release.run("mkdir -p parent/charts; cp -rL deploy/chart parent/charts/martlet")
    aliases = [{"name": "martlet", "version": "*", "alias": each, "condition": f"{each}.enabled"} for each in "ab"]
    parent = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": aliases}
    (release.folder / "parent/Chart.yaml").write_text(json.dumps(parent))
    (release.folder / "parent/values.yaml").write_text(json.dumps({x: values | {"nameOverride": x} for x in "ab"}))
    release.run("helm install top parent --set b.enabled=false,a.allowUnready=true")
    release.refuses("helm upgrade top parent --reuse-values --set a.nameOverride=c", "is named top-a")
    release.run("helm upgrade top parent --reuse-values --set b.enabled=true --dry-run=server; helm uninstall top")
    check(len(set(release.run("helm template top parent | grep top-fixed-").split())) == 3, "aliases have two records")

    sync, values = Sync(release, "deploy/chart", prunes=True), values | {"fullnameOverride": "synced"}
    check(sync.apply(values).succeeded, "the first sync")
    changes: Values = {"fullnameOverride": "", "clusterDomain": "other", "tls": {"enabled": True}}
    for key, value in changes.items():
        check("immutable" in sync.apply(values | {key: value}, 30).text, f"a sync cannot change {key}")
    sets = [(each["metadata"]["name"], each["metadata"]["generation"]) for each in release.get("statefulset")["items"]]
    check(sets == [("synced", 1)] and sync.apply(values).succeeded, "the refused syncs have changed no StatefulSet")


def rollbacks(release: Release) -> None:
    """A rollback from three members to one, whose hook has an old password, or cannot reach the pods."""
    for name in ("old", "new"):
        release.run(f"kubectl create secret generic {name} --from-literal=password={name}")
    release.install("replicas=1,minReadySeconds=0,auth.rootPasswordSecret=old")
    release.expect_whole("founded", 1)
    release.run("echo new | kubectl exec -i db-0 -c martlet -- martletctl user passwd root --interactive=false")
    for values in ("auth.rootPasswordSecret=new", "replicas=3"):
        release.run(f"{UPGRADE} --wait --timeout 9m --set {values}; kubectl rollout status statefulset db")
    ids = release.expect_whole("grown")
    release.refuses("helm rollback db 1", "authentication failed")
    release.refuses(UPGRADE, "another operation")
    history = json.loads(release.run("helm history db --output json"))
    check(history[-1]["status"] == "pending-rollback", "the refusal leaves the state that the page names")
    (deployed,) = (str(row["revision"]) for row in history if row["status"] == "deployed")
    release.printed(PAGE.commands("After a refused rollback"), {"REVISION": deployed})
    release.run(UPGRADE)

    # The hook's pod, with a name server that refuses it.
    former: Values = json.loads(release.run("helm get values db --revision 2 --output json"))
    (job,) = (x for x in Sync(release, "deploy/chart", False).render(former) if x["metadata"]["name"] == "db-rollback")
    spec = job["spec"]["template"]["spec"] | {"dnsPolicy": "None", "dnsConfig": {"nameservers": ["127.0.0.1"]}}
    hook = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "no-dns"}, "spec": spec}
    release.cluster.run(f"kubectl create --namespace {release.namespace} -f -", json.dumps(hook))
    wait_for("the hook's end", lambda: release.get("pod no-dns")["status"]["phase"] in ("Succeeded", "Failed"))
    check("the cluster may serve" in release.run("kubectl logs no-dns"), "a hook without DNS refuses")

    # As under a NetworkPolicy that admits only the members and the kubelet.
    pods = release.pods().values()
    addresses = [pod["status"]["podIP"] for pod in pods]
    admitted = ",".join([*addresses, *(address.rpartition(".")[0] + ".1" for address in addresses)])

    def filter_pods(action: str) -> None:
        for pod in pods:
            (node,) = (each for each in release.cluster.nodes if each.name == pod["spec"]["nodeName"])
            container = pod["status"]["containerStatuses"][0]["containerID"].rpartition("/")[2]
            process = json.loads(node.run(f"runc --root /run/containerd/runc/k8s.io state {container}"))["pid"]
            rule = f"nsenter --net --target {process} iptables {action} INPUT -p tcp --syn"
            node.run(f"{rule} -s {admitted} -j ACCEPT; {rule} -j DROP")

    filter_pods("-A")
    release.refuses("helm rollback db 2", "the cluster may serve")
    filter_pods("-D")
    check(release.expect_whole("after the refusals") == ids, "all members serve")
    release.run("helm rollback db 2 --wait")
    release.expect_whole("rolled back with the right password", 1)
    # Here the hook must go on: the only member is down, and the growth has added none.
    release.run(f"{UPGRADE} --set replicas=3,image.tag=typo,shrinkHook=never; kubectl delete pod db-0")
    release.run("helm rollback db 2 --wait")
    release.expect_whole("rolled back to fewer pods during an outage", 1)


def emptied(release: Release) -> None:
    """All pods lose their volumes, with the default values. Only the command of the refusal starts an empty cluster."""
    release.install("minReadySeconds=0,backup.enabled=true")
    ids = release.expect_whole("founded")
    wait_for("the record", lambda: release.get("configmap db-served"))
    release.lose_volumes(0, 1, 2)
    command = wait_for("the refusal", lambda: re.search("`(kubectl .*)`", release.log(0)))[1]
    check(not release.ready(), "no pod serves an empty cluster")
    release.run(command)
    check(release.await_voters("begun without data", 3) != ids, "the members are new")
