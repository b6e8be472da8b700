"""The tools that put the chart's values into effect: Helm, and a stand-in for Argo CD, which only renders."""

import json
import os
import time
from dataclasses import dataclass
from typing import Any

from helm_release import PAGE, Release
from nodes import ROOT, Failure

Values = dict[str, Any]
Manifest = dict[str, Any]
SECONDS: int = 420
# For a step that is to fail by waiting. Helm gives its rollback the same time.
SHORT_SECONDS: int = int(os.environ.get("FAILING_SECONDS", 150))


@dataclass(frozen=True)
class Outcome:
    succeeded: bool
    text: str


class Tool:
    def __init__(self, release: Release, chart: str, helm: str) -> None:
        self.release, self.chart, self.helm = release, chart, ROOT / ".build/peers" / helm / "bin/helm"

    def attempt(self, script: str) -> Outcome:
        # By default Helm keeps ten revisions, and a walk may roll back to any.
        job = self.release.start(f"export HELM_MAX_HISTORY=0; {script}")
        text = job.wait(4 * SECONDS, check=False)
        return Outcome(job.process.returncode == 0, "\n".join(x for x in text.splitlines() if "symbolic link" not in x))

    def arguments(self, values: Values) -> str:
        (self.release.folder / "values.json").write_text(json.dumps(values))
        return f"{self.release.name} {self.chart} --values values.json"

    def apply(self, values: Values) -> Outcome:
        raise NotImplementedError

    def apply_or_undo(self, values: Values, former: Values) -> tuple[Outcome, Outcome]:
        """For values that are to fail. The second outcome is that of the way back."""
        raise NotImplementedError

    def revision(self) -> int:
        raise NotImplementedError

    def roll_back(self, revision: int, values: Values, seconds: int = SECONDS) -> Outcome:
        raise NotImplementedError

    def uninstall(self) -> Outcome:
        raise NotImplementedError


class Helm(Tool):
    def apply(self, values: Values) -> Outcome:
        return self.attempt(f"{self.helm} upgrade --install {self.arguments(values)} --wait --timeout {SECONDS}s")

    def apply_or_undo(self, values: Values, former: Values) -> tuple[Outcome, Outcome]:
        outcome = self.attempt(f"{self.helm} upgrade {self.arguments(values)} --atomic --timeout {SHORT_SECONDS}s")
        return outcome, Outcome(self.last()["status"] == "deployed", outcome.text)

    def last(self) -> Any:
        return json.loads(self.release.run(f"{self.helm} history {self.release.name} --output json"))[-1]

    def revision(self) -> int:
        return int(self.last()["revision"])

    def roll_back(self, revision: int, values: Values, seconds: int = SECONDS) -> Outcome:
        return self.attempt(f"{self.helm} rollback {self.release.name} {revision} --wait --timeout {seconds}s")

    def uninstall(self) -> Outcome:
        return self.attempt(f"{self.helm} uninstall {self.release.name} --ignore-not-found")


def note(manifest: Manifest, key: str) -> str:
    return str((manifest["metadata"].get("annotations") or {}).get(key, ""))


def title(manifest: Manifest) -> str:
    return f"{manifest['kind'].lower()}/{manifest['metadata']['name']}"


class Sync(Tool):
    """Phases, waves, hooks and pruning as in Argo CD's gitops-engine.

    It tracks by the label app.kubernetes.io/instance, which prunes the most: also a claim without its StatefulSet.
    """

    PHASES: list[str] = ["PreSync", "Sync", "PostSync"]
    KINDS: str = "statefulset,service,configmap,serviceaccount,poddisruptionbudget,job,pvc"

    def __init__(self, release: Release, chart: str, prunes: bool) -> None:
        super().__init__(release, chart, "helm")
        self.prunes = prunes

    @staticmethod
    def is_hook(manifest: Manifest) -> bool:
        return bool(note(manifest, "argocd.argoproj.io/hook") or note(manifest, "helm.sh/hook"))

    def phases(self, manifest: Manifest) -> set[str]:
        if not self.is_hook(manifest):
            return {"Sync"}
        if own := note(manifest, "argocd.argoproj.io/hook"):
            return set(own.split(","))
        events = [event for event in note(manifest, "helm.sh/hook").split(",") if not event.endswith("rollback")]
        return {"PreSync" if event.startswith("pre-") else "PostSync" for event in events}

    def render(self, values: Values) -> list[Manifest]:
        command = f"{self.helm} template {self.arguments(values)} --namespace {self.release.namespace}"
        text = self.release.run(f"{command} --kube-version 1.34.0 | kubectl create --dry-run=client -o json -f -")
        manifests: list[Manifest] = []
        while text:
            manifest, end = json.JSONDecoder().raw_decode(text)
            manifests.append(manifest)
            text = text[end:].lstrip()
        return manifests

    def tracked(self) -> list[Manifest]:
        label = f"app.kubernetes.io/instance={self.release.name}"
        found: list[Manifest] = self.release.get(f"{self.KINDS} -l {label}")["items"]
        sets = {each["metadata"]["name"] for each in found if each["kind"] == "StatefulSet"}
        return [
            each
            for each in found
            if each["kind"] != "PersistentVolumeClaim"
            or each["metadata"]["name"].partition("-")[2].rpartition("-")[0] not in sets
        ]

    def delete(self, manifests: list[Manifest], flags: str = "") -> None:
        if manifests:
            self.release.run(f"kubectl delete --ignore-not-found {flags} {' '.join(map(title, manifests))}")

    def prune(self, wanted: list[Manifest]) -> None:
        names = set(map(title, wanted))
        extra = [each for each in self.tracked() if title(each) not in names and not self.is_hook(each)]
        self.delete(
            [x for x in extra if "Prune=false" not in note(x, "argocd.argoproj.io/sync-options")], "--wait=false"
        )

    def await_health(self, wave: list[Manifest], seconds: int) -> Outcome:
        """The jobs have ended, and the StatefulSets are rolled out."""
        end = time.monotonic() + seconds
        for manifest in (each for each in wave if each["kind"] in ("Job", "StatefulSet")):
            while True:
                live = self.release.get(title(manifest))
                status = live["status"]
                if any(each["type"] == "Failed" for each in status.get("conditions", [])):
                    return Outcome(False, self.attempt(f"kubectl logs {title(manifest)}").text)
                counts = {status.get(key) for key in ("replicas", "readyReplicas", "updatedReplicas")}
                is_seen = status.get("observedGeneration") == live["metadata"].get("generation")
                if status.get("succeeded") or is_seen and counts == {live["spec"].get("replicas", -1)}:
                    break
                if time.monotonic() > end:
                    # As when a sync is terminated.
                    self.delete([each for each in wave if each["kind"] == "Job"])
                    return Outcome(False, f"{title(manifest)} is not healthy after {seconds} s")
                time.sleep(2)
        return Outcome(True, "")

    def apply(self, values: Values, seconds: int = SECONDS) -> Outcome:
        manifests = self.render(values)
        waves: dict[tuple[int, int], list[Manifest]] = {}
        for manifest in manifests:
            number = int(note(manifest, "argocd.argoproj.io/sync-wave") or note(manifest, "helm.sh/hook-weight") or 0)
            for phase in self.phases(manifest):
                waves.setdefault((self.PHASES.index(phase), number), []).append(manifest)
        for place, wave in sorted(waves.items()):
            if self.prunes and place == (1, 0):
                self.prune(manifests)
            self.delete([each for each in wave if self.is_hook(each)], "--cascade=foreground")
            wave.sort(key=lambda each: each["kind"] in ("Job", "StatefulSet"))
            (self.release.folder / "wave.json").write_text(
                json.dumps({"apiVersion": "v1", "kind": "List", "items": wave})
            )
            outcome = self.attempt("kubectl apply -f wave.json")
            if not outcome.succeeded or not (outcome := self.await_health(wave, seconds)).succeeded:
                return outcome
        self.delete([each for each in manifests if "hook-succeeded" in note(each, "helm.sh/hook-delete-policy")])
        if self.prunes:
            # An automatic sync follows if this one has left something to prune.
            self.prune(manifests)
        return Outcome(True, "")

    def apply_or_undo(self, values: Values, former: Values) -> tuple[Outcome, Outcome]:
        return self.apply(values, 60), self.apply(former)

    def revision(self) -> int:
        return 0

    def roll_back(self, revision: int, values: Values, seconds: int = SECONDS) -> Outcome:
        return self.apply(values, seconds)

    def uninstall(self) -> Outcome:
        self.release.printed(PAGE.commands("Under Argo CD"), {"instance=db": f"instance={self.release.name}"})
        # The claims are the application's only once their StatefulSets are gone.
        for _ in range(2):
            self.delete([x for x in self.tracked() if "Delete=false" not in note(x, "argocd.argoproj.io/sync-options")])
        return Outcome(True, "")


def make_tool(name: str, release: Release, chart: str) -> Tool:
    match name:
        case "helm3" | "helm4":
            return Helm(release, chart, name.removesuffix("4"))
        case "sync" | "prune":
            return Sync(release, chart, prunes=name == "prune")
    raise Failure(f"there is no tool {name}, but helm3, helm4, sync and prune")
