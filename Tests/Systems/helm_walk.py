"""A seeded walk through the steps of a release's life, with the four rules of docs/operating/chart.md after each."""

import http.client
import json
import random
import time
from collections.abc import Callable, Sequence
from typing import Any

from helm_release import REPOSITORY, Release
from helm_tools import Helm, Outcome, Tool, Values
from nodes import Failure, Writer, wait_for
from nodes.writer import encode

ONE_CLUSTER: str = "one cluster"
REPEATING: str = "repeating changes nothing"
GETS_THROUGH: str = "a step gets through"
KEEPS_DATA: str = "no data are lost"
STEPS: list[str] = "upgrade wrong-image resize resize restore failed-restore blocked-restore rollback reinstall".split()
# Within this time a replaced member must have stopped. The nodes' kubelets renew a pod's volumes every 10 to 15 s.
STOP_SECONDS: int = 60


class Violation(Failure):
    def __init__(self, rule: str, detail: str) -> None:
        super().__init__(f"failed: {rule}: {detail}")
        self.rule, self.detail = rule, detail


class LoyalWriter(Writer):
    """Keeps its connection for as long as that works, as gRPC's clients do."""

    connection: http.client.HTTPConnection | None = None

    def call(self, path: str, body: object, timeout: float) -> Any:
        self.calls += 1
        self.connection = self.connection or http.client.HTTPConnection(self.addresses[0], timeout=timeout)
        try:
            self.connection.request("POST", path, json.dumps(body))
            response = self.connection.getresponse()
            text = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            self.connection = None
            raise Failure(str(error)) from error
        if response.status != 200:
            raise Failure(text.strip()[:100])
        return json.loads(text)


def plan(seed: int) -> list[str]:
    """Each step in a random order, a third of them twice, and then a loss of the namespace. `+` repeats a step."""
    generator = random.Random(seed)
    steps = generator.sample(STEPS, len(STEPS))
    # A rollback across a restore is the one that matters most.
    steps.insert(generator.randint(steps.index("restore") + 1, len(steps)), "go-back")
    return [step + "+" * (generator.random() < 1 / 3) for step in steps] + ["loss"]


class Walk:
    def __init__(self, release: Release, tool: Tool, replicas: int, seed: int, values: Values) -> None:
        """`values` name a bucket for the backup."""
        self.release, self.tool, self.random = release, tool, random.Random(seed)
        self.values: Values = {"image": {"repository": REPOSITORY}, "replicas": replicas, "minReadySeconds": 0} | values
        # What has served: Helm's revision, and its values.
        self.served: list[tuple[int, Values]] = []
        # By StatefulSet: its cluster's ID, and the number of its members.
        self.clusters: dict[str, str] = {}
        self.sizes: dict[str, int] = {}
        self.claims: set[tuple[str, str]] = set()
        self.last_restore: int = 0
        self.writer = LoyalWriter(release.node, [], timeout=10)

    @staticmethod
    def set_of(values: Values) -> str:
        return f"db-r{max(map(int, values['restores']))}" if values.get("restores") else "db"

    def say(self, text: str) -> None:
        print(f"{time.strftime('%T')} {self.release.namespace}: {text}\n", end="", flush=True)

    def run(self, steps: Sequence[str]) -> None:
        self.change(self.values)
        self.aim()
        self.writer.thread.start()
        try:
            self.verify("install")
            for step in steps:
                name = step.rstrip("+")
                action: Callable[[], None] = getattr(self, name.replace("-", "_"))()
                for again in range(1 + step.count("+")):
                    self.say(f"{name}{' again' * again}")
                    action()
                    self.verify(name)
        finally:
            self.writer.stopping.set()

    # The rules

    def aim(self) -> None:
        self.writer.addresses = [self.release.get("service db")["spec"]["clusterIP"] + ":2379"]

    def ask(self, pod: Any, path: str, body: object) -> Any:
        address = f"http://{pod['status']['podIP']}:2379"
        return json.loads(self.release.run(f"curl -sf --max-time 20 {address}{path} -d '{json.dumps(body)}'"))

    def acknowledges(self, pod: Any) -> bool:
        try:
            return "header" in self.ask(pod, "/v3/kv/put", {"key": encode("probe")})
        except Failure:
            return False

    def await_one_cluster(self, name: str) -> None:
        def has_no_rival() -> bool:
            others = {key: pod for key, pod in self.release.pods().items() if key.rpartition("-")[0] != name}
            if rivals := [key for key, pod in others.items() if "podIP" in pod["status"] and self.acknowledges(pod)]:
                raise Failure(f"the release names {name}, and {rivals} acknowledge puts")
            return True

        try:
            wait_for("the end of the other clusters", has_no_rival, STOP_SECONDS)
        except Failure as failure:
            raise Violation(ONE_CLUSTER, str(failure)) from failure

    def verify(self, step: str) -> None:
        name = self.release.set = self.set_of(self.values)
        self.await_one_cluster(name)
        self.sizes[name] = self.values["replicas"]
        self.release.await_voters(step, self.values["replicas"], beside_others=True)
        pod, prefix = self.release.pods()[f"{name}-0"], self.writer.prefix
        newest, puts = self.writer.wait_for_put(), list(self.writer.puts)
        keys = {"key": encode(prefix), "range_end": encode(prefix + "~"), "keys_only": True}
        answer = wait_for("the keys", lambda: self.ask(pod, "/v3/kv/range", keys))
        cluster, found = answer["header"]["cluster_id"], {pair["key"] for pair in answer.get("kvs", [])}
        if newest.cluster != cluster:
            raise Violation(ONE_CLUSTER, f"the writer's connection is not to {name}")
        if self.clusters.setdefault(name, cluster) != cluster:
            raise Violation(KEEPS_DATA, f"another cluster has taken the place of {name}")
        if lost := [put for put in puts if put.cluster == cluster and encode(put.key) not in found]:
            raise Violation(KEEPS_DATA, f"{name} lacks {len(lost)} keys that it has acknowledged")
        metadata = [claim["metadata"] for claim in self.release.get("pvc")["items"]]
        claims = {(each["name"], each["uid"]) for each in metadata if "deletionTimestamp" not in each}
        if gone := self.claims - claims:
            raise Violation(KEEPS_DATA, f"the claims {sorted(name for name, _ in gone)} are deleted")
        self.claims = claims
        self.served.append((self.tool.revision(), self.values))
        self.say(f"ok: {step}: {name} alone serves, with {self.sizes[name]} voters and {len(found)} keys")

    # What the steps share

    def require(self, outcome: Outcome, rule: str) -> None:
        if not outcome.succeeded:
            raise Violation(rule, outcome.text[-1500:])

    def change(self, values: Values, rule: str = GETS_THROUGH) -> None:
        self.require(self.tool.apply(values), REPEATING if values is self.values and self.served else rule)
        self.values = values

    def fail_with(self, values: Values, reason: str = "") -> None:
        outcome, way_back = self.tool.apply_or_undo(values, self.values)
        if outcome.succeeded or reason not in outcome.text:
            raise Failure(f"failed: the step was to fail with `{reason}`: {outcome.text[-1500:]}")
        self.require(way_back, GETS_THROUGH)

    def with_restore(self, entry: Values) -> Values:
        return self.values | {"restores": self.values.get("restores", {}) | {str(self.last_restore + 1): entry}}

    def saved_state(self) -> tuple[str, Values]:
        """Puts a key, and waits until the bucket has it. Returns the key, and the target that has it."""
        key, backup = f"saved-{len(self.served)}", f"kubectl exec {self.release.set}-backup-0 -- martletctl backup"
        # A revision from before the backup's first snapshot cannot be restored.
        wait_for("a snapshot", lambda: json.loads(self.release.run(f"{backup} list /backup/files -w json")))
        revision = json.loads(wait_for("a put", lambda: self.release.ctl(f"put {key} saved -w json")))
        revision = int(revision["header"]["revision"])

        def history() -> str:
            name = str(json.loads(self.release.run(f"{backup} list /backup/files -w json"))[-1]["history"])
            target = f"--history {name} --revision {revision}"
            return name * (
                "saved" in self.release.run(f"{backup} get {self.values['backup']['location']} {target} {key}")
            )

        return key, {"history": wait_for(f"{key} in the bucket", history), "revision": revision}

    def expect_key(self, key: str, rule: str) -> None:
        self.release.set = self.set_of(self.values)
        if not json.loads(wait_for("a read", lambda: self.release.ctl(f"get {key} -w json"))).get("kvs"):
            raise Violation(rule, f"{self.release.set} serves a state without {key}")

    def uninstall(self) -> None:
        self.require(self.tool.uninstall(), GETS_THROUGH)
        wait_for("the end of the pods", lambda: f"{self.release.set}-0" not in self.release.pods())
        self.served = self.served[-1:]

    # The steps. Each prepares, and returns the part that can be repeated.

    def upgrade(self) -> Callable[[], None]:
        values = self.values | {"podAnnotations": {"step": str(len(self.served))}}
        return lambda: self.change(values)

    def wrong_image(self) -> Callable[[], None]:
        # Without the hook, which would fail first and spare the members.
        wrong = {"image": {"repository": REPOSITORY, "tag": "typo"}, "shrinkHook": "never"}
        return lambda: self.fail_with(self.values | wrong)

    def resize(self) -> Callable[[], None]:
        values = self.values | {"replicas": 4 - self.values["replicas"]}
        return lambda: self.change(values)

    def restore(self, from_bucket: bool = False) -> Callable[[], None]:
        key, target = self.saved_state()
        sources = [{"bucket": self.values["backup"]["location"]}, {"claim": f"backup-{self.release.set}-backup-0"}]
        values = self.with_restore(target | (sources[0] if from_bucket else self.random.choice(sources)))
        self.last_restore += 1

        def action() -> None:
            self.change(values)
            self.expect_key(key, KEEPS_DATA)

        return action

    def failed_restore(self) -> Callable[[], None]:
        self.saved_state()
        values = self.with_restore({"claim": f"backup-{self.release.set}-backup-0", "revision": 999_999_999_999})
        return lambda: self.fail_with(values, "does not have that state")

    def blocked_restore(self) -> Callable[[], None]:
        """The job succeeds, but the new cluster gets no second volume, and so never serves."""
        _, target = self.saved_state()
        values = self.with_restore(target | {"claim": f"backup-{self.release.set}-backup-0"}) | {"replicas": 3}
        first = f"data-{self.set_of(values)}-0"

        def action() -> None:
            limit = len({name for name, _ in self.claims} | {first})
            self.release.run(f"kubectl create quota claims --hard=persistentvolumeclaims={limit}")
            wait_for("the quota", lambda: self.release.get("quota claims")["status"].get("used"))
            self.fail_with(values)
            # A StatefulSet that is left would get its volumes now, and must not serve with them.
            self.release.run("kubectl delete quota claims")

        return action

    def rollback(self, across: bool = False) -> Callable[[], None]:
        name = self.set_of(self.values)
        # Another cluster's members are removed only once it runs, so it needs as many pods as it last had.
        targets = [
            (revision, values)
            for revision, values in self.served
            if (not across if self.set_of(values) == name else values["replicas"] >= self.sizes[self.set_of(values)])
        ]
        if not targets:
            restore = self.restore()
            restore()
            self.verify("restore")
            return self.rollback(across)
        revision, values = self.random.choice(targets)

        def action() -> None:
            nonlocal values
            outcome = self.tool.roll_back(revision, values)
            if not outcome.succeeded and "--no-hooks" in outcome.text and isinstance(self.tool, Helm):
                self.tool.roll_back(revision, values, "--no-hooks")
                self.await_one_cluster(self.set_of(values))
            if not outcome.succeeded and "the release has gone back from it" in outcome.text:
                # A sync cannot tell the return to a later cluster from the wish to restore anew, and asks.
                number = self.set_of(values).removeprefix("db-r")
                values = values | {
                    "restores": values["restores"] | {number: values["restores"][number] | {"done": True}}
                }
                outcome = self.tool.apply(values)
            self.require(outcome, GETS_THROUGH)
            self.values = values

        return action

    def go_back(self) -> Callable[[], None]:
        return self.rollback(across=True)

    def reinstall(self) -> Callable[[], None]:
        def action() -> None:
            self.uninstall()
            self.change(self.values)
            self.served = []
            self.aim()

        return action

    def loss(self) -> Callable[[], None]:
        """All but the bucket is lost, and installed from the same values, with the entry of an earlier restore."""
        self.restore(from_bucket=True)()
        self.verify("restore")

        def action() -> None:
            key, target = self.saved_state()
            self.uninstall()
            self.release.run("kubectl delete statefulset,job,configmap,pvc -l app.kubernetes.io/instance=db")
            self.clusters, self.claims, self.served = {}, set(), []
            outcome = self.tool.apply(self.values)
            if not outcome.succeeded:
                if f"the number {self.last_restore + 1}" not in outcome.text:
                    raise Violation(REPEATING, outcome.text[-1500:])
                self.last_restore += 1
                entry = {"bucket": self.values["backup"]["location"], "history": target["history"]}
                self.change(self.values | {"restores": {str(self.last_restore): entry}})
            self.expect_key(key, REPEATING)
            self.aim()

        return action
