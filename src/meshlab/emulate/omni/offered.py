"""Which versions of Talos and Kubernetes clusters of Omni may have, and where they may go from there."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.emulate.image_catalog import releases
from meshlab.live.talos.config_schema.minors import MINORS, mismatch
from meshlab.review.versions.compatibility import numbers


def offered() -> Iterator[tuple[str, list[str]]]:
    """Give each published version of Talos with those of Kubernetes that go with it, as ``1.13.9``."""
    kubernetes = releases("kubernetes")
    for talos in releases("talos"):
        if numbers(talos)[:2] in MINORS:
            yield talos, [one for one in kubernetes if not mismatch(talos, one)]


def may_follow(before: str, after: str) -> bool:
    """Whether Kubernetes may go from one version to another: to the next minor release at most, and never back a minor.

    (siderolabs/go-kubernetes v0.2.41 ``kubernetes/upgrade/path.go``)
    """
    there = numbers(before)[:2]
    goal = numbers(after)[:2]
    return goal in (there, (there[0], there[1] + 1))
