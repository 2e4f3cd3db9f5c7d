"""A loop-mounted ext4 file system that loses unsynced data on a simulated power loss, like xfstests' godown."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support import needs
from support.clock import until

_MOUNT_OPTIONS = "loop,data=writeback,noauto_da_alloc,commit=3600"
"""Only POSIX guarantees: a rename does not flush data, and there are no periodic commits."""


class LoopDisk:
    """A file system in an image, mounted at `folder`."""

    def __init__(self, parent: Path) -> None:
        self.folder = parent / "disk"
        self._image = parent / "disk.img"

    def power_on(self) -> None:
        """Remount the image, keeping only the data that was synced."""
        self.unmount()
        mounted = subprocess.run(
            ["mount", "-o", _MOUNT_OPTIONS, self._image, self.folder], capture_output=True, check=False
        )
        if mounted.returncode:
            needs.skip("a loop device", mounted.stderr.decode().strip())

    def unmount(self) -> None:
        def try_unmount() -> bool:
            subprocess.run(["umount", self.folder], capture_output=True, check=False)
            return not self.folder.is_mount()

        until(try_unmount, "everybody to let go of the disk")


@contextmanager
def mount_loop_disk(parent: Path) -> Iterator[LoopDisk]:
    """Yield an empty disk, or skip the test if loop devices are unavailable."""
    if os.geteuid() != 0 or not shutil.which("mkfs.ext4"):
        needs.skip("a loop device")
    disk = LoopDisk(parent)
    disk.folder.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-F", parent / "disk.img", "32M"], capture_output=True, check=True)
    try:
        disk.power_on()
        yield disk
    finally:
        disk.unmount()
        (parent / "disk.img").unlink()
