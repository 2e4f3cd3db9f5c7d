"""What holds for the cluster as a whole: its versions and address ranges, and what of them had to be assumed."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from meshlab.importers.defaults.ranges import free
from meshlab.importers.partial_spec import Stated
from meshlab.model import components as c

_RANGES = {
    "pods": ("10.244.0.0/16", "172.24.0.0/14", "10.128.0.0/14"),
    "services": ("10.96.0.0/12", "172.20.0.0/16", "10.200.0.0/16"),
}
"""Talos' defaults first; one of the others where the design gives a range that they overlap."""


def networks(stated: Stated) -> c.Networks:
    """Gives the ranges of the cluster: as said; one that is not said is apart from those that are."""
    said = dict(stated.networks)
    sites = [part.get("network", "") for part in stated.of(c.Site)]
    for key, choice in _RANGES.items():
        others = [said.get(other, "") for other in _RANGES if other != key]
        said.setdefault(key, free(choice, (*sites, *others)) or choice[0])
    return replace(c.Networks(), **said)


def unsaid(stated: Stated, ranges: c.Networks) -> Iterator[str]:
    """Gives what is assumed of versions and ranges, each as "field: text"."""
    versions = c.Versions()
    for key in ("talos", "kubernetes"):
        if key not in stated.versions:
            yield f"{key}: not specified; assuming version {getattr(versions, key)}"
    if "cni" not in stated.versions:
        yield f"cni: not specified; assuming {versions.cni}, the Talos default"
    refused = {doubt.partition(":")[0] for doubt in stated.doubts}
    for key in _RANGES:
        if key not in stated.networks and key not in refused:
            yield f"{key}: not specified; assuming the CIDR {getattr(ranges, key)}"
