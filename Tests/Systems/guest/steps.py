"""Runs a step in a folder of its own, and ends its processes, so that its failure hides no other step's."""

import os
import shutil
import subprocess
import tempfile
import time
import traceback
from collections.abc import Callable
from pathlib import Path

PATIENCE: int = 180
Step = Callable[[Path], None]


class Failure(Exception):
    pass


def expect(holds: object, complaint: str) -> None:
    if not holds:
        raise Failure(complaint)


def wait_for(what: str, condition: Callable[[], object], *needed: "Program") -> None:
    """Fails at once when a needed program exits."""
    end = time.monotonic() + PATIENCE
    while not condition():
        for program in needed:
            expect(program.process.poll() is None, f"`{program}` has exited before {what}")
        expect(time.monotonic() < end, f"waited in vain for {what}")
        time.sleep(0.1)


class Program:
    """A process of one of the three programs."""

    of_step: list["Program"] = []

    def __init__(self, name: str, *arguments: str | Path, cgroup: Path | None = None) -> None:
        self.words = [name, *map(str, arguments)]
        descriptor, log = tempfile.mkstemp()
        self.log = Path(log)
        enter = ["sh", "-ec", f'echo $$ >{cgroup}/cgroup.procs; exec "$@"', "sh"] if cgroup else []
        self.process = subprocess.Popen(
            [*enter, f"/test/{name}", *arguments], stdin=subprocess.DEVNULL, stdout=descriptor, stderr=descriptor
        )
        os.close(descriptor)
        Program.of_step.append(self)

    def __str__(self) -> str:
        return " ".join(self.words[:3])

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def succeeds(self) -> str:
        status = self.process.wait(PATIENCE)
        expect(status == 0, f"`{self}` exits with {status}")
        return self.output()

    def refuses(self, reason: str) -> None:
        status = self.process.wait(PATIENCE)
        expect(status > 0 and reason in self.output(), f"`{self}` exits with {status}; it must fail with '{reason}'")

    def kill(self) -> None:
        expect(self.process.poll() is None, f"`{self}` has exited by itself")
        self.process.kill()
        self.process.wait(PATIENCE)


def utl(*arguments: str | Path) -> str:
    return Program("martletutl", *arguments).succeeds()


def passes(step: Step, place: Path) -> bool:
    name, folder, begun = f"{place.name}/{step.__name__}", place / step.__name__, time.monotonic()
    try:
        folder.mkdir()
        step(folder)
        print(f"ok: {name}, {time.monotonic() - begun:.0f} s")
        return True
    except Exception as error:
        frames = traceback.extract_tb(error.__traceback__)
        line = next((frame.lineno for frame in frames if frame.name == step.__name__), 0)
        print(f"FAILED: {name}, line {line}: {type(error).__name__}: {error}")
        for program in Program.of_step[-4:]:
            lines = (text[:400] for text in program.output().splitlines()[-5:])
            print(f"  {program} (status {program.process.poll()})", *lines, sep="\n    ")
        print("  files:", *sorted(path.relative_to(folder) for path in folder.rglob("*") if not path.is_dir())[:30])
        return False
    finally:
        while Program.of_step:
            process = Program.of_step.pop().process
            process.kill()
            process.wait()
        shutil.rmtree(folder, ignore_errors=True)
