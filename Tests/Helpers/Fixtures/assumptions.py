"""What tests assume of the fixtures. On a busy machine etcd elects again, takes a snapshot late, answers with a
timeout, or ends before it has stored something. The checks read a version's folder, mostly its dumps."""

import gzip
import json
import tarfile
import zlib
from pathlib import Path
from typing import Any

import dumps
from etcd import Failure

DAMAGES: list[str] = ["torn-sector", "torn-truncated", "garbage-after-end", "crc-middle", "crc-last", "snap-bitflip"]
DAMAGES += ["snap-empty", "snap-missing", "db-newer-meta", "db-both-metas", "db-missing"]


def require(holds: object, assumption: str) -> None:
    if not holds:
        raise Failure(f"tests assume that {assumption}")


def load(path: Path) -> Any:
    return json.loads(gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes())


def responses(folder: Path, name: str) -> Path:
    return folder / f"{name}.expected.json{'' if name == 'walcut' else '.gz'}"


def rows(database: dict[str, Any], bucket: str) -> dict[bytes, bytes]:
    return {bytes.fromhex(key): bytes.fromhex(value) for key, value in database["buckets"][bucket]["items"]}


def number(database: dict[str, Any], key: bytes) -> int:
    return int.from_bytes(rows(database, "meta").get(key, b"")[:8], "big")


class Directory:
    """The dumps of one member's directory."""

    def __init__(self, folder: Path, name: str) -> None:
        self.name = name
        self.release = folder.name.removeprefix("etcd-")
        self.database: dict[str, Any] = load(folder / f"{name}.db.json.gz")
        self.snapshots: dict[str, Any] = load(folder / f"{name}.snaps.json")
        self.lines = [line.split("\t") for line in (folder / f"{name}.wal.tsv").read_text().splitlines()]
        self.applied = number(self.database, b"consistent_index")
        self.commit = self.numbers("state", "commit")[-1]
        self.last_snapshot = self.numbers("snapshot", "index")[-1]
        self.member_changes = self.numbers("entry", "index", "entry_type=1 ")
        self.require(
            self.last_snapshot <= self.commit <= self.numbers("entry", "index")[-1],
            "its commit index between its last snapshot and its last entry",
        )
        self.require(any(file["index"] == self.last_snapshot for file in self.snapshots.values()), "a last snapshot")
        version = self.release.rpartition(".")[0] + ".0"
        self.require(rows(self.database, "cluster").get(b"clusterVersion") == version.encode(), f"version {version}")

    def require(self, holds: object, what: str) -> None:
        require(holds, f"{self.name} has {what}")

    def numbers(self, kind: str, field: str, start: str = "") -> list[int]:
        """A field of the log's records of one kind, whose details begin with `start`."""
        details = [line[6] for line in self.lines if line[4] == kind and line[6].startswith(start)]
        return [int(dict(word.split("=") for word in detail.split())[field]) for detail in details]

    def require_store(self, revision: int, compaction: int) -> None:
        self.require(int.from_bytes(max(rows(self.database, "key"))[:8], "big") == revision, f"revision {revision}")
        self.require(number(self.database, b"finishedCompactRev") == compaction, f"the compaction at {compaction}")

    def require_members(self, members: list[dict[str, Any]]) -> None:
        """etcd 3.5.1 does not update the rows of its members, and tests expect that Martlet corrects them."""
        stored = [json.loads(row) for row in rows(self.database, "members").values()]
        listed = [{"id" if key == "ID" else key: value for key, value in member.items()} for member in members]
        is_current = {row["id"]: row for row in stored} == {int(m["id"]): m | {"id": int(m["id"])} for m in listed}
        self.require(is_current != (self.release == "3.5.1"), "stale rows of members with 3.5.1, and only with that")


def answers(folder: Path, name: str, revision: int, compaction: int, hashes: dict[str, int]) -> dict[str, Any]:
    """The last responses of the server. A refusal among them must come from the compaction."""
    expected: dict[str, Any] = load(responses(folder, name))
    require(expected["current_revision"] == revision, f"{name} ends at revision {revision}")
    for kind, first in ("kv_at_revision", compaction), ("hashkv", compaction + 1):
        for at, answer in expected[kind].items():
            error = answer.get("error", "") if isinstance(answer, dict) else ""
            holds = "has been compacted" in error if 0 < int(at) < first else not error
            require(holds, f"{name} refuses only what is compacted, but {kind} {at} is {error or 'answered'}")
    require(all(expected["hashkv"][at].get("hash") == value for at, value in hashes.items()), f"{name} has {hashes}")
    return expected


def single(folder: Path) -> None:
    expected = answers(folder, "single", 245, 188, {"189": 1860286988, "245": 1488947678})
    directory, restored = Directory(folder, "single"), Directory(folder, "restored")
    directory.require_store(245, 188)
    directory.require_members(expected["members"]["members"])
    directory.require(len(expected["alarms"]) == len(rows(directory.database, "alarm")) == 1, "one alarm")
    directory.require(len(expected["leases"]) == len(rows(directory.database, "lease")) == 3, "three leases")
    restored.require_store(245, 188)
    restored.require(not rows(restored.database, "alarm"), "no alarm")
    restored.require([file["voters"] for file in restored.snapshots.values()] == [[0x7CFE7F8522274279]], "its ID")
    require((folder / "restored.tar.gz").exists(), "restored has an archive")


def crash(folder: Path) -> None:
    expected = answers(folder, "crash", 119, 30, {"50": 3637509142})
    directory = Directory(folder, "crash")
    directory.require_members(expected["members"]["members"])
    snapshots = sorted((file["term"], file["index"]) for file in directory.snapshots.values())
    directory.require(snapshots[-2:] == [(2, 92), (2, 138)], f"its last snapshots at 92 and 138 in term 2: {snapshots}")
    directory.require(directory.applied == directory.last_snapshot == 138, "a backend that ends at entry 138")
    directory.require(number(directory.database, b"finishedCompactRev") == 30, "the compaction at 30")
    if directory.release != "3.5.1":
        return
    outcomes = load(folder / "corrupt/outcomes.json")
    for name in DAMAGES:
        directory.require(name in outcomes and (folder / f"corrupt/{name}.tar.gz").exists(), f"the damage {name}")
    for name in "torn-sector", "torn-truncated":
        directory.require(outcomes[name]["damage"]["entry_index"] > 139, f"{name} behind its last snapshot")
    with tarfile.open(folder / "crash.tar.gz") as archive:
        file = archive.extractfile("crash/member/snap/db")
        content = bytearray(file.read() if file else b"")
    # Without the newer meta page, as `db-newer-meta` has it.
    newer = max((0, 1), key=lambda page: directory.database["metas"][page]["txid"])
    content[newer * dumps.PAGE : (newer + 1) * dumps.PAGE] = bytes(dumps.PAGE)
    directory.require(number(dumps.database(content), b"consistent_index") < 138, "an older meta page before entry 138")


def walcut(folder: Path) -> None:
    expected = answers(folder, "walcut", 56, 51, {})
    directory = Directory(folder, "walcut")
    directory.require_store(56, 51)
    directory.require_members(expected["members"]["members"])
    segments = sorted({line[0] for line in directory.lines})
    directory.require(len(segments) == 2, "two segments")
    directory.require(directory.last_snapshot >= int(segments[1][17:33], 16), "its last snapshot in the second segment")


def cluster(folder: Path) -> None:
    expected = answers(folder, "cluster", 172, 142, {})
    members = expected["members"]["members"]
    voters = sorted(member["name"] for member in members if member.get("clientURLs") and not member.get("isLearner"))
    require(voters == ["m1", "m3", "m4"] and len(members) == 3, "cluster has the voters m1, m3 and m4")
    for name in voters:
        directory = Directory(folder, f"cluster.{name}")
        directory.require_store(172, 142)
        directory.require_members(members)
        directory.require(directory.member_changes[-1] <= min(directory.applied, directory.commit), "all members")
    # The others may turn m2 away before it hears that its removal, the change after the three founders, is committed.
    removed = Directory(folder, "cluster.m2")
    removed.require(len(removed.member_changes) == 4, "its removal in the log")
    removed.require(removed.member_changes[3] <= removed.commit, "its removal committed")
    is_applied = removed.member_changes[3] <= removed.applied
    removed.require(is_applied == (removed.release == "3.5.1"), "its removal applied with 3.5.1, and only with that")


def check(folder: Path, name: str) -> None:
    """Raises `Failure` unless the fixture of that name, and those that derive from it, are as tests assume."""
    try:
        require((folder / f"{name}.tar.gz").exists(), f"{name} has an archive")
        {"single": single, "crash": crash, "walcut": walcut, "cluster": cluster}[name](folder)
    except (OSError, EOFError, LookupError, ValueError, tarfile.TarError, zlib.error) as error:
        raise Failure(f"{name} is incomplete: {error!r}") from error
