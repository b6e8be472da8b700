"""What a program sees that uses the Python package etcd3gw, which speaks JSON over HTTP; see etcd3_session.py."""

import queue
import sys
import threading

import etcd3gw
from patience import PATIENCE, wait_for


def connect():
    return etcd3gw.client(host="127.0.0.1", port=int(sys.argv[1]), timeout=PATIENCE)


def show(*words):
    print(*words, flush=True)


client = connect()
show("version", client.api_path, client.status()["version"].split(".")[0], len(client.members()))
client.put("a/1", "one")
client.put("a/2", "two")
show("prefix", [(value, meta["key"], meta["version"]) for value, meta in client.get_prefix("a/")])
show("sorted", client.get_prefix("a/", sort_order="descend", sort_target="key")[0][0], client.get("none"))
show("create", client.create("a/3", "x"), client.create("a/3", "y"))
show("replace", client.replace("a/3", "x", "z"), client.replace("a/3", "x", "y"), client.get("a/3"))
show("delete", client.delete("a/3"), client.delete("a/3"))

# Watches: each chunk of the answer has to be a whole event.
events = queue.Queue()
watcher = client.watch_prefix("a/", start_revision=2)
iterator, cancel = watcher
threading.Timer(0.3, lambda: [client.put("a/2", value) for value in ("three", "x" * 300_000)]).start()
for _ in range(7):
    event = next(iterator)
    value = event["kv"].get("value", b"")
    show("watch", event.get("type", "PUT"), event["kv"]["key"], value[:5], len(value))
cancel()
threading.Timer(0.3, lambda: client.put("once", "1")).start()
show("once", client.watch_once("once", start_revision=2, timeout=PATIENCE)["kv"]["value"])
try:
    client.watch_once("never", timeout=0.3)
except etcd3gw.exceptions.WatchTimedOut:
    show("once", "timed out")

# Leases.
lease = client.lease(1000)
client.put("leased", "1", lease=lease)
show("lease", lease.ttl() > 1000 - PATIENCE, lease.keys(), lease.refresh())
show("revoked", lease.revoke(), client.get("leased"))
short = client.lease(2)
client.put("short", "1", lease=short)
show("expired", client.watch_once("short", start_revision=2, filters=["NOPUT"], timeout=PATIENCE)["type"])

# Locks: the second waits for a holder that is gone.
first, second = client.lock("l", ttl=1000), connect().lock("l", ttl=1000)
show("lock", first.acquire(), first.is_acquired(), second.acquire(), first.release())
show("lock", client.lock("l", ttl=2).acquire(), wait_for(second.acquire))
show("lock", second.is_acquired(), second.release(), second.is_acquired())

# Errors.
try:
    client.post(client.get_url("/kv/compaction"), json={"revision": 999})
except etcd3gw.exceptions.Etcd3Exception as error:
    show("error", error.detail_text)
show("end")
