"""Decoders of the files in a data directory. They share nothing with Martlet's, which the tests compare with them. The
formats are in docs/formats."""

import struct
from typing import NamedTuple

PAGE = 4096


def fields(message):
    """Number and value of each field of a protobuf message."""
    at = 0

    def varint():
        nonlocal at
        value = shift = 0
        while True:
            byte = message[at]
            at += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value
            shift += 7

    while at < len(message):
        tag, value = varint(), varint()
        if tag & 7 == 2:
            at += value
            value = message[at - value:at]
        yield tag >> 3, value


class Record(NamedTuple):
    """A record of the log, with its place in the segment."""

    offset: int
    length: int
    padding: int
    kind: str
    crc: int
    message: dict

    @property
    def end(self):
        return self.offset + 8 + self.length + self.padding

    def detail(self):
        number = [self.message.get(field, 0) for field in range(4)]
        match self.kind:
            case "metadata":
                return f"node={number[1]:x} cluster={number[2]:x}"
            case "entry":
                data = self.message.get(4, b"")
                return f"entry_type={number[1]} term={number[2]} index={number[3]} data_len={len(data)}"
            case "state":
                return f"term={number[1]} vote={number[2]:x} commit={number[3]}"
            case "snapshot":
                return f"index={number[1]} term={number[2]} conf_state={self.message.get(3, b'').hex()}"
        return ""


def records(segment):
    """The records of a segment, up to the zeros behind the last one."""
    kinds = {1: "metadata", 2: "entry", 3: "state", 4: "crc", 5: "snapshot"}
    at = 0
    while word := int.from_bytes(segment[at:at + 8], "little"):
        length, padding = word & (1 << 56) - 1, word >> 56 & 7
        frame = dict(fields(segment[at + 8:at + 8 + length]))
        record = Record(at, length, padding, kinds[frame[1]], frame[2], dict(fields(frame.get(3, b""))))
        yield record
        at = record.end


def log(directory):
    """A line for each record of all segments."""
    return "".join(
        f"{path.name}\t{record.offset}\t{record.length}\t{record.padding}\t{record.kind}\t{record.crc:08x}\t"
        f"{record.detail()}\n"
        for path in sorted(directory.glob("*.wal")) for record in records(path.read_bytes()))


def snapshot(file):
    """What a snapshot of raft says about itself."""
    content = dict(fields(dict(fields(file))[2]))
    metadata = dict(fields(content[2]))
    members = list(fields(metadata[1]))
    return {
        "index": metadata[2], "term": metadata[3], "data_len": len(content[1]),
        "voters": [member for field, member in members if field == 1],
        "learners": [member for field, member in members if field == 2],
    }


def metas(file):
    """Both meta pages of a database."""
    names = ("root", "sequence", "freelist", "pgid", "txid")
    return [dict(zip(names, struct.unpack_from("<5Q", file, page * PAGE + 32))) for page in (0, 1)]


def items(file, page):
    """Key and value of each item below a page, which is given by its bytes; ascending by key."""
    flags, count = struct.unpack_from("<HH", page, 8)
    for element in range(16, 16 + 16 * count, 16):
        if flags & 1:
            child, = struct.unpack_from("<Q", page, element + 8)
            yield from items(file, file[child * PAGE:])
        else:
            position, key, value = struct.unpack_from("<3I", page, element + 4)
            start = element + position
            yield bytes(page[start:start + key]), bytes(page[start + key:start + key + value])


def database(content):
    """The meta pages of a database, and its buckets with keys and values in hexadecimal."""
    file = memoryview(content)
    pages = metas(file)
    buckets = {}
    for name, header in items(file, file[max(pages, key=lambda meta: meta["txid"])["root"] * PAGE:]):
        root, sequence = struct.unpack_from("<2Q", header)
        # A small bucket has its only page behind its header.
        page = file[root * PAGE:] if root else header[16:]
        buckets[name.decode()] = {
            "root": root, "sequence": sequence, "inline": root == 0,
            "items": [[key.hex(), value.hex()] for key, value in items(file, page)],
        }
    return {"metas": pages, "buckets": buckets}
