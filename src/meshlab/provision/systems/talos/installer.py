"""Select the installer image for a Talos upgrade, so that the machine keeps its system extensions.

``machine.install.image`` alone is not enough: a machine that boots a disk image never used it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from meshlab.live.talos.extensions import OFFICIAL_AMI, Extensions, parse_schematic_id, read_extensions
from meshlab.provision.systems.talos.images import INSTALLER_IMAGE_PATH, read_config_value, retag_image

STOCK_INSTALLER = "ghcr.io/siderolabs/installer"
IMAGE_FACTORY_HOST = "factory.talos.dev"


@dataclass(frozen=True)
class Installation:
    """The extensions that a machine runs, and the installer image in its configuration."""

    extensions: Extensions
    configured_image: str = ""

    @classmethod
    def read(cls, client: Any) -> Installation:
        """Read both from a machine. A failed read raises `TalosError`."""
        return cls(read_extensions(client), read_config_value(client, INSTALLER_IMAGE_PATH))

    def select_image(self, version: str) -> str | None:
        """Return an installer of this version that is known to keep the extensions; None if there is none."""
        if self.configured_image and self.is_preserved_by(self.configured_image):
            return retag_image(self.configured_image, version)
        stock = self.configured_image.partition(":")[0] in ("", STOCK_INSTALLER)
        if stock and self.extensions.schematic == OFFICIAL_AMI.schematic:
            return f"{IMAGE_FACTORY_HOST}/aws-installer/{OFFICIAL_AMI.schematic}:{version}"
        return None

    def is_preserved_by(self, image: str) -> bool:
        """Return whether an installer is known to contain all of the machine's extensions."""
        if not self.extensions:
            return True
        return bool(self.extensions.schematic) and parse_schematic_id(image) == self.extensions.schematic

    @property
    def refusal(self) -> str:
        """Why `select_image` finds no installer, and which image to specify instead."""
        if not self.configured_image:
            problem = "the machine config names no installer image"
        else:
            problem = (
                f"upgrading with the configured installer"
                f" ({self.configured_image}) could remove {self.extensions}"
            )
        if self.extensions.schematic:
            image = f"{IMAGE_FACTORY_HOST}/installer/{self.extensions.schematic}"
            return (
                f"{problem}. To keep the running schematic, use --installer-image {image}"
                " (adjust it for Secure Boot or your own Image Factory)"
            )
        contents = f"that contains {self.extensions}" if self.extensions else f"such as {STOCK_INSTALLER}"
        return f"{problem}. Use --installer-image with an image {contents}"
