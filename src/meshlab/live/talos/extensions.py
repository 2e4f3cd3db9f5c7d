"""The system extensions that a Talos machine runs, and the Image Factory schematics that name them."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from meshlab.live.talos.resources import EXTENSION_STATUS

EMPTY_SCHEMATIC = "376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba"
"""The ID of the schematic without customizations."""
SCHEMATIC_ENTRY = "schematic"
"""Image Factory adds an extension of this name, whose version is the schematic ID."""
_GENERATED_ENTRIES = frozenset({SCHEMATIC_ENTRY, "modules.dep", "embedded-config"})
"""Entries that Talos lists as extensions but that the image build generates."""


@dataclass(frozen=True)
class Extensions:
    """The additions of a booted image to stock Talos.

    `schematic` is empty unless Image Factory customized the image. A schematic can also set kernel arguments and a
    board overlay, so it matters even without `names`.
    """

    names: tuple[str, ...] = ()
    schematic: str = ""

    def __bool__(self) -> bool:
        return bool(self.names or self.schematic)

    def __str__(self) -> str:
        return ", ".join(self.names) or f"the customizations of schematic {self.schematic[:12]}"


OFFICIAL_AMI = Extensions(
    ("ecr-credential-provider",), "10e276a06c1f86b182757a962258ac00655d3425e5957f617bdc82f06894e39b"
)
"""Source: Talos 1.13.9, ``hack/cloud-image-uploader/options.go``."""


def read_extensions(client: Any) -> Extensions:
    """Return the extensions of the booted image. A failed read raises `TalosError`."""
    entries = [resource.data["metadata"] for resource in client.list(EXTENSION_STATUS)]
    versions = {str(entry["name"]): str(entry["version"]) for entry in entries}
    names = tuple(sorted(versions.keys() - _GENERATED_ENTRIES))
    schematic = versions.get(SCHEMATIC_ENTRY, "")
    return Extensions(names, "" if schematic == EMPTY_SCHEMATIC else schematic)


def read_factory_host(client: Any) -> str:
    """Return the Image Factory that built the booted image; empty if it is not recorded.

    Source: Talos 1.14.1, ``controllers/runtime/image_factory_schematic.go``.
    """
    entries = [resource.data["metadata"] for resource in client.list(EXTENSION_STATUS)]
    author = next((entry.get("author") for entry in entries if entry["name"] == SCHEMATIC_ENTRY), "")
    match = re.search(r" \(https?://([\w.-]+(?::\d+)?)/?\)$", str(author), re.ASCII)
    return match[1] if match else ""


def get_short_names(extensions: Iterable[str]) -> list[str]:
    """Return the names that Talos reports for Image Factory names such as ``siderolabs/iscsi-tools``."""
    return sorted(name.rpartition("/")[2] for name in extensions)


def parse_schematic_id(image: str) -> str:
    """Return the schematic ID in an installer's name, on any registry; empty for none or the empty schematic."""
    match = re.search(r"/([0-9a-f]{64})(?:[:@]|$)", image)
    return match[1] if match and match[1] != EMPTY_SCHEMATIC else ""
