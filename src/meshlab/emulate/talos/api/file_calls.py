"""The calls of ``machine.MachineService`` about a machine's files: its volumes, and the few files outside of them."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Any

from meshlab.emulate.talos.api.errors import Fault
from meshlab.emulate.talos.api.tls import Caller
from meshlab.emulate.talos.node_facts import folder_of
from meshlab.emulate.talos.volumes import volumes
from meshlab.live._generated import common_pb2, machine_pb2

if TYPE_CHECKING:
    from meshlab.emulate.talos.environment import Host

pb: Any = machine_pb2
common: Any = common_pb2

BOOT_ID = "/proc/sys/kernel/random/boot_id"
DIRECTORY = 1 << 31
"""The bit that Go's file modes have for a directory."""


class FileCalls:
    """What can be read on the machine. Its configuration cannot: STATE is mounted only while Talos itself uses it
    (v1.13.9 internal/app/machined/pkg/controllers/config/persistence.go, and 1.12)."""

    _machine: Host

    def _files(self) -> dict[str, str]:
        machine = self._machine
        return {
            BOOT_ID: f"{machine.boot_id}\n",
            "/etc/os-release": f'NAME="Talos"\nID=talos\nVERSION_ID={machine.talos_version}\n',
            "/etc/hostname": f"{machine.hostname}\n",
        }

    async def Read(self, request: Any, caller: Caller) -> AsyncIterator[Any]:
        """Give a file."""
        files = self._files()
        if request.path in files:
            yield common.Data(bytes=files[request.path].encode())
            return
        path = self._volume_path(request.path)
        if path is None:
            raise Fault("NOT_FOUND", f"stat {request.path}: no such file or directory")
        if not path.is_file():
            raise Fault("UNKNOWN", "path must be a regular file")
        with path.open("rb") as file:
            while piece := file.read(1 << 16):
                yield common.Data(bytes=piece)

    def _volume_path(self, path: str) -> Path | None:
        """The place on this disk of something below ``/var``; None where there is nothing."""
        machine = self._machine
        pure = PurePosixPath(path)
        if pure.parts[:2] != ("/", "var") or ".." in pure.parts or machine.config is None:
            return None
        found = folder_of(machine, path)
        inside = found.resolve().is_relative_to(machine.directory.resolve())  # a pod may have made a link
        return found if inside and found.exists() else None

    def _named(self) -> set[str]:
        """Every path that is there whatever the volumes hold: the few files, the user volumes, what they are in."""
        mounted = {volume.mounted_at for volume in volumes(self._machine) if volume.mounted_at}
        ends = self._files().keys() | mounted
        return ends | {str(parent) for end in ends for parent in PurePosixPath(end).parents}

    async def List(self, request: Any, caller: Caller) -> AsyncIterator[Any]:
        """Give a directory: itself, then what is in it, as deep as asked for."""
        root = "/" + request.root.strip("/")
        depth = (request.recursion_depth or 1 << 30) if request.recurse else 1
        found = False
        for name in self._tree(root, depth, self._named()):
            found = True
            yield self._described(name, "." if name == root else name.removeprefix(root).lstrip("/"))
        if not found:
            raise Fault("UNKNOWN", f"lstat {root}: no such file or directory")

    def _tree(self, name: str, depth: int, named: set[str]) -> Iterator[str]:
        place = self._volume_path(name)
        if place is None and name not in named:
            return
        yield name
        if depth == 0:
            return
        below = {PurePosixPath(path).name for path in named if path != name and _parent(path) == name}
        if place is not None and place.is_dir():
            below |= {entry.name for entry in place.iterdir()}
        for child in sorted(below):
            yield from self._tree(f"{name.rstrip('/')}/{child}", depth - 1, named)

    def _described(self, name: str, relative: str) -> Any:
        place = self._volume_path(name)
        is_dir = name not in self._files() if place is None else place.is_dir()
        info = pb.FileInfo(name=name, relative_name=relative, is_dir=is_dir)
        info.mode = (DIRECTORY | 0o755) if is_dir else 0o644
        if place is not None:
            found = place.lstat()
            info.size, info.modified = found.st_size, int(found.st_mtime)
            info.mode = (DIRECTORY if is_dir else 0) | (found.st_mode & 0o777)
        return info

    async def Mounts(self, request: Any, caller: Caller) -> Any:
        """Give the volumes that are mounted, with their sizes."""
        stats = []
        for volume in volumes(self._machine):
            if volume.mounted_at:
                used = await asyncio.to_thread(_used, folder_of(self._machine, volume.mounted_at))
                stats.append(
                    pb.MountStat(
                        filesystem=volume.partition,
                        size=volume.size,
                        available=max(0, volume.size - used),
                        mounted_on=volume.mounted_at,
                    )
                )
        return pb.MountsResponse(messages=[pb.Mounts(stats=stats)])


def _used(folder: Path) -> int:
    """Gives the bytes of all files below a folder, by their lengths."""
    total = 0
    for place, _, names in os.walk(folder):
        for name in names:
            with suppress(OSError):  # its process has removed it meanwhile
                total += Path(place, name).lstat().st_size
    return total


def _parent(path: str) -> str:
    return str(PurePosixPath(path).parent)
