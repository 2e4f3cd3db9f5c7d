"""The emulated Talos API's handlers for ``talosctl read``, ``list`` and ``mounts``."""

import asyncio
import os
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Any

from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.emulate.talos.node_facts import to_host_path
from meshlab.emulate.talos.volumes import list_volumes
from meshlab.live._generated import common_pb2, machine_pb2

pb: Any = machine_pb2
common: Any = common_pb2

BOOT_ID_PATH = "/proc/sys/kernel/random/boot_id"
MODE_DIR = 1 << 31
"""The directory bit of a Go file mode."""


class FileCalls:
    """Handlers for the files on a machine's volumes and a few virtual files.

    The configuration is not readable, because Talos mounts STATE only while using it (v1.13.9
    internal/app/machined/pkg/controllers/config/persistence.go; also in 1.12).
    """

    _machine: MachineProtocol

    def _get_virtual_files(self) -> dict[str, str]:
        machine = self._machine
        return {
            BOOT_ID_PATH: f"{machine.boot_id}\n",
            "/etc/os-release": f'NAME="Talos"\nID=talos\nVERSION_ID={machine.talos_version}\n',
            "/etc/hostname": f"{machine.hostname}\n",
        }

    async def Read(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Stream a file's contents."""
        files = self._get_virtual_files()
        if request.path in files:
            yield common.Data(bytes=files[request.path].encode())
            return
        path = self._resolve_volume_path(request.path)
        if path is None:
            raise TalosRpcError("NOT_FOUND", f"stat {request.path}: no such file or directory")
        if not path.is_file():
            raise TalosRpcError("UNKNOWN", "path must be a regular file")
        with path.open("rb") as file:
            while chunk := file.read(1 << 16):
                yield common.Data(bytes=chunk)

    def _resolve_volume_path(self, path: str) -> Path | None:
        """Return the host path for a path under ``/var`` or ``/opt``, or None if it does not exist on the machine."""
        machine = self._machine
        machine_path = PurePosixPath(path)
        if (
            machine_path.parts[:2] not in (("/", "var"), ("/", "opt"))
            or ".." in machine_path.parts
            or machine.config is None
        ):
            return None
        host_path = to_host_path(machine, path)
        is_on_machine_disk = host_path.resolve().is_relative_to(
            machine.directory.resolve()
        )  # pods can create symlinks
        return host_path if is_on_machine_disk and host_path.exists() else None

    def _list_virtual_paths(self) -> set[str]:
        """Return the paths that always exist: virtual files, mount points and their parent directories."""
        mount_points = {volume.mounted_at for volume in list_volumes(self._machine) if volume.mounted_at}
        leaves = self._get_virtual_files().keys() | mount_points
        return leaves | {str(parent) for leaf in leaves for parent in PurePosixPath(leaf).parents}

    async def List(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Stream the root entry, then its contents down to the requested depth."""
        root = "/" + request.root.strip("/")
        # A recursion depth of 0 means unlimited.
        depth = (request.recursion_depth or 1 << 30) if request.recurse else 1
        exists = False
        for name in self._walk(root, depth, self._list_virtual_paths()):
            exists = True
            yield self._build_file_info(name, "." if name == root else name.removeprefix(root).lstrip("/"))
        if not exists:
            raise TalosRpcError("UNKNOWN", f"lstat {root}: no such file or directory")

    def _walk(self, name: str, depth: int, virtual_paths: set[str]) -> Iterator[str]:
        host_path = self._resolve_volume_path(name)
        if host_path is None and name not in virtual_paths:
            return
        yield name
        if depth == 0:
            return
        children = {
            PurePosixPath(path).name for path in virtual_paths if path != name and _parent(path) == name
        }
        if host_path is not None and host_path.is_dir():
            children |= {entry.name for entry in host_path.iterdir()}
        for child in sorted(children):
            yield from self._walk(f"{name.rstrip('/')}/{child}", depth - 1, virtual_paths)

    def _build_file_info(self, name: str, relative_name: str) -> Any:
        host_path = self._resolve_volume_path(name)
        is_dir = name not in self._get_virtual_files() if host_path is None else host_path.is_dir()
        info = pb.FileInfo(name=name, relative_name=relative_name, is_dir=is_dir)
        info.mode = (MODE_DIR | 0o755) if is_dir else 0o644
        if host_path is not None:
            stat = host_path.lstat()
            info.size, info.modified = stat.st_size, int(stat.st_mtime)
            info.mode = (MODE_DIR if is_dir else 0) | (stat.st_mode & 0o777)
        return info

    async def Mounts(self, request: Any, caller: TalosCaller) -> Any:
        """List the mounted volumes with their sizes."""
        stats = []
        for volume in list_volumes(self._machine):
            if volume.mounted_at:
                used_bytes = await asyncio.to_thread(
                    _measure_used_bytes, to_host_path(self._machine, volume.mounted_at)
                )
                stats.append(
                    pb.MountStat(
                        filesystem=volume.partition,
                        size=volume.size,
                        available=max(0, volume.size - used_bytes),
                        mounted_on=volume.mounted_at,
                    )
                )
        return pb.MountsResponse(messages=[pb.Mounts(stats=stats)])


def _measure_used_bytes(folder: Path) -> int:
    """Return the total apparent size of the files under a directory."""
    total = 0
    for host_path, _, names in os.walk(folder):
        for name in names:
            with suppress(OSError):  # deleted during the walk
                total += Path(host_path, name).lstat().st_size
    return total


def _parent(path: str) -> str:
    return str(PurePosixPath(path).parent)
