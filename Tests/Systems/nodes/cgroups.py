"""The cgroups of nodes, in v1 and v2. No cgroup that exists already is changed."""

import os
from dataclasses import dataclass
from pathlib import Path

from .waiting import Failure, wait_for

# What the kubelet and runc write to under v2.
NEEDED: frozenset[str] = frozenset({"cpu", "memory", "pids"})


@dataclass(frozen=True)
class Hierarchy:
    # As the option of its mount: `cpu,cpuacct`. Empty for v2.
    controllers: str
    # The cgroup below which those of the nodes are made.
    parent: Path

    def create(self, name: str) -> Path:
        group = self.parent / name
        group.mkdir()
        if "cpuset" in self.controllers.split(","):
            for file in ("cpuset.cpus", "cpuset.mems"):
                (group / file).write_text((self.parent / file).read_text())
        # Four times the default, so that a build beside the test does not cause elections.
        for file, weight in (("cpu.shares", "4096"), ("cpu.weight", "400")):
            if (group / file).exists():
                (group / file).write_text(weight)
        return group

    def remove(self, pattern: str) -> None:
        """A cgroup is busy for a moment after its last process has ended."""

        def is_removed() -> bool:
            for group in self.parent.glob(pattern):
                for folder, _, _ in os.walk(group, topdown=False):
                    try:
                        os.rmdir(folder)
                    except OSError as error:
                        raise Failure(str(error)) from error
            return True

        wait_for(f"the removal of the cgroups {self.parent / pattern}", is_removed, 60)


def hierarchies() -> list[Hierarchy]:
    """Those of v1 if any has a controller, else that of v2."""
    mounts = [line.split() for line in Path("/proc/self/mountinfo").read_text().splitlines()]
    found: list[Hierarchy] = []
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, own = line.split(":", 2)
        for _, _, _, root, place, *_, kind, _, options in mounts:
            matches = kind == "cgroup" and set(controllers.split(",")) <= set(options.split(","))
            if (matches if controllers else kind == "cgroup2") and Path(own).is_relative_to(root):
                found.append(Hierarchy(controllers, place / Path(own).relative_to(root)))
                break
    if first := [each for each in found if each.controllers and not each.controllers.startswith("name=")]:
        return first
    return [Hierarchy("", delegating([each.parent for each in found if not each.controllers]))]


def delegating(own: list[Path]) -> Path:
    """Under v2 a cgroup with processes passes no controllers on. So this is the nearest one above that does."""
    for group in [folder for path in own for folder in (path, *path.parents)]:
        file = group / "cgroup.subtree_control"
        if file.exists() and NEEDED <= set(file.read_text().split()):
            return group
    raise Failure(
        f"no cgroup above this process passes on {', '.join(sorted(NEEDED))}: "
        "run the test by `systemd-run --scope -p Delegate=yes`"
    )
