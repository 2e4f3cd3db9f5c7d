"""The etcd version bundled with each Talos release, from `data/versions.csv`."""

from __future__ import annotations

from meshlab.model.topology import Topology
from meshlab.review.versions.compatibility import Version, numbers, spans


def _rows(minor: Version) -> list[tuple[Version, Version]]:
    """Return (Talos version, etcd version) for each patch of a Talos minor release that changes etcd."""
    return sorted(
        (row.version, row.lowest)
        for row in spans()
        if (row.what, row.needs) == ("talos", "own etcd") and row.version[:2] == minor
    )


def own_etcd(talos: Version) -> Version:
    """Return the etcd version bundled with a Talos version, or () if it is unknown."""
    candidates = [etcd for since, etcd in _rows(talos[:2]) if since[: len(talos)] <= talos]
    return candidates[-1] if candidates else ()


def etcd_of(topology: Topology) -> Version:
    """Return the design's pinned etcd version, or else the one bundled with Talos."""
    return numbers(topology.versions.etcd) or own_etcd(numbers(topology.versions.talos))


def patch_with(talos: Version, etcd: Version) -> Version:
    """Return the first later patch of this Talos minor release that bundles at least `etcd`, or ()."""
    return next((since for since, bundled in _rows(talos[:2]) if bundled >= etcd and since > talos), ())
