"""What a program sees that uses the Python package etcd3-py, which speaks JSON over HTTP; see etcd3_session.py. It is
imported as `etcd3`, too, and needs a folder of its own on PYTHONPATH."""

import asyncio
import sys
import threading
import time
import warnings

import etcd3
from patience import PATIENCE, wait_for

# The package calls functions that Python has renamed.
warnings.simplefilter("ignore")
port = int(sys.argv[1])


def connect(kind=etcd3.Client):
    def attempt():
        # The package needs the cluster's version, and for that 0.3 s have to do; a new cluster has none yet.
        try:
            client = kind("127.0.0.1", port, timeout=PATIENCE)
        except AttributeError:
            return None
        return client if client.api_prefix == "/v3" else None

    return wait_for(attempt)


def show(*words):
    print(*words, flush=True)


def show_error(call, *arguments):
    try:
        show("no error", call(*arguments))
    except etcd3.errors.Etcd3Exception as error:
        show("error", type(error).__name__, error.error, error.code, error.status)


client = connect()
show("status", client.api_prefix, client.status().version.split(".")[0], len(client.member_list().members))
client.put("a/1", "one")
client.put("a/2", b"\0\xff")
show("prefix", [(kv.key, kv.value, kv.version) for kv in client.range("a/", prefix=True).kvs])
show("count", client.range(all=True, count_only=True).count, client.range("none").kvs)
show("previous", client.put("a/1", "two", prev_kv=True).prev_kv.value)
show("deleted", [kv.value for kv in client.delete_range("a/2", prev_kv=True).prev_kvs])

# Watches: history, new events, and one event only.
watcher = client.Watcher(prefix=True, key="a/", start_revision=2, prev_kv=True)
threading.Timer(0.3, lambda: [client.put("a/3", value) for value in ("three", "x" * 300_000)]).start()
count = 0
with watcher:
    for event in watcher:
        previous = event.prev_kv.value if event.prev_kv else None
        show("watch", event.type.name, event.key, (event.value or b"")[:5], len(event.value or b""), previous)
        count += 1
        if count == 6:
            break
threading.Timer(0.3, lambda: client.put("once", "1")).start()
show("once", client.Watcher(all=True, start_revision=2).watch_once("on.*", timeout=PATIENCE).value)
# The package raises an OSError if the time ends before the watch is created.
show("once", *wait_for(lambda: [client.Watcher(key="never").watch_once(timeout=0.5)]))
client.compact(4)
try:
    client.Watcher(key="a/1", start_revision=2, max_retries=0).watch_once(timeout=PATIENCE)
except etcd3.errors.Etcd3WatchCanceled as error:
    show("compacted", error.args[0])

# Transactions.
txn = client.Txn()
txn.If(txn.key("a/1").value == "two")
txn.If(txn.key("a/1").version > 1)
txn.If(txn.key("none").create == 0)
txn.Then(txn.put("b", "1"))
txn.Then(txn.range("a/1"))
txn.Then(txn.delete("a/1"))
result = txn.commit()
show("txn", result.succeeded, [list(response) for response in result.responses])
txn = client.Txn()
txn.If(txn.key("b").mod == 1)
txn.Else(txn.range("b"))
result = txn.commit()
show("txn", result.succeeded, result.responses[0].response_range.kvs[0].value)

# Leases.
with client.Lease(ttl=1000) as lease:
    client.put("leased", "1", lease=lease.ID)
    show("lease", lease.alive(), lease.ttl() > 1000 - PATIENCE, lease.time_to_live(keys=True).keys, lease.refresh().TTL)
show("revoked", client.range("leased").kvs, lease.ttl())
short = client.Lease(2)
short.grant()
revision = client.put("short", "1", lease=short.ID).header.revision
show("expired", client.Watcher(key="short", start_revision=revision + 1).watch_once(timeout=PATIENCE).type.name)

# Locks: the package's own, where the second waits for the first, and the server's.
first, second = client.Lock("l", lock_ttl=1000), connect().Lock("l", lock_ttl=1000)
first.acquire()
second.acquire(block=False)
show("lock", first.is_acquired, second.is_acquired)
# The package misses a release that comes before its watch.
threading.Thread(
    target=lambda: (wait_for(lambda: second._watcher and second._watcher.watching), first.release())).start()
second.acquire(timeout=PATIENCE)
show("lock", first.is_acquired, second.is_acquired)
second.release()
key = client.lock("served").key
start = time.monotonic()
threading.Timer(0.5, client.unlock, [key]).start()
client.unlock(connect().lock("served").key)
show("served", key.startswith(b"served/"), 0.4 < time.monotonic() - start)

# Errors, of which the package makes types by their texts.
show_error(client.compact, 999)
show_error(client.lease_revoke, 77)
show_error(client.put, "a", "b", 77)
show_error(client.auth_enable)

# Users.
client.role_add("root")
client.user_add("root", "secret")
client.user_grant_role("root", "root")
client.role_add("reader")
client.role_grant_permission("reader", "a/", prefix=True)
client.user_add("ann", "secret")
client.user_grant_role("ann", "reader")
show("role", client.role_get("reader").perm)
show_error(client.user_add, "ann", "secret")
client.auth_enable()
show_error(client.range, "a/3")
show_error(client.auth, "ann", "wrong")
client.auth("ann", "secret")
show("ann", client.range("a/3").kvs[0].version)
show_error(client.put, "a/3", "x")
show_error(client.user_list)


async def watch_as_root():
    """The same with aiohttp."""
    other = connect(etcd3.AioClient)
    await other.auth("root", "secret")
    show("users", (await other.user_list()).users)
    async with other.watch_create("a/", prefix=True) as watch:
        async for response in watch:
            if response.events:
                show("aio", response.events[0].kv.key, response.events[0].kv.value)
                break
            show("aio", response.created)
            await other.put("a/4", "four")
    await other.auth_disable()
    await other.session.close()


asyncio.run(watch_as_root())
client.token = None
show("open", client.range("a/4").kvs[0].value)
show("end")
