"""Published changes of etcd, of one's own choice or brought by Talos, that a design can be concerned by."""

from __future__ import annotations

from collections.abc import Callable

from meshlab.model.review.upgrade.bundled import etcd_of, patch_with
from meshlab.model.review.upgrade.configured import configured
from meshlab.model.review.upgrade.interface import Change, Concern
from meshlab.model.review.versions.known import Version, numbers, written
from meshlab.model.review.voting import etcd_groups
from meshlab.model.topology import Topology

_ARGUMENTS = "cluster.etcd.extraArgs."
_ENDS_IT = "An argument that etcd does not know ends it: each master that is upgraded is a voter less."
_NOT_AT_ONCE = (
    " Where it was 3.5 a moment ago, wait until each member has saved a snapshot of raft (10,000 entries): 3.7.1 panics"
    " on what 3.5 wrote into its log."
)
"""Seen with 3.5.36, 3.6.16 and 3.7.1: docs/reliability.md."""


def _before(least: Version) -> Callable[[Topology], Concern | None]:
    """Gives what finds an etcd that must have another patch before it can go to the next minor."""

    def look(topology: Topology) -> Concern | None:
        now, talos = etcd_of(topology), numbers(topology.versions.talos)
        if not now or now >= least[: len(now)]:
            return None
        own = bool(topology.versions.etcd)
        evidence = f"etcd {written(now)}" + ("" if own else f", which Talos {written(talos)} brings")
        members = tuple(voter for group in etcd_groups(topology) for voter in group.voters)
        return Concern(members, f"versions: {evidence}", first=least if own else patch_with(talos, least))

    return look


def _with_etcd(topology: Topology) -> Concern | None:
    groups = etcd_groups(topology)
    return (
        Concern(tuple(g.name for g in groups), f"raft-groups {groups[0].name}: engine etcd")
        if groups
        else None
    )


CHANGES = (
    Change(
        "etcd-members-that-come-back",
        "etcd",
        (3, 6),
        "warning",
        "members of etcd that were removed long ago can come back and cost {parts} their quorum",
        "https://etcd.io/blog/2025/zombie_members_upgrade/",
        "etcd 3.6 takes its members from another store than 3.5 did, and the two may differ. 3.5.26 puts that right.",
        "Before: etcd 3.5.26 or later on all members (Talos 1.10.9 brings it), and wait until all are healthy.",
        _before((3, 5, 26)),
    ),
    Change(
        "etcd-arguments-of-v2-gone",
        "etcd",
        (3, 6),
        "error",
        "etcd does not start on {parts}: it has arguments of version 2 and of its proxy, which are gone",
        "https://etcd.io/docs/v3.6/upgrades/upgrade_3_6/#flags-removed",
        _ENDS_IT,
        "Before: look with `etcdutl check v2store` of etcd 3.5.32 whether data of version 2 is left, then take the "
        "arguments out of `cluster.etcd.extraArgs`.",
        lambda topology: configured(
            topology,
            *(_ARGUMENTS + name for name in ("enable-v2", "experimental-enable-v2v3", "proxy", "proxy-*")),
        ),
    ),
    Change(
        "etcd-too-old-for-a-rolling-upgrade",
        "etcd",
        (3, 7),
        "warning",
        "the etcd of {parts} is too old to go to 3.7 member by member",
        "https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/#update-36",
        "While members of both versions vote they must understand each other; those before 3.6.11 may not.",
        "Before: etcd 3.6.11 or later on all members (Talos 1.12.8 and 1.13.1 bring it).",
        _before((3, 6, 11)),
    ),
    Change(
        "etcd-experimental-arguments-gone",
        "etcd",
        (3, 7),
        "error",
        "etcd does not start on {parts}: all arguments --experimental-… are gone",
        "https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/#flags-removed",
        _ENDS_IT,
        "Before, with etcd 3.6: the same argument without `experimental-`, or the feature gate that took its place.",
        lambda topology: configured(topology, f"{_ARGUMENTS}experimental-*"),
    ),
    *(
        Change(
            f"etcd-{minor.replace('.', '-')}-for-good",
            "etcd",
            numbers(minor),
            "info",
            f"once all members of {{parts}} are on etcd {minor} there is no going back by changing them again",
            f"https://etcd.io/docs/v{minor}/upgrades/upgrade_{minor.replace('.', '_')}/#rollback",
            "The data is written in a new form as soon as the last member is new. Until then the old one will do.",
            "Before: `talosctl etcd snapshot`, and keep it until the cluster has proven itself."
            + (_NOT_AT_ONCE if minor == "3.7" else ""),
            _with_etcd,
        )
        for minor in ("3.6", "3.7")
    ),
)
