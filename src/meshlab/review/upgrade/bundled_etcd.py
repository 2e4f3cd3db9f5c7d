"""The etcd version bundled with each Talos release, from `data/versions.csv`."""

from meshlab.model.topology import Topology
from meshlab.review.compatibility import Version, list_compatibility_ranges, parse_version


def _list_etcd_updates(minor: Version, topology: Topology | None = None) -> list[tuple[Version, Version]]:
    """Return (Talos version, etcd version) for each patch of a Talos minor release that changes etcd."""
    rows = list_compatibility_ranges("talos", "own etcd", topology)
    return sorted((row.version, row.lowest) for row in rows if row.version[:2] == minor)


def find_bundled_etcd(talos: Version, topology: Topology | None = None) -> Version:
    """Return the etcd version bundled with a Talos version, or () if it is unknown."""
    updates = _list_etcd_updates(talos[:2], topology)
    candidates = [etcd for since, etcd in updates if since[: len(talos)] <= talos]
    return candidates[-1] if candidates else ()


def resolve_etcd_version(topology: Topology) -> Version:
    """Return the design's pinned etcd version, or else the one bundled with Talos."""
    talos = parse_version(topology.versions.talos)
    return parse_version(topology.versions.etcd) or find_bundled_etcd(talos, topology)


def find_talos_patch_with_etcd(talos: Version, etcd: Version) -> Version:
    """Return the first later patch of this Talos minor release that bundles at least `etcd`, or ()."""
    return next(
        (since for since, bundled in _list_etcd_updates(talos[:2]) if bundled >= etcd and since > talos), ()
    )
