"""Assembles an OCI image archive. The same files and time give the same bytes."""

import gzip
import hashlib
import io
import json
import tarfile
from dataclasses import dataclass
from datetime import datetime
from pathlib import PurePosixPath

from system import REPOSITORY, Architecture, SystemFiles

USER = 65532
MEDIA = "application/vnd.oci.image"


@dataclass(frozen=True)
class Entry:
    """A file, or without content a directory."""

    content: bytes | None = None
    mode: int = 0o644
    owner: int = 0


def tar(entries: dict[str, Entry], time: datetime) -> bytes:
    parents = {str(parent) for path in entries for parent in PurePosixPath(path).parents[:-1]}
    octets = io.BytesIO()
    with tarfile.open(fileobj=octets, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for path, entry in sorted((dict.fromkeys(parents, Entry(mode=0o755)) | entries).items()):
            header = tarfile.TarInfo(path)
            header.type = tarfile.DIRTYPE if entry.content is None else tarfile.REGTYPE
            header.size, header.mode, header.mtime = len(entry.content or b""), entry.mode, int(time.timestamp())
            header.uid = header.gid = entry.owner
            archive.addfile(header, io.BytesIO(entry.content or b""))
    return octets.getvalue()


def root(program: bytes, system: SystemFiles) -> dict[str, Entry]:
    texts = {
        "etc/passwd": f"root:x:0:0::/:/nonexistent\npointsman:x:{USER}:{USER}::/var/lib/pointsman:/nonexistent\n",
        "etc/group": f"root:x:0:\npointsman:x:{USER}:\n",
        "etc/nsswitch.conf": "hosts: files dns\n",
    }
    return {
        **{path: Entry(content, 0o755) for path, content in system.libraries.items()},
        **{path: Entry(content) for path, content in system.data.items()},
        **{path: Entry(text.encode()) for path, text in texts.items()},
        **{f"usr/share/doc/pointsman/{file.name}": Entry(file.read_bytes()) for file in REPOSITORY.glob("LICENSE-*")},
        "usr/bin/pointsman": Entry(program, 0o755),
        **{path: Entry(mode=0o755) for path in ["dev", "etc/pointsman", "proc", "sys"]},
        "tmp": Entry(mode=0o1777),
        "run/pointsman": Entry(mode=0o750, owner=USER),
        "var/lib/pointsman": Entry(mode=0o750, owner=USER),
    }


def digest(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


def encoded(document: object) -> bytes:
    return json.dumps(document, sort_keys=True, separators=(",", ":")).encode()


def image(program: bytes, system: SystemFiles, architecture: Architecture, version: str, time: datetime) -> bytes:
    """The archive. Its image has the version as its tag, and runs like that of deploy/Containerfile."""
    files = {"oci-layout": Entry(encoded({"imageLayoutVersion": "1.0.0"}))}

    def blob(kind: str, content: bytes) -> dict[str, object]:
        name = digest(content)
        files["blobs/" + name.replace(":", "/")] = Entry(content)
        return {"mediaType": f"{MEDIA}.{kind}", "digest": name, "size": len(content)}

    layer = tar(root(program, system), time)
    platform = {"os": "linux", "architecture": architecture.name}
    config = {
        **platform,
        "created": time.strftime("%Y-%m-%dT%H:%M:%SZ"),
        "rootfs": {"type": "layers", "diff_ids": [digest(layer)]},
        # Podman cannot extend an image that has no entry for its layer.
        "history": [{"created_by": "deploy/release/release.py"}],
        "config": {
            "User": f"{USER}:{USER}",
            "Entrypoint": ["/usr/bin/pointsman"],
            "Cmd": ["serve"],
            "Env": ["PATH=/usr/bin", "STATE_DIRECTORY=/var/lib/pointsman", "RUNTIME_DIRECTORY=/run/pointsman"],
            "ExposedPorts": {"5353/udp": {}, "5353/tcp": {}, "8053/tcp": {}},
            "Volumes": {"/var/lib/pointsman": {}},
            "Labels": {"org.opencontainers.image.title": "pointsman", "org.opencontainers.image.version": version},
        },
    }
    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{MEDIA}.manifest.v1+json",
        "config": blob("config.v1+json", encoded(config)),
        "layers": [blob("layer.v1.tar+gzip", gzip.compress(layer, compresslevel=6, mtime=0))],
    }
    tagged = {"platform": platform, "annotations": {"org.opencontainers.image.ref.name": version}}
    manifests = [{**blob("manifest.v1+json", encoded(manifest)), **tagged}]
    index = {"schemaVersion": 2, "mediaType": f"{MEDIA}.index.v1+json", "manifests": manifests}
    return tar({**files, "index.json": Entry(encoded(index))}, time)
