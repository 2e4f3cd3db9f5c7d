"""Another version is no configuration: machines that run are not upgraded by the way."""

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
"""Where a configuration says which Kubernetes runs. Its `install.image` counts at the next installation only."""


def kubernetes_upgrades(edits: Iterable[Edit]) -> Iterator[str]:
    """Says which other version of Kubernetes a change of a machine's configuration would start at once."""
    found = {
        (_tag(edit.there), _tag(edit.wanted))
        for edit in edits
        if edit.place in IMAGES and edit.there is not None
    }
    for there, wanted in sorted(found):
        if there != wanted:
            yield (
                f"the node runs Kubernetes {there}, but the spec has {wanted}; applying it would upgrade all nodes at"
                f" once. Run `meshlab apply --upgrade kubernetes` first, or set {there} in the spec"
            )


def _tag(image: object) -> str:
    return str(image).partition("@")[0].rpartition(":")[2]
