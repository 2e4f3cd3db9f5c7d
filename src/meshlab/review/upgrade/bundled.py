"""Which etcd comes with a Talos, as `data/versions.csv` has it."""

from __future__ import annotations

from meshlab.model.topology import Topology
from meshlab.review.versions.compatibility import Version, numbers, spans


def _rows(minor: Version) -> list[tuple[Version, Version]]:
    """The patches of a minor of Talos from which on it has another etcd, and that etcd."""
    return sorted(
        (row.version, row.lowest)
        for row in spans()
        if (row.what, row.needs) == ("talos", "own etcd") and row.version[:2] == minor
    )


def own_etcd(talos: Version) -> Version:
    """Gives the etcd that comes with a Talos; () where that is not known."""
    fitting = [etcd for since, etcd in _rows(talos[:2]) if since[: len(talos)] <= talos]
    return fitting[-1] if fitting else ()


def etcd_of(topology: Topology) -> Version:
    """Gives the etcd that a design runs: one of its own choice, or Talos'."""
    return numbers(topology.versions.etcd) or own_etcd(numbers(topology.versions.talos))


def patch_with(talos: Version, etcd: Version) -> Version:
    """Gives the first patch of the same minor of Talos that has at least this etcd; () where none has."""
    return next((since for since, has in _rows(talos[:2]) if has >= etcd and since > talos), ())
