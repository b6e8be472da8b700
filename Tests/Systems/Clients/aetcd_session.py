"""What a program sees that uses the Python package aetcd; see etcd3_session.py."""

import asyncio
import sys
import time

import aetcd
from patience import PATIENCE


def connect():
    return aetcd.Client(host="127.0.0.1", port=int(sys.argv[1]), timeout=PATIENCE)


def show(*words):
    print(*words, flush=True)


async def show_events(name, watch, count):
    async for event in watch:
        previous = event.prev_kv.value if event.prev_kv else None
        show(name, event.kind, event.kv.key, event.kv.value, previous)
        count -= 1
        if count == 0:
            break
    await watch.cancel()


async def main():
    client = connect()
    await client.put(b"a/1", b"one")
    await client.put(b"a/2", b"two")
    show("prefix", [(kv.key, kv.value) for kv in await client.get_prefix(b"a/")])

    # Many watches on one stream, told apart by their IDs.
    watches = [await client.watch_prefix(b"a/", prev_kv=True), await client.watch(b"a/2", watch_id=77),
               await client.watch_prefix(b"a/", start_revision=2, kind=aetcd.EventKind.PUT)]
    await client.put(b"a/2", b"three")
    await client.delete(b"a/1")
    await client.put(b"a/2", b"four")
    for name, watch, count in zip(["all", "one", "puts"], watches, [3, 2, 4]):
        await show_events(name, watch, count)
    asyncio.get_running_loop().call_later(0.3, lambda: asyncio.ensure_future(client.put(b"once", b"1")))
    show("once", (await client.watch_once(b"once", start_revision=2, timeout=PATIENCE)).kv.value)
    try:
        await client.watch_once(b"never", timeout=0.3)
    except aetcd.exceptions.WatchTimeoutError:
        show("once", "timed out")

    t = client.transactions
    done, answers = await client.transaction(
        compare=[t.value(b"a/2") == b"four", t.version(b"a/2") > 1],
        success=[t.put(b"b", b"1"), t.get(b"a/2")], failure=[t.get(b"b")])
    show("txn", done, len(answers), answers[1][0][0])
    show("replace", await client.replace(b"b", b"1", b"2"), await client.replace(b"b", b"1", b"3"))

    lease = await client.lease(1000)
    await client.put(b"leased", b"1", lease=lease)
    show("lease", await lease.granted_ttl(), await lease.remaining_ttl() > 1000 - PATIENCE, list(await lease.keys()))
    show("refreshed", (await lease.refresh()).TTL)
    await lease.revoke()
    show("revoked", await client.get(b"leased"), await lease.remaining_ttl())

    other = connect()
    first, second = client.lock(b"l", ttl=1000), other.lock(b"l", ttl=1000)
    show("lock", await first.acquire(), await first.is_acquired(), await second.acquire(timeout=0.5))
    asyncio.get_running_loop().call_later(0.5, lambda: asyncio.ensure_future(first.release()))
    show("lock", await second.acquire(timeout=PATIENCE), await second.is_acquired(), await first.is_acquired())
    await second.release()
    start = time.monotonic()
    await other.lock(b"l", ttl=2).acquire()
    show("lock", await first.acquire(timeout=PATIENCE), 1 < time.monotonic() - start < PATIENCE, await first.release())
    await other.close()
    await client.close()


asyncio.run(main())
