"""Backups that are stored on the file system under test."""

import json
import math
from pathlib import Path

from .member import Member, expect_member, local_member, metric
from .steps import Program, Step, expect, utl, wait_for

METRICS_PORT: int = 2579


def record(member: Member, backups: Path) -> Program:
    """Starts a backup, and returns when it has a verified state and the puts that follow it."""
    backup = member.ctl("backup", "run", backups, f"--listen-metrics-url=http://127.0.0.1:{METRICS_PORT}")

    def reaches(name: str, least: int) -> bool:
        try:
            expect(metric(METRICS_PORT, "martlet_backup_failures_total") == 0, "the backup counts a failure")
            return least <= metric(METRICS_PORT, name) < math.inf
        except ConnectionError:
            return False

    wait_for("the trial restore", lambda: reaches("martlet_backup_verified_age_seconds", 0), backup)
    member.put(9)
    revision = member.revision()
    wait_for("the backup of the puts", lambda: reaches("martlet_backup_revision", revision), backup)
    return backup


def snapshot_save(folder: Path) -> None:
    """The second snapshot replaces the first."""
    member, file = Member(folder / "data").start(), folder / "saved.db"
    for _ in range(2):
        member.put(6)
        pairs = dict(member.acknowledged)
        with member.load():
            member.ctl("snapshot", "save", file).succeeds()
    member.stop()
    utl("snapshot", "restore", file, "--data-dir", folder / "restored")
    expect_member(folder / "restored", pairs)


def continuous_backup(folder: Path) -> None:
    member, backups = local_member(), folder / "backups"
    record(member, backups).kill()
    member.put(3)
    backup = record(member, backups)
    ranges = json.loads(utl("backup", "list", backups, "--verify", "-w", "json"))
    expect([each["lastRevision"] for each in ranges] == [member.revision()], "the backup is not one whole history")
    utl("backup", "restore", backups, "--data-dir", folder / "missing")
    member.ctl("backup", "run", backups).refuses("another backup is running")
    backup.process.terminate()
    backup.succeeds()
    member.stop()
    (folder / "empty").mkdir()
    utl("backup", "restore", backups, "--data-dir", folder / "empty")
    for name in ("missing", "empty"):
        expect_member(folder / name, member.acknowledged)


STEPS: list[Step] = [snapshot_save, continuous_backup]
