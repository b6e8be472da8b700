"""The commands of martletutl. Those for a continuous backup are in backup_steps.py."""

import functools
import json
import subprocess
from dataclasses import dataclass
from pathlib import Path

from .member import Member, Pairs, expect_member, local_member
from .steps import Program, Step, expect, utl, wait_for


@dataclass
class Sample:
    """A stopped member and its snapshot, made on the local disk: a fault of the server hides none of a tool."""

    directory: Path
    snapshot: Path
    pairs: Pairs
    hash: int


@functools.cache
def sample() -> Sample:
    member, snapshot = local_member(), Path("/test/sample.db")
    member.make_free_pages()
    member.put(3)
    member.ctl("snapshot", "save", snapshot).succeeds()
    digest = member.call("maintenance/hashkv")["hash"]
    member.stop()
    return Sample(member.directory, snapshot, member.acknowledged, digest)


def copy(source: Path, folder: Path) -> Path:
    subprocess.run(["cp", "-R", "--sparse=always", source, folder], check=True)
    return folder / source.name


def snapshot_status(folder: Path) -> None:
    status = json.loads(utl("snapshot", "status", copy(sample().snapshot, folder), "-w", "json"))
    expect(status["totalKey"] == len(sample().pairs), "the number of keys is wrong")


def hashkv(folder: Path) -> None:
    result = json.loads(utl("hashkv", copy(sample().directory, folder) / "member/snap/db", "-w", "json"))
    expect(result["hash"] == sample().hash, "the hash is not the member's")


def check(folder: Path) -> None:
    for source in (sample().snapshot, sample().directory):
        utl("check", copy(source, folder))


def restore_into_missing(folder: Path) -> None:
    utl("snapshot", "restore", copy(sample().snapshot, folder), "--data-dir", folder / "data")
    expect_member(folder / "data", sample().pairs)


def restore_into_empty(folder: Path) -> None:
    data, log = folder / "data", folder / "log"
    data.mkdir()
    log.mkdir()
    flags = [f"--data-dir={data}", f"--wal-dir={log}", "--bump-revision=1000", "--mark-compacted"]
    utl("snapshot", "restore", copy(sample().snapshot, folder), *flags)
    expect_member(data, sample().pairs, f"--wal-dir={log}")


def offline_defrag(folder: Path) -> None:
    data = copy(sample().directory, folder)
    before = (data / "member/snap/db").stat().st_ino
    utl("defrag", "--data-dir", data)
    expect((data / "member/snap/db").stat().st_ino != before, "the database is the old file")
    expect_member(data, sample().pairs)


def migrate(folder: Path) -> None:
    data = copy(sample().directory, folder)
    for version in ("3.6", "3.7"):
        said = utl("migrate", "--data-dir", data, "--target-version", version, "--force")
        expect(f"updated storage version: {version}" in said, "the version has not changed")
    expect_member(data, sample().pairs)


def backup_copy(folder: Path) -> None:
    utl("backup", "copy", "--data-dir", copy(sample().directory, folder), "--backup-dir", folder / "copy")
    expect_member(folder / "copy", sample().pairs)


def recover(folder: Path) -> None:
    """The survivor is killed, so its last puts are only in its log."""
    member = Member(copy(sample().directory, folder), acknowledged=dict(sample().pairs)).start()
    member.put(3)
    member.program.kill()
    utl("recover", member.directory, "--dry-run")
    utl("recover", member.directory, "--yes")
    expect_member(member.directory, member.acknowledged)


def beside_a_member(folder: Path) -> None:
    """The tools refuse the files of a running member, also after its defragmentation. A second server waits."""
    member = Member(folder / "data").start()
    member.put(3)
    data, database = member.directory, member.database
    for command in (
        f"snapshot status {database}",
        f"snapshot restore {database} --skip-hash-check --data-dir {folder}/restored",
        f"hashkv {database}",
        f"check {data}",
        f"defrag --data-dir {data}",
        f"migrate --data-dir {data} --target-version 3.6 --force",
        f"backup copy --data-dir {data} --backup-dir {folder}/copy",
        f"recover {data} --yes",
    ):
        Program("martletutl", *command.split(), "--timeout=100ms").refuses("is in use")
    member.call("maintenance/defragment")
    Program("martletutl", "defrag", "--data-dir", data, "--timeout=100ms").refuses("is in use")
    successor = Member(data, number=1, acknowledged=member.acknowledged)
    waiting = successor.launch()
    wait_for("the second server's wait", lambda: "is flocked by another process" in waiting.output(), waiting)
    member.put(3)
    member.stop()
    successor.verify()


STEPS: list[Step] = [snapshot_status, hashkv, check, restore_into_missing, restore_into_empty, offline_defrag]
STEPS += [migrate, backup_copy, recover, beside_a_member]
