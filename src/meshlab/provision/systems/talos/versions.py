"""Detect config changes that would upgrade Kubernetes as a side effect of a plain apply."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from meshlab.provision.plan.field_diff import Edit

IMAGES = frozenset(
    (
        "machine.kubelet.image",
        "cluster.apiServer.image",
        "cluster.controllerManager.image",
        "cluster.proxy.image",
        "cluster.scheduler.image",
    )
)
"""Config paths that set the Kubernetes version. `install.image` is omitted: it only affects the next installation."""


def kubernetes_upgrades(edits: Iterable[Edit]) -> Iterator[str]:
    """Yield an error message for each Kubernetes version change among the config diffs."""
    tag_pairs = {
        (_tag(edit.there), _tag(edit.wanted))
        for edit in edits
        if edit.place in IMAGES and edit.there is not None
    }
    for live, desired in sorted(tag_pairs):
        if live != desired:
            yield (
                f"the node runs Kubernetes {live}, but the spec has {desired}; applying it would upgrade all nodes at"
                f" once. Run `meshlab apply --upgrade kubernetes` first, or set {live} in the spec"
            )


def _tag(image: object) -> str:
    return str(image).partition("@")[0].rpartition(":")[2]
