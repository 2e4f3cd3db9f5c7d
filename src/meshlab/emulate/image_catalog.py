"""The Talos and Kubernetes images that the emulated registries serve.

Only releases known to be published are available. `data/versions.csv` lists the latest known patch of each
minor version. Declare newer or private images in ``MESHLAB_PUBLISHED``, as space-separated ``image:tag``
references.
"""

import os
import re

from meshlab.live.talos.config_schema.minors import LEGACY_INSTALLER, get_nearest_minor
from meshlab.review.compatibility import (
    find_compatibility_range,
    format_version,
    load_compatibility_ranges,
    parse_version,
)

PUBLISHED_ENV_VAR = "MESHLAB_PUBLISHED"
_REPOSITORY_PATTERNS = {
    "talos": re.compile(
        r"ghcr\.io/siderolabs/installer|factory\.talos\.dev/([a-z-]+-)?installer(-secureboot)?/[0-9a-f]{64}"
    ),
    "kubernetes": re.compile(
        r"ghcr\.io/siderolabs/kubelet|registry\.k8s\.io/kube-(apiserver|controller-manager|scheduler|proxy)"
    ),
}
"""The official repositories of each product. The installer on ghcr.io lacks the newer releases."""
_EXTENSIONS = """
    amazon-ena amd-ucode amdgpu binfmt-misc bird2 bnx2-bnx2x btrfs chelsio-drivers chelsio-firmware
    cloudflared crun ctr drbd dvb-cx23885 dvb-m88ds3103 ecr-credential-provider fuse3 gasket-driver glibc
    gvisor gvisor-debug hailort hello-world-service i915 intel-ice-firmware intel-ucode iscsi-tools
    kata-containers lldpd mdadm mei mellanox-mstflint metal-agent multipath-tools nebula netbird newt
    nfs-utils nfsd nfsrahead nonfree-kmod-nvidia-lts nonfree-kmod-nvidia-production nut-client
    nvidia-container-toolkit-lts nvidia-container-toolkit-production nvidia-fabricmanager-lts
    nvidia-fabricmanager-production nvidia-gdrdrv-device nvidia-open-gpu-kernel-modules-lts
    nvidia-open-gpu-kernel-modules-production nvme-cli panfrost qemu-guest-agent qlogic-firmware
    realtek-firmware revpi-firmware soci-snapshotter spin stargz-snapshotter tailscale tenstorrent
    thunderbolt trident-iscsi-tools uinput usb-audio-drivers usb-modem-drivers util-linux-tools
    v4l-uvc-drivers vc4 vmtoolsd-guest-agent wasmedge xdma-driver xe xen-guest-agent youki zerotier zfs
"""
EXTENSIONS = tuple(_EXTENSIONS.split())
"""The official system extensions that every release of Talos 1.12 and 1.13 has, according to talhelper's index."""


def list_releases(software: str) -> list[str]:
    """Return the releases of ``talos`` or ``kubernetes``, oldest first, in the form ``1.13.9``."""
    versions = {
        (*row.version, patch)
        for row in load_compatibility_ranges()
        if (row.subject, row.dependency) == ("published", software)
        # `highest` is (major, minor, patch).
        for patch in range(row.highest[2] + 1)
    }
    declared_images = (_split_image(image) for image in _read_declared_images())
    versions |= {
        parse_version(tag)
        for repository, tag in declared_images
        if _REPOSITORY_PATTERNS[software].fullmatch(repository)
    }
    return [format_version(version) for version in sorted(versions)]


def find_pull_error(image: str) -> str:
    """Return the error from pulling a Talos or Kubernetes image, or an empty string if it is available."""
    repository, tag = _split_image(image)
    software = next(
        (name for name, pattern in _REPOSITORY_PATTERNS.items() if pattern.fullmatch(repository)), None
    )
    if repository == LEGACY_INSTALLER and get_nearest_minor(tag).installer != LEGACY_INSTALLER:
        return f"{image}: not found (this version's installer is published only by Image Factory)"
    if image in _read_declared_images() or (
        software and tag in (f"v{release}" for release in list_releases(software))
    ):
        return ""
    return f"{image}: not found (if it is published, start the embedded cluster with {PUBLISHED_ENV_VAR}={image})"


def is_discontinued(image: str) -> bool:
    """Return whether the vendor is known not to publish this version of a workload image."""
    repository, tag = _split_image(image)
    row = find_compatibility_range("image", repository.removeprefix("docker.io/"))
    return row is not None and bool(parse_version(tag)) and not row.includes(parse_version(tag))


def _read_declared_images() -> list[str]:
    return os.environ.get(PUBLISHED_ENV_VAR, "").split()


def _split_image(image: str) -> tuple[str, str]:
    repository, _, tag = image.partition("@")[0].rpartition(":")
    return repository, tag
