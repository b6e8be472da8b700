"""A seeded walk through the steps of a release's life, with a check of its cluster, keys and claims after each."""

import http.client
import json
import random
import time
from collections.abc import Callable, Sequence
from typing import Any

from helm_release import REPOSITORY, Release
from helm_tools import SHORT_SECONDS, Outcome, Tool, Values
from nodes import Failure, Writer, wait_for
from nodes.writer import encode

ONE_CLUSTER: str = "one cluster"
REPEATING: str = "repeating changes nothing"
GETS_THROUGH: str = "a step gets through"
KEEPS_DATA: str = "no data are lost"
STEPS: list[str] = ("upgrade wrong-image resize resize restore late-restore rollback failed-rollback reinstall").split()
# Keeps the hooks and the backup off all nodes, as a required anti-affinity for the whole release does with a member on
# every node. Members are left out, and all nodes have one `os`, so that the number of nodes does not matter.
OTHER_PODS: Values = {
    "matchLabels": {"app.kubernetes.io/name": "martlet"},
    "matchExpressions": [{"key": "app.kubernetes.io/component", "operator": "NotIn", "values": ["member"]}],
}
ANTI_AFFINITY: Values = {
    "requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "kubernetes.io/os", "labelSelector": OTHER_PODS}]
}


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
    return [step + "+" * (generator.random() < 1 / 3) for step in steps] + ["loss"]


class Walk:
    def __init__(self, release: Release, tool: Tool, replicas: int, seed: int, values: Values) -> None:
        """`values` name a bucket for the backup."""
        self.release, self.tool, self.random = release, tool, random.Random(seed)
        self.values: Values = {"image": {"repository": REPOSITORY}, "replicas": replicas, "minReadySeconds": 0} | values
        self.values["affinity"] = {"podAntiAffinity": ANTI_AFFINITY}
        # What has served: Helm's revision, and its values.
        self.served: list[tuple[int, Values]] = []
        self.cluster: str | None = None
        self.claims: set[tuple[str, str]] = set()
        self.restores: int = 0
        self.writer = LoyalWriter(release.node, [], timeout=10)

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
        self.writer.addresses = [self.release.get(f"service {self.release.name}")["spec"]["clusterIP"] + ":2379"]

    def ask(self, pod: Any, path: str, body: object) -> Any:
        address = f"http://{pod['status']['podIP']}:2379"
        return json.loads(self.release.run(f"curl -sf --max-time 20 {address}{path} -d '{json.dumps(body)}'"))

    def verify(self, step: str) -> None:
        name = self.release.name
        self.release.await_voters(step, self.values["replicas"])
        pod, prefix = self.release.pods()[f"{name}-0"], self.writer.prefix
        newest, puts = self.writer.wait_for_put(), list(self.writer.puts)
        keys = {"key": encode(prefix), "range_end": encode(prefix + "~"), "keys_only": True}
        answer = wait_for("the keys", lambda: self.ask(pod, "/v3/kv/range", keys))
        cluster, found = answer["header"]["cluster_id"], {pair["key"] for pair in answer.get("kvs", [])}
        if newest.cluster != cluster:
            raise Violation(ONE_CLUSTER, f"the writer's connection is not to {name}")
        self.cluster = self.cluster or cluster
        if self.cluster != cluster:
            raise Violation(KEEPS_DATA, f"another cluster has taken the place of {name}")
        if lost := [put for put in puts if put.cluster == cluster and encode(put.key) not in found]:
            raise Violation(KEEPS_DATA, f"{name} lacks {len(lost)} keys that it has acknowledged")
        metadata = [claim["metadata"] for claim in self.release.get("pvc")["items"]]
        claims = {(each["name"], each["uid"]) for each in metadata if "deletionTimestamp" not in each}
        if gone := self.claims - claims:
            raise Violation(KEEPS_DATA, f"the claims {sorted(name for name, _ in gone)} are deleted")
        self.claims = claims
        self.served.append((self.tool.revision(), self.values))
        self.say(f"ok: {step}: {name} alone serves, with {self.values['replicas']} voters and {len(found)} keys")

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

    def saved_state(self) -> tuple[str, Values]:
        """Puts a key, and waits until the bucket has it. Returns the key, and the target that has it."""
        key, backup = f"saved-{self.restores}", f"kubectl exec {self.release.set}-backup-0 -- martletctl backup"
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
        if not json.loads(wait_for("a read", lambda: self.release.ctl(f"get {key} -w json"))).get("kvs"):
            raise Violation(rule, f"{self.release.set} serves a state without {key}")

    def uninstall(self) -> None:
        self.require(self.tool.uninstall(), GETS_THROUGH)
        wait_for("the end of the pods", lambda: not self.release.pods())
        self.served = []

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

    def install_restored(self, source: Values) -> None:
        """Installs the next release, once the present one has stopped."""
        self.restores += 1
        name = self.release.name = self.release.set = f"db{self.restores + 1}"
        backup = self.values["backup"] | {"location": f"{self.values['backup']['location']}-{name}"}
        self.cluster = None
        self.change(self.values | {"restore": source, "backup": backup})
        self.aim()

    def restore(self) -> Callable[[], None]:
        def action() -> None:
            key, target = self.saved_state()
            sources = [{"bucket": self.values["backup"]["location"]}, {"claim": f"backup-{self.release.set}-backup-0"}]
            self.uninstall()
            self.install_restored(target | self.random.choice(sources))
            self.expect_key(key, KEEPS_DATA)

        return action

    def late_restore(self) -> Callable[[], None]:
        values = self.values | {"restore": {"claim": f"backup-{self.release.set}-backup-0"}}
        return lambda: self.fail_with(values, "only at installation")

    def rollback(self) -> Callable[[], None]:
        revision, values = self.random.choice(self.served)

        def action() -> None:
            self.require(self.tool.roll_back(revision, values), GETS_THROUGH)
            self.values = values

        return action

    def failed_rollback(self) -> Callable[[], None]:
        """To a revision whose server refuses to start, and back to the last good one."""
        good, wrong = self.tool.revision(), self.values | {"flags": ["--typo"]}
        self.fail_with(wrong)

        def action() -> None:
            if self.tool.roll_back(good + 1, wrong, SHORT_SECONDS).succeeded:
                raise Failure("failed: the rollback to a failed revision was to fail")
            self.require(self.tool.roll_back(good, self.values), GETS_THROUGH)

        return action

    def reinstall(self) -> Callable[[], None]:
        def action() -> None:
            self.uninstall()
            self.change(self.values | {"restore": {}}, REPEATING)
            self.aim()

        return action

    def loss(self) -> Callable[[], None]:
        """All but the bucket is lost. Values that have kept an earlier restore must not bring its state back."""

        def action() -> None:
            key, _ = self.saved_state()
            location = self.values["backup"]["location"]
            self.uninstall()
            self.release.run("kubectl delete job,configmap,pvc -l app.kubernetes.io/name=martlet")
            self.claims = set()
            if self.restores:
                outcome = self.tool.apply(self.values | {"restore": {"bucket": location.rpartition("-")[0]}})
                if outcome.succeeded or "already has a backup" not in outcome.text:
                    raise Violation(REPEATING, outcome.text[-1500:])
                self.uninstall()
            self.install_restored({"bucket": location})
            self.expect_key(key, KEEPS_DATA)

        return action
