"""Damages to the data directory `crash`."""

import dumps

SECTOR = 512


def damages(directory, revision):
    """Returns for each damage the file, the changes to it, and the facts that tests need.

    The changes map offsets to the bytes that are written there, or to None where the file is cut off. None instead of
    them removes the file. `revision` is that of the directory's last change.
    """
    log = next((directory / "member/wal").glob("*.wal"))
    snapshot = max((directory / "member/snap").glob("*.snap"))
    database = directory / "member/snap/db"

    def flipped(path, *offsets):
        content = path.read_bytes()
        return {offset: bytes([content[offset] ^ 1]) for offset in offsets}

    records = list(dumps.records(log.read_bytes()))
    end = records[-1].end
    entries = [record for record in records if record.kind == "entry"]
    # The changes behind the last snapshot; only logins follow the transaction that puts d/t2.
    start = max(record.offset for record in records if record.kind == "snapshot")
    last = max(entry.offset for entry in entries if b"d/t2" in entry.message.get(4, b""))
    changes = [entry for entry in entries if start < entry.offset <= last]

    def last_sector(record):
        return (record.end - record.padding - 1) // SECTOR * SECTOR

    def lost_from(change):
        return {
            "record_offset": change.offset, "entry_index": change.message[3],
            "revision": revision - len(changes) + changes.index(change),
        }

    def flipped_entry(entry):
        return log, flipped(log, entry.end - entry.padding - 1), {"record_offset": entry.offset}

    torn = [change for change in changes if last_sector(change) > change.offset + 8][-1]
    # The number of pages, which the checksum covers.
    metas = [page * dumps.PAGE + 56 for page in range(2)]
    transactions = [meta["txid"] for meta in dumps.metas(database.read_bytes())]
    return {
        "torn-sector": (log, {last_sector(torn): bytes(end - last_sector(torn))}, lost_from(torn)),
        "torn-truncated": (log, {changes[-6].offset + 20: None}, lost_from(changes[-6])),
        "garbage-after-end": (log, {end + SECTOR: b"\xa5" * 64}, {"garbage_at": end + SECTOR}),
        "crc-middle": flipped_entry(entries[len(entries) // 2]),
        "crc-last": flipped_entry(entries[-1]),
        "snap-bitflip": (snapshot, flipped(snapshot, 200), {}),
        "snap-empty": (snapshot, {0: None}, {}),
        "snap-missing": (snapshot, None, {}),
        "db-newer-meta": (database, flipped(database, metas[transactions.index(max(transactions))]), {}),
        "db-both-metas": (database, flipped(database, *metas), {}),
        "db-missing": (database, None, {}),
    }


def apply(changes, path):
    """Damages a file."""
    if changes is None:
        return path.unlink()
    with open(path, "r+b") as file:
        for offset, data in changes.items():
            if data is None:
                file.truncate(offset)
            else:
                file.seek(offset)
                file.write(data)
