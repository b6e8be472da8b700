"""Boots Debian's kernel under qemu, with one emulated processor and no network device."""

import hashlib
import lzma
import shutil
import subprocess
import tempfile
from pathlib import Path

SYSTEMS: Path = Path(__file__).resolve().parent.parent
REPOSITORY: Path = SYSTEMS.parent.parent
CACHE: Path = REPOSITORY / ".build/peers/kernel"
ROOT: Path = CACHE / "root"
PACKAGES: str = """
    linux-image-amd64 kmod busybox-static python3 dash coreutils mount netbase base-passwd libc-bin
    nfs-kernel-server samba cifs-utils bindfs
"""
# What the packages' scripts would do. Python's library is compiled here because that is slow under emulation.
CONFIGURATION: str = """
    depmod "$(ls /usr/lib/modules)"
    ldconfig
    cp /usr/share/base-passwd/passwd.master /etc/passwd
    cp /usr/share/base-passwd/group.master /etc/group
    echo _rpc:x:100:65534::/run/rpcbind:/bin/false >>/etc/passwd
    echo 127.0.0.1 localhost >/etc/hosts
    ln -sfn /run /var/run
    ln -sf /proc/mounts /etc/mtab
    mkdir -p /test /run/rpcbind /run/samba /var/log/samba /var/tmp
    python3 -m compileall -q /usr/lib/python3.*
"""


def make_disk(content: Path, image: Path, size: str) -> None:
    image.write_bytes(b"")
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", content, image, size], check=True)


def make_initrd(folder: Path) -> None:
    """Debian's kernel has the drivers of the disks as modules."""
    version = next((ROOT / "usr/lib/modules").iterdir()).name
    query = ["modprobe", "--set-version", version, "--show-depends", "--all", "virtio_blk", "ext4"]
    words = subprocess.check_output(["chroot", ROOT, *query], text=True).split()
    # crc32c-intel does not load without SSE 4.2.
    modules = dict.fromkeys(word for word in words if word.startswith("/") and "intel" not in word)
    (folder / "modules").mkdir()
    for number, module in enumerate(modules):
        (folder / f"modules/{number:02}.ko").write_bytes(lzma.decompress((ROOT / module[1:]).read_bytes()))
    shutil.copy(ROOT / "usr/bin/busybox", folder)
    shutil.copy(SYSTEMS / "guest/init", folder)
    archive = subprocess.check_output("find . | ./busybox cpio -o -H newc", shell=True, cwd=folder)
    (CACHE / "initrd").write_bytes(archive)


def prepare() -> None:
    """Fills the cache, unless the same scripts have filled it."""
    for tool, package in (("qemu-system-x86_64", "qemu-system-x86"), ("mke2fs", "e2fsprogs")):
        if not shutil.which(tool):
            subprocess.run([REPOSITORY / ".ci/deps", package], check=True)
    stamp = CACHE / "complete"
    recipe = hashlib.sha256(Path(__file__).read_bytes() + (SYSTEMS / "guest/init").read_bytes()).hexdigest()
    if stamp.exists() and stamp.read_text() == recipe:
        return
    stamp.unlink(missing_ok=True)
    subprocess.run([SYSTEMS / "debian-root", "trixie", "amd64", ROOT, *PACKAGES.split()], check=True)
    subprocess.run(["chroot", ROOT, "sh", "-ec", CONFIGURATION], check=True)
    shutil.copy(next(ROOT.glob("boot/vmlinuz-*")), CACHE / "vmlinuz")
    with tempfile.TemporaryDirectory() as folder:
        make_initrd(Path(folder))
    make_disk(ROOT, CACHE / "root.img", "1G")
    stamp.write_text(recipe)


def boot(files: list[Path], command: str, seconds: int) -> bool:
    """Whether the shell command succeeds in a guest that has the files in /test. Prints the guest's console."""
    prepare()
    with tempfile.TemporaryDirectory(prefix="martlet-kernel-") as folder:
        content, disk = Path(folder, "content"), Path(folder, "test.img")
        content.mkdir()
        subprocess.run(["cp", "-RL", *files, content], check=True)
        (content / "command").write_text(command)
        make_disk(content, disk, "16G")
        qemu = ["setpriv", "--pdeathsig=TERM", "timeout", "--foreground", str(seconds), "qemu-system-x86_64"]
        # qemu64 has no SSE 4.2, so the programs also show that they need no more than the first x86-64 had.
        qemu += ["-accel", "tcg", "-cpu", "qemu64", "-m", "3G", "-nodefaults", "-nic", "none", "-no-reboot"]
        qemu += ["-display", "none", "-serial", "stdio", "-kernel", f"{CACHE}/vmlinuz", "-initrd", f"{CACHE}/initrd"]
        qemu += ["-append", "console=ttyS0 quiet panic=-1 no_timer_check mitigations=off init_on_alloc=0 norandmaps"]
        qemu += ["-drive", f"file={CACHE}/root.img,format=raw,if=virtio,snapshot=on"]
        qemu += ["-drive", f"file={disk},format=raw,if=virtio,cache=unsafe"]
        passed = False
        with subprocess.Popen(qemu, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, errors="replace") as process:
            for line in process.stdout or []:
                print(line, end="", flush=True)
                passed |= line == "guest: exit status 0\n"
        return passed
