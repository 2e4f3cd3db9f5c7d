"""The AMI catalog: Talos images under their official names, and one Amazon Linux image."""

import hashlib
import json
from collections.abc import Sequence

from meshlab.emulate.image_catalog import list_releases

TALOS_OWNER = "540036508848"
"""The account under which Sidero Labs publishes Talos images. Source: Talos release ``cloud-images.json``."""

ARCHITECTURES = {"amd64": "x86_64", "arm64": "arm64"}


def talos_image_name(version: str, region: str, arch: str) -> str:
    """The name of the image, for example ``talos-v1.13.9-us-east-1-amd64``."""
    return f"talos-{version}-{region}-{arch}"


def parse_talos_version(name: str) -> str:
    """Return the Talos version in an image name, or an empty string for other images."""
    return name.split("-")[1] if name.startswith("talos-") else ""


def image_id(name: str) -> str:
    """Return a deterministic AMI ID, so that plans stay valid across emulator restarts."""
    return "ami-" + hashlib.sha256(name.encode()).hexdigest()[:17]


def build_catalog_json(region: str, versions: Sequence[str]) -> str:
    """Return moto's AMI file, covering all known Talos releases and the additional `versions`."""
    released_versions = [f"v{release}" for release in list_releases("talos")]
    rows = [
        _build_image_record(
            talos_image_name(version, region, arch),
            TALOS_OWNER,
            "/dev/xvda",
            aws_architecture,
            f"Talos {version}",
        )
        for version in dict.fromkeys([*released_versions, *versions])
        for arch, aws_architecture in ARCHITECTURES.items()
    ]
    rows.append(
        _build_image_record(
            "al2023-ami-2023.6-x86_64", "137112412989", "/dev/xvda", "x86_64", "Amazon Linux 2023"
        )
    )
    return json.dumps(rows)


def _build_image_record(
    name: str, owner: str, root_device: str, architecture: str, description: str
) -> dict[str, object]:
    return {
        "ami_id": image_id(name),
        "name": name,
        "description": description,
        "owner_id": owner,
        "public": True,
        "virtualization_type": "hvm",
        "architecture": architecture,
        "state": "available",
        "platform": None,
        "image_type": "machine",
        "hypervisor": "xen",
        "root_device_name": root_device,
        "root_device_type": "ebs",
        "sriov": "simple",
        "boot_mode": "uefi-preferred",
        "creation_date": "2026-10-01T00:00:00.000Z",
        "tags": {},
    }
