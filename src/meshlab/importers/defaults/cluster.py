"""Defaults for the cluster's software versions and its pod and service CIDRs."""

from collections.abc import Iterator
from dataclasses import replace

from meshlab.importers.defaults.ranges import first_free_range
from meshlab.importers.partial_spec import PartialSpec
from meshlab.model import components as model

_RANGES = {
    "pods": ("10.244.0.0/16", "172.24.0.0/14", "10.128.0.0/14"),
    "services": ("10.96.0.0/12", "172.20.0.0/16", "10.200.0.0/16"),
}
"""The Talos default, then fallbacks in case it overlaps a specified range."""


def build_networks(partial_spec: PartialSpec) -> model.Networks:
    """Return the cluster's networks, choosing non-overlapping CIDRs for unspecified ones."""
    fields = dict(partial_spec.networks)
    sites = [site.get("network", "") for site in partial_spec.find_all(model.Site)]
    for key, candidates in _RANGES.items():
        other_cidrs = [fields.get(other, "") for other in _RANGES if other != key]
        fields.setdefault(key, first_free_range(candidates, (*sites, *other_cidrs)) or candidates[0])
    return replace(model.Networks(), **fields)


def describe_cluster_defaults(partial_spec: PartialSpec, ranges: model.Networks) -> Iterator[str]:
    """Yield a gap (a "field: reason" note) for each assumed version and CIDR."""
    versions = model.Versions()
    for key in ("talos", "kubernetes"):
        if key not in partial_spec.versions:
            yield f"{key}: not specified; assuming version {getattr(versions, key)}"
    if "cni" not in partial_spec.versions:
        yield f"cni: not specified; assuming {versions.cni}, the Talos default"
    rejected = {gap.partition(":")[0] for gap in partial_spec.gaps}
    for key in _RANGES:
        if key not in partial_spec.networks and key not in rejected:
            yield f"{key}: not specified; assuming the CIDR {getattr(ranges, key)}"
