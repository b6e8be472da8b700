"""Serves folders of the guest's disk, and mounts them over its loopback."""

import ctypes
import errno
import fcntl
import functools
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path

from .steps import expect, wait_for

SERVED: Path = Path("/test/served")
SAMBA: str = f"""
[global]
interfaces = 127.0.0.1
bind interfaces only = yes
map to guest = Bad User
load printers = no
[served]
path = {SERVED}
guest ok = yes
read only = no
force user = root
"""


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True, timeout=300)


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@functools.cache
def serve_nfs() -> None:
    Path("/etc/exports").write_text(f"{SERVED} 127.0.0.1(rw,sync,no_root_squash,no_subtree_check,fsid=0)\n")
    # The server grants no lock in its grace time. Ten seconds are the shortest.
    shell("""
        modprobe nfsd
        mount -t nfsd none /proc/fs/nfsd
        touch /var/lib/nfs/etab /var/lib/nfs/rmtab
        rpcbind
        rpc.statd --no-notify
        exportfs -ra
        rpc.mountd
        rpc.nfsd --grace-time 10 4
    """)


def nfs3(place: Path) -> None:
    serve_nfs()
    shell(f"mount -t nfs -o vers=3 127.0.0.1:{SERVED}/nfs3 {place}")


def nfs4(place: Path) -> None:
    serve_nfs()
    shell(f"mount -t nfs -o vers=4.2 127.0.0.1:/nfs4 {place}")


@functools.cache
def serve_smb() -> None:
    Path("/etc/samba/smb.conf").write_text(SAMBA)
    shell("smbd --daemon")
    wait_for("Samba", lambda: listens(445))


def smb(place: Path) -> None:
    """Version 3.0 has no POSIX extensions, so the rules of Windows hold."""
    serve_smb()
    shell(f"mount -t cifs -o guest,vers=3.0 //127.0.0.1/served/smb {place}")


def smb_nolease(place: Path) -> None:
    """Without a lease the locks reach the server, which refuses reads and writes through any other descriptor."""
    serve_smb()
    shell(f"mount -t cifs -o guest,vers=3.0,nolease,nosharesock //127.0.0.1/served/smb_nolease {place}")


def fuse(place: Path) -> None:
    shell(f"bindfs {SERVED}/fuse {place}")
    with (place / "probe").open("w") as file:
        ctypes.CDLL(None, use_errno=True).fallocate(file.fileno(), 0, ctypes.c_long(0), ctypes.c_long(1))
    expect(ctypes.get_errno() == errno.EOPNOTSUPP, "bindfs has fallocate now: this part needs another file system")


FILE_SYSTEMS: dict[str, Callable[[Path], None]] = {each.__name__: each for each in (nfs3, nfs4, smb, smb_nolease, fuse)}


def mount(name: str) -> Path:
    """A folder on the file system of that name. Any other name gets one on the local disk."""
    place = Path("/test/mounted", name)
    place.mkdir(parents=True)
    if name in FILE_SYSTEMS:
        (SERVED / name).mkdir(parents=True)
        FILE_SYSTEMS[name](place)
        # The lock waits for the end of the NFS server's grace time.
        with (place / "lock").open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
    return place
