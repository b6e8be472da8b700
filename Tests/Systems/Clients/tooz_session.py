"""What a program sees that coordinates itself with the Python package tooz; see etcd3_session.py."""

import sys

from patience import PATIENCE
from tooz import coordination


def connect(name):
    coordinator = coordination.get_coordinator(f"etcd3+http://127.0.0.1:{sys.argv[1]}?timeout={PATIENCE}", name)
    coordinator.start()
    return coordinator


def show(*words):
    print(*words, flush=True)


one, two = connect(b"one"), connect(b"two")

# Groups: who is in them, and with what.
one.create_group(b"workers").get()
try:
    two.create_group(b"workers").get()
except coordination.GroupAlreadyExist:
    show("group", "exists", one.get_groups().get())
joined = []
two.watch_join_group(b"workers", lambda event: joined.append(event.member_id))
one.join_group(b"workers", {"speed": 3}).get()
two.run_watchers()
show("joined", joined, one.get_members(b"workers").get(), two.get_member_capabilities(b"workers", b"one").get())
two.join_group(b"workers").get()
one.update_capabilities(b"workers", {"speed": 4}).get()
show("members", sorted(one.get_members(b"workers").get()), two.get_member_capabilities(b"workers", b"one").get())
show("heartbeat", one.heartbeat(), two.heartbeat())

# Locks.
first, second = one.get_lock(b"lock"), two.get_lock(b"lock")
show("lock", first.acquire(), first.acquired, second.acquire(blocking=False))
show("lock", first.release(), second.acquire(blocking=PATIENCE), first.acquire(blocking=False), second.release())
with one.get_lock(b"lock"):
    show("lock", second.acquire(blocking=False))

one.leave_group(b"workers").get()
show("left", one.get_members(b"workers").get())
two.stop()
one.stop()
show("end")
