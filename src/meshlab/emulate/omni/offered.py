"""The Talos and Kubernetes versions that Omni offers, and the allowed upgrade paths."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.emulate.image_catalog import releases
from meshlab.live.talos.config_schema.minors import MINORS, mismatch
from meshlab.review.versions.compatibility import numbers


def offered() -> Iterator[tuple[str, list[str]]]:
    """Yield each supported Talos version, such as ``1.13.9``, with its compatible Kubernetes versions."""
    kubernetes = releases("kubernetes")
    for talos in releases("talos"):
        if numbers(talos)[:2] in MINORS:
            yield talos, [version for version in kubernetes if not mismatch(talos, version)]


def may_follow(before: str, after: str) -> bool:
    """Return whether a Kubernetes version change stays on the same minor release or moves to the next.

    (siderolabs/go-kubernetes v0.2.41 ``kubernetes/upgrade/path.go``)
    """
    current = numbers(before)[:2]
    target = numbers(after)[:2]
    return target in (current, (current[0], current[1] + 1))
