"""What a program sees that uses the Python package etcd3: run with a port, it prints one line for each thing. The same
lines must come from every server of etcd's API (see PythonClientTests.swift)."""

import sys
import threading
import time

import etcd3
from patience import PATIENCE, wait_for


def connect():
    return etcd3.client(host="127.0.0.1", port=int(sys.argv[1]), timeout=PATIENCE)


def show(*words):
    print(*words, flush=True)


def show_events(name, events, count):
    for _ in range(count):
        event = next(events)
        show(name, type(event).__name__, event.key, event.value, event.version)


client = connect()
client.put("a/1", "one")
client.put("a/2", "two")
show("prefix", [(value, meta.key) for value, meta in client.get_prefix("a/")])

# Watches: new events, history, and one event only.
events, cancel = client.watch_prefix("a/")
client.put("a/1", "three")
client.delete("a/2")
show_events("watch", events, 2)
cancel()
events, cancel = client.watch_prefix("a/", start_revision=2)
show_events("history", events, 4)
cancel()
threading.Timer(0.3, lambda: client.put("once", "1")).start()
show("once", client.watch_once("once", start_revision=2, timeout=PATIENCE).value)
try:
    client.watch_once("never", timeout=0.3)
except etcd3.exceptions.WatchTimedOut:
    show("once", "timed out")
client.compact(5)
try:
    events, cancel = client.watch("a/1", start_revision=2)
    next(events)
except etcd3.exceptions.RevisionCompactedError as error:
    show("compacted", error.compacted_revision)

# Transactions.
t = client.transactions
done, answers = client.transaction(
    compare=[t.value("a/1") == "three", t.version("a/1") > 1, t.create("none") == 0],
    success=[t.put("b", "1"), t.get("a/1"), t.delete("a/1")],
    failure=[t.get("b")])
show("txn", done, len(answers), answers[1][0][0])
done, answers = client.transaction(compare=[t.mod("b") == 0], success=[t.put("b", "2")], failure=[t.get("b")])
show("txn", done, answers[0][0][0])
show("replace", client.replace("b", "1", "2"), client.replace("b", "1", "3"))

# Leases.
lease = client.lease(1000)
client.put("leased", "1", lease=lease)
show("lease", lease.granted_ttl, lease.remaining_ttl > 1000 - PATIENCE, list(lease.keys),
     [r.TTL for r in lease.refresh()])
lease.revoke()
show("revoked", client.get("leased")[0], client.get_lease_info(lease.id).TTL)
short = client.lease(2)
revision = client.put("short", "1", lease=short).header.revision
show("expired", type(client.watch_once("short", start_revision=revision + 1, timeout=PATIENCE)).__name__)

# Locks: the second waits for the first, and then for a holder that is gone. The package misses a release just before
# its watch and then sleeps for its whole timeout, so each attempt keeps the default of 10 s.
first, second = client.lock("l", ttl=1000), connect().lock("l", ttl=1000)
show("lock", first.acquire(), first.is_acquired(), second.acquire(timeout=0.5))
threading.Timer(0.5, first.release).start()
show("lock", wait_for(second.acquire), second.is_acquired(), first.is_acquired())
second.release()
start = time.monotonic()
connect().lock("l", ttl=2).acquire()
show("lock", wait_for(first.acquire), 1 < time.monotonic() - start, first.release())
