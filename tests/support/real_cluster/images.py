"""Build OCI images from local programs.

An image holds BusyBox, the given files and their shared libraries. It has none of the official image's base system,
entrypoint script or file capabilities.

An archive has only a placeholder for a large program, which a node replaces with a hard link. Hashing and copying
these programs for every node would take minutes of CPU time.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import platform
import re
import shutil
import sys
import sysconfig
import tarfile
from dataclasses import dataclass, field
from pathlib import Path

from filelock import FileLock

from meshlab.emulate.processes import binaries
from support.real_cluster import programs

_USERS = {"root": (0, 0), "vault": (100, 1000), "postgres": (999, 999), "nobody": (65534, 65534)}
_MEDIA_TYPE = "application/vnd.oci.image."
_LARGE_BYTES = 10_000_000


@dataclass(frozen=True)
class Image:
    """The contents of an image. `files` maps a path in the image to a file or folder of the host."""

    files: dict[str, Path] = field(default_factory=dict)
    entrypoint: tuple[str, ...] = ()
    user: str = ""
    env: tuple[str, ...] = ()

    def build(self) -> Path:
        """Return the image as an archive, which is cached until its inputs change."""
        times = [_find_last_change_ns(path) for path in self.files.values()]
        key = hashlib.sha256(f"{self}{times}{Path(__file__).read_text()}".encode()).hexdigest()[:16]
        archive = programs.FOLDER / "images" / f"{key}.tar"
        archive.parent.mkdir(exist_ok=True)
        with FileLock(archive.with_suffix(".lock")):
            if not archive.exists():
                unfinished = archive.with_suffix(".part")
                with tarfile.open(unfinished, "w") as tar:
                    self._write(tar, format_archive_name(archive))
                unfinished.rename(archive)
        return archive

    def replace_placeholders(self, snapshots: Path) -> None:
        """Put the large programs into the layer that containerd has unpacked below `snapshots`."""
        for destination, source in self.files.items():
            if not _is_large(source):
                continue
            placeholder = _format_placeholder(source)
            for path in snapshots.glob(f"*/fs{destination}"):
                if path.stat().st_size == len(placeholder) and path.read_bytes() == placeholder:
                    path.unlink()
                    _link_or_copy(source, path)

    def _write(self, tar: tarfile.TarFile, name: str) -> None:
        layer = _add_blob(tar, self._build_layer(), "layer.v1.tar")
        config = {
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "os": "linux",
            "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]},
            "config": {
                "Entrypoint": self.entrypoint,
                "User": self.user,
                "Env": ["PATH=/usr/local/bin:/usr/bin:/bin", *self.env],
            },
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": _MEDIA_TYPE + "manifest.v1+json",
            "config": _add_blob(tar, json.dumps(config).encode(), "config.v1+json"),
            "layers": [layer],
        }
        entry = _add_blob(tar, json.dumps(manifest).encode(), "manifest.v1+json")
        entry["annotations"] = {"io.containerd.image.name": name}
        _add(tar, "oci-layout", b'{"imageLayoutVersion":"1.0.0"}')
        _add(tar, "index.json", json.dumps({"schemaVersion": 2, "manifests": [entry]}).encode())

    def _build_layer(self) -> bytes:
        busybox = programs.find("busybox")
        files = {"/bin/busybox": busybox} | self.files
        # The shell brings in the dynamic loader, which ldd omits for Go programs that need no library.
        for source in (Path("/bin/sh"), *self.files.values()):
            files |= _find_libraries(source)
        passwd = "".join(f"{name}:x:{uid}:{gid}::/tmp:/bin/sh\n" for name, (uid, gid) in _USERS.items())
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w", dereference=True) as tar:
            _add(tar, "tmp", type=tarfile.DIRTYPE, mode=0o1777)
            _add(tar, "etc/passwd", passwd.encode())
            _add(tar, "etc/group", "".join(f"{name}:x:{ids[1]}:\n" for name, ids in _USERS.items()).encode())
            for destination, source in files.items():
                if destination in self.files and _is_large(source):
                    _add(tar, destination.lstrip("/"), _format_placeholder(source))
                else:
                    tar.add(source, destination.lstrip("/"))
            for applet in programs.run(busybox, "--list").split():
                if applet != "busybox":
                    _add(tar, f"bin/{applet}", type=tarfile.SYMTYPE, linkname="busybox")
        return buffer.getvalue()


def format_archive_name(archive: Path) -> str:
    """Return the name under which containerd imports an archive."""
    return f"localhost/built:{archive.stem}"


def qualify(name: str) -> str:
    """Expand a short image name as the container runtime does."""
    if "/" not in name:
        return f"docker.io/library/{name}"
    return name if "." in name.partition("/")[0] else f"docker.io/{name}"


def _find_last_change_ns(source: Path) -> int:
    """A folder's own time does not change with the files below it."""
    paths = [source, *source.rglob("*")] if source.is_dir() else [source]
    return max(path.stat().st_mtime_ns for path in paths)


def _is_large(path: Path) -> bool:
    return path.is_file() and path.stat().st_size > _LARGE_BYTES


def _format_placeholder(source: Path) -> bytes:
    return f"placeholder for {source}, modified at {source.stat().st_mtime_ns}\n".encode()


def _link_or_copy(source: Path, destination: Path) -> None:
    """A container cannot change the source through a link, because overlayfs copies a file before a write."""
    try:
        os.link(source.resolve(), destination)
    except OSError:  # another file system
        shutil.copy(source, destination)


def _find_libraries(program: Path) -> dict[str, Path]:
    listing = programs.run("ldd", program, check=False)  # fails for static programs and other files
    loaders = {path: Path(path) for path in re.findall(r"^\s*(/\S+) ", listing, re.MULTILINE)}
    return loaders | {f"/lib/{Path(path).name}": Path(path) for path in re.findall(r"=> (/\S+)", listing)}


def _add(tar: tarfile.TarFile, name: str, content: bytes = b"", **attributes: object) -> None:
    member = tarfile.TarInfo(name)
    member.size = len(content)
    for attribute, value in attributes.items():
        setattr(member, attribute, value)
    tar.addfile(member, io.BytesIO(content))


def _add_blob(tar: tarfile.TarFile, content: bytes, kind: str) -> dict:
    digest = hashlib.sha256(content).hexdigest()
    _add(tar, f"blobs/sha256/{digest}", content)
    return {"mediaType": _MEDIA_TYPE + kind, "digest": f"sha256:{digest}", "size": len(content)}


def with_programs(*names: str, **settings) -> Image:
    """Return an image with installed programs on its PATH. etcd and OpenBao are those of the emulator."""
    files = {
        f"/usr/local/bin/{name}": binaries.find(name) if name in ("etcd", "bao") else programs.find(name)
        for name in names
    }
    return Image(files, **settings)


def with_python() -> Image:
    """Return an image with this interpreter as `python3`, and enough of its library for ``pods/initial-data.py``."""
    library = Path(sysconfig.get_path("stdlib"))
    packages = "collections compression email encodings http importlib pathlib re string urllib"
    sources = [
        *library.glob("*.py"),
        *library.glob("lib-dynload/*.so"),
        *map(library.joinpath, packages.split()),
    ]
    files = {f"/usr/local/lib/{path.relative_to(library.parent)}": path for path in sources if path.exists()}
    return Image(files | {"/usr/local/bin/python3": Path(sys.executable).resolve()})


def with_postgres() -> Image:
    """Return an image with the PostgreSQL server and psql."""
    [home] = programs.DEBIAN.glob("usr/lib/postgresql/*")
    parts = ("bin/postgres", "bin/initdb", "bin/psql", "lib/plpgsql.so", "lib/dict_snowball.so")
    sources = [*(home / part for part in parts), programs.DEBIAN / "usr/share/postgresql" / home.name]
    files = {f"/{source.relative_to(programs.DEBIAN)}": source for source in sources}
    files["/usr/share/zoneinfo/UTC"] = Path("/usr/share/zoneinfo/UTC")
    return Image(files, user="999", env=(f"PATH=/{home.relative_to(programs.DEBIAN)}/bin:/bin",))
