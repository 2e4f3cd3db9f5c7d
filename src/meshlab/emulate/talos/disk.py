"""What an emulated machine keeps without power: its partitions, and which image it boots."""

from __future__ import annotations

import json
import secrets
import shutil
import string
from pathlib import Path
from typing import Any

from meshlab.emulate.talos.hardware import Hardware
from meshlab.live import private_file
from meshlab.live.talos.extensions import Extensions

BASE62 = string.digits + string.ascii_letters


class Disk:
    """The disk of one machine, as a directory that outlives it."""

    def __init__(self, directory: Path, hardware: Hardware) -> None:
        self._directory = directory
        self._hardware = hardware
        self.user_partitions: list[Any] = []
        """The user volumes of the last configuration. Their partitions outlive a reset."""

    # --- partitions

    @property
    def state(self) -> Path:
        """The STATE partition: configuration and identities."""
        return self._directory / "STATE"

    @property
    def ephemeral(self) -> Path:
        """The EPHEMERAL partition (``/var``): etcd's data, pods."""
        return self._directory / "EPHEMERAL"

    def user_volume(self, name: str) -> Path:
        """Give the directory of a user volume (``/var/mnt/<name>``); it survives a wipe of EPHEMERAL."""
        return self._directory / f"u-{name}"

    def format(self) -> None:
        """Make the partitions that are not there."""
        for partition in (self.state, self.ephemeral):
            partition.mkdir(parents=True, exist_ok=True, mode=0o700)

    def wipe(self, partitions: frozenset[str]) -> None:
        """Empty the partitions that are named, or both and the image with them where none is."""
        for label, partition in (("STATE", self.state), ("EPHEMERAL", self.ephemeral)):
            if not partitions or label in partitions:
                shutil.rmtree(partition, ignore_errors=True)
        self.format()
        if not partitions:
            self.user_partitions = [one for one in self.user_partitions if one.disk != self.device]
            self._record.unlink(missing_ok=True)

    @property
    def node_id(self) -> str:
        """The machine's identity in its cluster: 32 random bytes in base 62, kept in STATE."""
        path = self.state / "node-identity"
        if not path.exists():
            number = int.from_bytes(secrets.token_bytes(32), "big")
            digits = []
            while number:
                number, digit = divmod(number, 62)
                digits.append(BASE62[digit])
            path.write_text("".join(reversed(digits)))
        return path.read_text()

    # --- images

    @property
    def _record(self) -> Path:
        return self._directory / "BOOT.json"

    def _image(self) -> dict[str, Any]:
        if not self._record.exists():
            preinstalled = {"version": self._hardware.talos, "schematic": self._hardware.extensions.schematic}
            return preinstalled if self._hardware.installed else {}
        image: dict[str, Any] = json.loads(self._record.read_text())
        return image

    @property
    def installed(self) -> bool:
        """Whether there is an image on it."""
        return bool(self._image())

    @property
    def version(self) -> str:
        """The Talos that is booted: the image's, or that of the medium where there is none."""
        return str(self._image().get("version", self._hardware.talos))

    @property
    def schematic(self) -> str:
        """The id of the extensions that are booted; nothing where there are none."""
        return str(self._image().get("schematic", ""))

    @property
    def extensions(self) -> Extensions:
        """The booted extensions. Their names are known only for the schematic of the preinstalled image."""
        preinstalled = self._hardware.extensions
        if not self._record.exists() or (self.schematic and self.schematic == preinstalled.schematic):
            return preinstalled
        return Extensions(schematic=self.schematic)

    @property
    def device(self) -> str:
        """The kernel name of the disk that Talos is installed on; empty if it is not installed."""
        names = [disk.name for disk in self._hardware.disks]
        record = self._directory / "DEVICE"
        if not (self.installed and names):
            return ""
        return name if record.exists() and (name := record.read_text()) in names else names[0]

    def install(self, version: str, schematic: str = "", device: str = "") -> None:
        """Write the first image, to the first disk unless ``device`` is the path of another."""
        (self._directory / "DEVICE").write_text(device.removeprefix("/dev/"))
        private_file.write(self._record, json.dumps({"version": version, "schematic": schematic}))

    def stage(self, version: str, schematic: str = "") -> None:
        """Write another image beside the booted one, for the next boot."""
        private_file.write(self._record, json.dumps(self._image() | {"next": [version, schematic]}))

    def revert(self) -> bool:
        """Let the next boot be of the image before the last upgrade; False when there is none."""
        image = self._image()
        if "previous" in image:
            self.stage(*image["previous"])
        return "previous" in image

    def boot(self) -> None:
        """Take the staged image, if there is one."""
        image = self._image()
        if "next" in image:
            version, schematic = image["next"]
            before = [self.version, self.schematic]
            private_file.write(
                self._record, json.dumps({"version": version, "schematic": schematic, "previous": before})
            )
