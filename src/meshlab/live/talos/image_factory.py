"""Schematics and installer names of the Talos Image Factory.

Source: siderolabs/image-factory 03bd46f7, ``pkg/schematic/schematic.go``. A schematic's ID is the SHA-256 of its YAML
as Go writes it.
"""

import hashlib
import re
from collections.abc import Sequence

from meshlab.base.messages.call_log import log_call
from meshlab.live.talos.extensions import EMPTY_SCHEMATIC

PUBLIC_HOST = "factory.talos.dev"
SCHEMATICS_URL = f"https://{PUBLIC_HOST}/schematics"
_SCHEMATIC_SEGMENT_PATTERN = re.compile(r"(?<=/)[0-9a-f]{64}(?=[:@]|$)")


def format_schematic(extensions: Sequence[str]) -> str:
    """Return the canonical schematic with these official extensions, which are sorted so that the ID is stable."""
    if not extensions:
        return "customization: {}\n"
    entries = "".join(f"            - {name}\n" for name in sorted(set(extensions)))
    return f"customization:\n    systemExtensions:\n        officialExtensions:\n{entries}"


def compute_schematic_id(extensions: Sequence[str]) -> str:
    """Return the ID of `format_schematic`.

    Examples
    --------
    >>> compute_schematic_id([]) == EMPTY_SCHEMATIC
    True
    """
    return hashlib.sha256(format_schematic(extensions).encode()).hexdigest()


def format_installer(
    schematic: str, version: str, platform: str, *, secure_boot: bool = False, host: str = PUBLIC_HOST
) -> str:
    """Return the name of an installer image. An empty `schematic` stands for the one without customizations."""
    variant = "installer-secureboot" if secure_boot else "installer"
    return f"{host}/{platform}-{variant}/{schematic or EMPTY_SCHEMATIC}:{version}"


def is_factory_installer(image: str) -> bool:
    """Return whether an image's name ends in a schematic ID, on any registry."""
    return bool(_SCHEMATIC_SEGMENT_PATTERN.search(image))


def with_schematic(image: str, schematic: str) -> str:
    """Return the name of an Image Factory installer with another schematic."""
    return _SCHEMATIC_SEGMENT_PATTERN.sub(schematic or EMPTY_SCHEMATIC, image, count=1)


def upload_schematic(extensions: Sequence[str], timeout_s: float) -> str:
    """Register a schematic with the public Image Factory, which is idempotent. Return why that failed, or ""."""
    import requests

    try:
        with log_call("image-factory", "POST", SCHEMATICS_URL) as call:
            response = requests.post(SCHEMATICS_URL, data=format_schematic(extensions), timeout=timeout_s)
            call.status = response.status_code
        if not response.ok:
            return f"Image Factory answered with HTTP {response.status_code}"
        reply = response.json()
    except requests.RequestException as error:
        return f"no valid answer from Image Factory ({type(error).__name__})"
    matches = isinstance(reply, dict) and reply.get("id") == compute_schematic_id(extensions)
    return "" if matches else "Image Factory returned another schematic ID"
