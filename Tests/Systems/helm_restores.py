"""The parts of Tests/Systems/chart that restore into a new release, and the checks of a release with `restores`."""

import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager

from helm_release import PAGE, REPOSITORY, UPGRADE, Release
from helm_tools import Values
from helm_walk import LoyalWriter
from nodes import ROOT, Writer, wait_for
from sandbox import check

EXAMPLE_TIME: str = "2026-03-01T14:29:59Z"
NEWEST: dict[str, str] = {f',"time":"{EXAMPLE_TIME}"': ""}


def cutover(release: Release) -> None:
    """The page's steps with TLS and a password, from one member to three."""
    release.install(release.secure() + ",backup.enabled=true,minReadySeconds=0,replicas=1")
    old = release.expect_whole("founded", 1)
    with release.writer() as writer:
        writer.wait_for_put()
    release.backed_up("precious")
    # The target is a whole second between the put and the deletion.
    second = int(time.time()) + 1
    moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second))
    wait_for("the next second", lambda: time.time() > second + 1)
    release.ctl("del precious")
    release.backed_up("accident")
    release.refuses(f"{UPGRADE} --set restore.claim=backup-db-backup-0", "only at installation")

    *_, stop, restore, move = PAGE.blocks("Restore")
    release.printed(stop)
    check(not release.get("pods")["items"], "the old release has stopped")
    install = restore[0].text.replace(EXAMPLE_TIME, moment)
    release.refuses(install.replace("install db2", "install db"), "a cluster has run under")
    release.name = release.set = "db2"
    release.add_certificates()
    release.run("sed -i 's/^replicas: 1/replicas: 3/' db2.yaml")
    release.refuses(install.replace(moment, "2999-01-01T00:00:00Z"), "db2-restore")
    check("is in the future" in release.run("kubectl logs job/db2-restore"), "the job's log has the reason")
    release.uninstall()
    release.printed(restore + move, {EXAMPLE_TIME: moment})
    new = release.expect_whole("restored to a time")
    check(release.ctl("get precious --print-value-only") == "saved", "the deleted key is back")
    check(release.revision() > 10**12, "the revision follows the clock")
    writer.addresses = release.writer().addresses
    writer.check("the keys at the old service's name", pause=300)
    address = f"db.{release.namespace}.svc.cluster.local"
    curl = f"curl -sf --cacert ca.crt --cert writer/tls.crt --key writer/tls.key --connect-to ::{writer.addresses[0]}"
    check("true" in release.run(f"{curl} https://{address}:2379/health"), "the certificate fits that name")

    release.backed_up("later")
    upgrade = "helm upgrade db2 deploy/chart"
    release.refuses(f"{upgrade} --reuse-values --set restore.time={EXAMPLE_TIME}", "only at installation")
    release.run(f"{upgrade} --reuse-values; {upgrade} -f db2.yaml; helm rollback db2 1 --wait")
    check(release.expect_whole("upgraded with and without `restore`, and rolled back") == new, "the members stay")
    check(release.ctl("get later --print-value-only") == "saved", "the later write stays")

    release.printed(PAGE.commands("Go back"))
    release.name = release.set = "db"
    check(release.expect_whole("gone back", 1) == old and release.ctl("get precious") == "", "it is the old cluster")
    release.refuses(install, "a cluster has run under")


@contextmanager
def writing_to_the_end(release: Release) -> Iterator[Writer]:
    """A writer that keeps its connection, and whose cluster stops."""
    writer = LoyalWriter(release.node, release.writer().addresses, timeout=5)
    writer.thread.start()
    try:
        writer.wait_for_put()
        yield writer
    finally:
        writer.stopping.set()
        writer.thread.join(30)


def expect_writes(release: Release, writer: Writer, what: str, in_flight: int = 0) -> None:
    """The restored cluster has what the writer put, at the old address."""
    reader = release.writer()
    reader.prefix, reader.puts = writer.prefix, writer.puts
    reader.check(what, pause=0, may_lose=writer.puts[len(writer.puts) - in_flight :])


def node_affinity(node: str) -> Values:
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]}
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}


def planned(release: Release) -> None:
    """The newest state of a subchart whose client keeps writing, with the members held to one node."""
    pool = release.cluster.nodes[-1].name
    values: Values = {"image": {"repository": REPOSITORY}, "minReadySeconds": 0, "backup": {"enabled": True}}
    values |= {"affinity": node_affinity(pool)}
    release.add_parent(ROOT / "deploy/chart", "martlet")
    (release.folder / "parent/values.yaml").write_text(json.dumps({"martlet": values | {"fullnameOverride": "db"}}))
    release.run("helm install app parent --wait --timeout 9m")
    old = release.expect_whole("founded")
    application = release.get("configmap application")["metadata"]["uid"]
    backup = release.get("pod db-backup-0")["spec"]
    check(backup["affinity"] == values["affinity"] and backup["nodeName"] == pool, "the backup is held to that node")
    release.run("helm upgrade app parent --reuse-values")
    check(release.get("statefulset db-backup")["metadata"]["generation"] == 1, "an upgrade leaves it so")
    release.backed_up("first")

    cut_off, (end, prove), _, restore, move = PAGE.blocks("Restore")
    stop, start = PAGE.blocks("As a subchart")
    with writing_to_the_end(release) as writer:
        terminal = release.terminal()

        def await_backup() -> None:
            terminal.run(cut_off[:-1])
            wait_for("the backup to have all writes", lambda: terminal.run(cut_off[-1:]))

        await_backup()
        release.refuses(f"revision=999999; {cut_off[-1].text}", "does not have that state")
        # As a client that names a pod.
        release.ctl("put late kept")
        terminal.run([end])
        job = terminal.start(prove)
        has_read = "The backup's revision" in job.wait(600, check=False)
        check(has_read and job.process.returncode == 1, "the page's last check shows a write after the first")
        release.run("helm upgrade app parent --reuse-values --wait --timeout 9m")
        await_backup()
        terminal.run([end, prove])
        release.printed(stop, {"PARENT": "parent"})
    everything = json.loads(release.run("helm get values app --all --output json"))
    copied = everything["martlet"] | {"global": everything.get("global", {}), "fullnameOverride": "", "replicas": 1}
    (release.folder / "db2.yaml").write_text(json.dumps(copied))
    release.printed(restore + move, NEWEST)
    release.name = release.set = "db2"
    expect_writes(release, writer, "a planned restore")
    check(release.ctl("get late --print-value-only") == "kept", "it has the write that the first try missed")

    release.printed(PAGE.commands("Go back")[:-1] + start, {"PARENT": "parent"})
    release.name = release.set = "db"
    check(release.expect_whole("gone back") == old, "it is the old cluster")
    check(release.get("configmap application")["metadata"]["uid"] == application, "the application has stayed")


def unplanned(release: Release) -> None:
    """The newest state after a plain `helm uninstall`, from a release of chart 0.4.0 whose backup has strayed."""
    pool, elsewhere = release.cluster.nodes[-1].name, release.node.name
    values = f"image.repository={REPOSITORY},image.tag=released,replicas=1,minReadySeconds=0,backup.enabled=true"
    # Chart 0.4.0 lets the backup's volume be bound on any node. This claim names one outside the pool.
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "backup-db-backup-0"},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Gi"}},
            "volumeName": next(
                volume["metadata"]["name"]
                for volume in release.get("pv")["items"]
                if volume["metadata"]["name"].startswith(elsewhere) and "claimRef" not in volume["spec"]
            ),
        },
    }
    release.cluster.run(f"kubectl create --namespace {release.namespace} -f -", json.dumps(claim))
    (release.folder / "pool.json").write_text(json.dumps({"affinity": node_affinity(pool)}))
    release.run(f"helm install db {ROOT}/Tests/Released/chart-0.4.0.tar.gz -f pool.json --set {values} --wait")
    release.expect_whole("founded", 1)
    release.run(f"{UPGRADE} --set image.tag= --wait; kubectl rollout status statefulset db-backup --timeout 5m")
    release.backed_up("upgraded")
    check(release.get("pod db-backup-0")["spec"]["nodeName"] == elsewhere, "a backup outside the pool keeps running")

    *_, stop, restore, move = PAGE.blocks("Restore")
    with writing_to_the_end(release) as writer:
        release.printed(stop)
    # The alias of an earlier restore.
    selector = "app.kubernetes.io/name=martlet,app.kubernetes.io/instance=db1"
    alias = f"kubectl expose -f - --name db --labels alias-of=db1 --port 2379 --selector {selector}"
    release.run(f"kubectl create service clusterip db1 --tcp 2379 --dry-run=client -o yaml | {alias}")
    (remedy,) = re.findall(r"`(--set affinity=.*?)`", PAGE.path.read_text())
    release.printed(restore + move, NEWEST | {"-f db2.yaml": f"-f db2.yaml {remedy}"})
    check(len(release.get("statefulset")["items"]) == 1, "no backup of this release fills the next one's location")
    expect_writes(release, writer, "a restore after an uninstall", in_flight=1)


def snapshot(release: Release) -> None:
    release.install("replicas=1,minReadySeconds=0")
    release.expect_whole("founded", 1)
    release.run("kubectl exec db-0 -c martlet -- martletctl snapshot save - >backup.db")
    release.printed(PAGE.blocks("Restore")[2][1:])
    (install,), send = PAGE.blocks("From a snapshot")
    job = release.terminal().start(install)
    release.printed(send)
    job.wait(900)
    release.name = release.set = "db2"
    release.expect_whole("restored from a snapshot", 1)
    release.run("helm upgrade db2 deploy/chart -f db2.yaml")
    release.lose_volumes(0)
    wait_for("the pod to refuse an empty cluster", lambda: "founds no cluster" in release.log(0))


def bucket(release: Release) -> None:
    release.add_bucket("backups")
    recipient = release.run("age-keygen -o backup.key; age-keygen -y backup.key")
    values = "backup.enabled=true,backup.location=s3://backups/db,backup.environmentSecret=s3"
    values += f",backup.flags[0]=--encrypt-to={recipient},backup.serviceAccount.annotations.role=backup"
    release.install(f"{values},replicas=1,minReadySeconds=0")
    release.expect_whole("founded", 1)

    copy = Release(release.cluster, "copy", processor="20m")
    copy.add_bucket("backups")
    copy.run(f"helm get manifest db --namespace {release.namespace} | kubectl apply -f -")
    wait_for("the copy's backup to refuse", lambda: "belongs to the release" in copy.run("kubectl logs db-backup-0"))
    copy.remove()

    def lose_all_after(key: str) -> None:
        release.backed_up(key)
        command = f"kubectl exec -i {release.set}-backup-0 -- martletctl backup get s3://backups/{release.name} {key}"
        wait_for(f"{key} in the bucket", lambda: "saved" in release.run(f"{command} --identity - <backup.key"))
        release.uninstall()
        release.run("kubectl delete pvc,configmap -l app.kubernetes.io/name=martlet")

    release.run("helm get values db --output yaml >db2.yaml")
    lose_all_after("last")
    commands = PAGE.commands("From a bucket")
    release.printed(commands)
    release.name = release.set = "db2"
    release.expect_whole("restored from the bucket", 1)
    check(release.ctl("get last --print-value-only") == "saved", "it has the newest state")
    lose_all_after("newer")
    release.printed(commands[:1])
    release.refuses(commands[1].text, "already has a backup")


def keeps_its_number(release: Release) -> None:
    """Checks that a release with `restores.1` refuses another number, and that the page leaves it one revision."""
    release.refuses(f"helm upgrade db deploy/chart --set image.repository={REPOSITORY}", "keep restores.1")
    release.refuses(f"{UPGRADE} --set restores.2.claim=backup-db-r1-backup-0", "keep restores.1")

    def revisions() -> list[int]:
        return [row["revision"] for row in json.loads(release.run("helm history db -o json"))]

    before = revisions()
    (forget,) = PAGE.commands("Restores within a release")
    release.run("helm get values db --revision 1 --output yaml >db.yaml")
    release.refuses(forget.text, "keep restores.1")
    check(revisions() == before, "values from before the restore delete no revision")
    release.run("helm get values db --output yaml >db.yaml")
    release.printed([forget])
    check(revisions() == [before[-1] + 1], "one revision is left")
