"""The Talos and Kubernetes versions that Omni offers, and the allowed upgrade paths."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.emulate.image_catalog import list_releases
from meshlab.live.talos.config_schema.minors import MINORS, explain_version_mismatch
from meshlab.review.compatibility import parse_version


def iter_supported_versions() -> Iterator[tuple[str, list[str]]]:
    """Yield each supported Talos version, such as ``1.13.9``, with its compatible Kubernetes versions."""
    kubernetes = list_releases("kubernetes")
    for talos in list_releases("talos"):
        if parse_version(talos)[:2] in MINORS:
            yield talos, [version for version in kubernetes if not explain_version_mismatch(talos, version)]


def is_supported_upgrade(from_version: str, to_version: str) -> bool:
    """Return whether a Kubernetes version change stays on the same minor release or moves to the next.

    (siderolabs/go-kubernetes v0.2.41 ``kubernetes/upgrade/path.go``)
    """
    current_minor = parse_version(from_version)[:2]
    target_minor = parse_version(to_version)[:2]
    return target_minor in (current_minor, (current_minor[0], current_minor[1] + 1))
