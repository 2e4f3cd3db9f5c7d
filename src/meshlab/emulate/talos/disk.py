"""The persistent state of an emulated Talos machine: its partitions and boot image.

An image has a Talos version and a schematic ID, by which the Talos Image Factory identifies a set of system
extensions.
"""

import json
import secrets
import shutil
import string
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from meshlab.emulate.talos.hardware import Hardware
from meshlab.live import private_file
from meshlab.live.talos.extensions import Extensions
from meshlab.live.talos.volume_formats import VolumeFormat

BASE62 = string.digits + string.ascii_letters


class Disk:
    """A machine's disk, stored as a directory that survives power-off."""

    def __init__(self, directory: Path, hardware: Hardware) -> None:
        self._directory = directory
        self._hardware = hardware
        self.user_partitions: list[Any] = []
        """The user volumes of the last configuration. Their partitions outlive a reset."""
        self.formats: dict[str, VolumeFormat] = {}
        """How each existing volume was formatted, by id. No data is really encrypted."""
        self.volume_errors: dict[str, str] = {}
        """Why a volume could not be opened at this boot, by id."""
        self.extensions_by_schematic: dict[str, tuple[str, ...]] = {}
        """The extension names of the schematics that the emulated Omni has built for this machine."""

    # --- partitions

    @property
    def state(self) -> Path:
        """The STATE partition: configuration and identities."""
        return self._directory / "STATE"

    @property
    def ephemeral(self) -> Path:
        """The EPHEMERAL partition (``/var``): etcd's data, pods."""
        return self._directory / "EPHEMERAL"

    @property
    def etcd(self) -> Path:
        """The ETCD partition (``/var/lib/etcd``). It exists only if the configuration provisions it."""
        return self._directory / "ETCD"

    def user_volume(self, name: str) -> Path:
        """Return the directory of a user volume (``/var/mnt/<name>``). It survives a wipe of EPHEMERAL."""
        return self._directory / f"u-{name}"

    def format(self) -> None:
        """Create any missing system partitions."""
        for partition in (self.state, self.ephemeral):
            partition.mkdir(parents=True, exist_ok=True, mode=0o700)

    def open_volumes(self, configured: Mapping[str, VolumeFormat]) -> None:
        """Open or create the volumes at boot, and enroll their keys (Talos v1.13.9 ``encrypt.go``, ``format.go``)."""
        self.volume_errors = {}
        for volume, desired in configured.items():
            actual = self.formats.get(volume, desired)
            if desired.encrypted and not actual.encrypted:
                self.volume_errors[volume] = f"block dev type mismatch: {actual.filesystem} != luks"
            elif actual.encrypted and not desired.encrypted:
                self.volume_errors[volume] = f"filesystem type mismatch: luks != {desired.filesystem}"
            elif actual.encrypted and not actual.keys & desired.keys:
                self.volume_errors[volume] = "no handlers available to get encryption keys from"
            elif actual.filesystem != desired.filesystem:
                self.volume_errors[volume] = (
                    f"filesystem type mismatch: {actual.filesystem} != {desired.filesystem}"
                )
            else:
                self.formats[volume] = desired

    def wipe(self, partitions: frozenset[str]) -> None:
        """Wipe the named partitions. An empty set wipes STATE, EPHEMERAL and the boot image."""
        for label, partition in (("STATE", self.state), ("EPHEMERAL", self.ephemeral), ("ETCD", self.etcd)):
            if not partitions or label in partitions:
                shutil.rmtree(partition, ignore_errors=True)
                self.formats.pop(label, None)
                self.volume_errors.pop(label, None)
        self.format()
        if not partitions:
            self.user_partitions = [volume for volume in self.user_partitions if volume.disk != self.device]
            self._boot_record_path.unlink(missing_ok=True)

    @property
    def node_id(self) -> str:
        """The machine's cluster identity: 32 random bytes in base 62, stored in STATE."""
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
    def _boot_record_path(self) -> Path:
        return self._directory / "BOOT.json"

    def _read_boot_record(self) -> dict[str, Any]:
        if not self._boot_record_path.exists():
            preinstalled = {"version": self._hardware.talos, "schematic": self._hardware.extensions.schematic}
            return preinstalled if self._hardware.installed else {}
        image: dict[str, Any] = json.loads(self._boot_record_path.read_text())
        return image

    @property
    def installed(self) -> bool:
        """Whether Talos is installed."""
        return bool(self._read_boot_record())

    @property
    def version(self) -> str:
        """The Talos version of the installed image, or of the boot medium before installation."""
        return str(self._read_boot_record().get("version", self._hardware.talos))

    @property
    def schematic(self) -> str:
        """The schematic ID of the booted image; empty if it has none."""
        return str(self._read_boot_record().get("schematic", ""))

    @property
    def extensions(self) -> Extensions:
        """The booted extensions. Their names are known only for the preinstalled image and for Omni's."""
        preinstalled = self._hardware.extensions
        if not self._boot_record_path.exists() or (
            self.schematic and self.schematic == preinstalled.schematic
        ):
            return preinstalled
        return Extensions(self.extensions_by_schematic.get(self.schematic, ()), self.schematic)

    @property
    def device(self) -> str:
        """The kernel name of the disk that Talos is installed on; empty if it is not installed."""
        names = [disk.name for disk in self._hardware.disks]
        record = self._directory / "DEVICE"
        if not (self.installed and names):
            return ""
        if record.exists() and (name := record.read_text()) in names:
            return name
        return names[0]

    def install(self, version: str, schematic: str = "", device: str = "") -> None:
        """Install Talos on the disk at path ``device``, by default the first disk."""
        (self._directory / "DEVICE").write_text(device.removeprefix("/dev/"))
        private_file.write(self._boot_record_path, json.dumps({"version": version, "schematic": schematic}))

    def stage(self, version: str, schematic: str = "") -> None:
        """Stage an image for the next boot."""
        private_file.write(
            self._boot_record_path, json.dumps(self._read_boot_record() | {"next": [version, schematic]})
        )

    def revert(self) -> bool:
        """Stage the image that ran before the last upgrade. Return False if there is none."""
        image = self._read_boot_record()
        if "previous" in image:
            self.stage(*image["previous"])
        return "previous" in image

    def boot(self) -> None:
        """Activate the staged image, if any."""
        image = self._read_boot_record()
        if "next" in image:
            version, schematic = image["next"]
            previous = [self.version, self.schematic]
            private_file.write(
                self._boot_record_path,
                json.dumps({"version": version, "schematic": schematic, "previous": previous}),
            )
