"""Container images as OCI archives, made without a registry or a builder."""

import hashlib
import io
import json
import platform
import re
import shutil
import subprocess
import tarfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

TYPES: str = "application/vnd.oci.image"
SLEEP: Path = Path(shutil.which("sleep") or "/bin/sleep")


@dataclass(frozen=True)
class Image:
    archive: Path
    # Names beside the one in the archive.
    names: Sequence[str] = ()


def libraries(program: Path) -> list[str]:
    listing = subprocess.run(["ldd", program], capture_output=True, text=True, timeout=60).stdout
    return re.findall(r"(/\S+) \(0x", listing)


def make_image(archive: Path, name: str, programs: Sequence[Path], command: Sequence[str] = ()) -> Image:
    """An image with these programs of the machine in /usr/local/bin, and the libraries that they load."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as files:
        for program in programs:
            files.add(program, f"usr/local/bin/{program.name}")
        # conda-forge's static programs need the loader, which ldd does not list for them.
        for library in sorted({path for program in (*programs, SLEEP) for path in libraries(program)}):
            files.add(library)

    with tarfile.open(archive, "w") as outer:

        def add(path: str, content: bytes) -> None:
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            outer.addfile(entry, io.BytesIO(content))

        def blob(kind: str, content: bytes) -> dict[str, object]:
            digest = hashlib.sha256(content).hexdigest()
            add(f"blobs/sha256/{digest}", content)
            return {"mediaType": f"{TYPES}.{kind}", "digest": f"sha256:{digest}", "size": len(content)}

        content = blob("layer.v1.tar", layer.getvalue())
        settings = {
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "os": "linux",
            "config": {"Env": ["PATH=/usr/local/bin"], "Cmd": list(command) or [programs[0].name]},
            "rootfs": {"type": "layers", "diff_ids": [content["digest"]]},
        }
        config = blob("config.v1+json", json.dumps(settings).encode())
        parts = {"schemaVersion": 2, "config": config, "layers": [content]}
        manifest = blob("manifest.v1+json", json.dumps(parts).encode())
        manifest["annotations"] = {"io.containerd.image.name": name}
        add("index.json", json.dumps({"schemaVersion": 2, "manifests": [manifest]}).encode())
        add("oci-layout", b'{"imageLayoutVersion": "1.0.0"}')
    return Image(archive)
