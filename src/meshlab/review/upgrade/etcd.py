"""Breaking changes in etcd releases, whether etcd is pinned or bundled with Talos."""

from collections.abc import Callable

from meshlab.model.topology import Topology
from meshlab.review.compatibility import Version, format_version, parse_version
from meshlab.review.raft_groups import find_etcd_groups
from meshlab.review.upgrade.bundled_etcd import find_talos_patch_with_etcd, resolve_etcd_version
from meshlab.review.upgrade.imported_settings import find_settings
from meshlab.review.upgrade.interface import ChangeImpact, VendorChange

_EXTRA_ARGS_PREFIX = "cluster.etcd.extraArgs."
_UNKNOWN_FLAG_REASON = (
    "etcd exits on unknown flags, so each control-plane node that you upgrade loses its etcd member."
)
_WAIT_FOR_SNAPSHOT_ADVICE = (
    " If you just upgraded from 3.5, wait until each member has saved a Raft snapshot (10,000 entries): 3.7.1 panics "
    "on log entries written by 3.5."
)
"""Observed with 3.5.36, 3.6.16 and 3.7.1; see docs/operations.md."""


def _match_etcd_older_than(minimum: Version) -> Callable[[Topology], ChangeImpact | None]:
    """Return a check for an etcd that needs a patch upgrade before it can move to the next minor release."""

    def check(topology: Topology) -> ChangeImpact | None:
        current_version = resolve_etcd_version(topology)
        talos = parse_version(topology.versions.talos)
        if not current_version or current_version >= minimum[: len(current_version)]:
            return None
        is_pinned = bool(topology.versions.etcd)
        evidence = f"etcd {format_version(current_version)}" + (
            "" if is_pinned else f", bundled with Talos {format_version(talos)}"
        )
        members = tuple(voter for group in find_etcd_groups(topology) for voter in group.voters)
        return ChangeImpact(
            members,
            f"versions: {evidence}",
            prerequisite=minimum if is_pinned else find_talos_patch_with_etcd(talos, minimum),
        )

    return check


def _find_etcd(topology: Topology) -> ChangeImpact | None:
    groups = find_etcd_groups(topology)
    return (
        ChangeImpact(tuple(g.name for g in groups), f"raft-groups {groups[0].name}: engine etcd")
        if groups
        else None
    )


CHANGES = (
    VendorChange(
        "etcd-members-that-come-back",
        "etcd",
        (3, 6),
        "warning",
        "previously removed etcd members can reappear and break the quorum of {parts}",
        "https://etcd.io/blog/2025/zombie_members_upgrade/",
        "etcd 3.6 reads membership from a different store than 3.5, and they can disagree. 3.5.26 fixes this.",
        "First upgrade all members to etcd 3.5.26 or later (Talos 1.10.9) and wait until they are healthy.",
        _match_etcd_older_than((3, 5, 26)),
    ),
    VendorChange(
        "etcd-arguments-of-v2-gone",
        "etcd",
        (3, 6),
        "error",
        "etcd will not start on {parts}: the configured v2 and proxy flags were removed",
        "https://etcd.io/docs/v3.6/upgrades/upgrade_3_6/#flags-removed",
        _UNKNOWN_FLAG_REASON,
        "First check for v2 data with `etcdutl check v2store` (etcd 3.5.32), then remove the flags from "
        "`cluster.etcd.extraArgs`.",
        lambda topology: find_settings(
            topology,
            *(
                _EXTRA_ARGS_PREFIX + name
                for name in ("enable-v2", "experimental-enable-v2v3", "proxy", "proxy-*")
            ),
        ),
    ),
    VendorChange(
        "etcd-too-old-for-a-rolling-upgrade",
        "etcd",
        (3, 7),
        "warning",
        "the etcd version of {parts} is too old for a rolling upgrade to 3.7",
        "https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/#update-36",
        "Members older than 3.6.11 may be incompatible with 3.7 members during the upgrade.",
        "First upgrade all members to etcd 3.6.11 or later (Talos 1.12.8 or 1.13.1).",
        _match_etcd_older_than((3, 6, 11)),
    ),
    VendorChange(
        "etcd-experimental-arguments-gone",
        "etcd",
        (3, 7),
        "error",
        "etcd will not start on {parts}: all --experimental-* flags were removed",
        "https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/#flags-removed",
        _UNKNOWN_FLAG_REASON,
        "While still on etcd 3.6, drop the `experimental-` prefix from each flag or use the equivalent feature gate.",
        lambda topology: find_settings(topology, f"{_EXTRA_ARGS_PREFIX}experimental-*"),
    ),
    *(
        VendorChange(
            f"etcd-{minor.replace('.', '-')}-for-good",
            "etcd",
            parse_version(minor),
            "info",
            f"once all members of {{parts}} run etcd {minor}, reinstalling the old version cannot roll back",
            f"https://etcd.io/docs/v{minor}/upgrades/upgrade_{minor.replace('.', '_')}/#rollback",
            "etcd's storage format changes when the last member is upgraded. Until then you can roll back.",
            "First back up etcd: in Omni if it manages the cluster, otherwise with `talosctl etcd snapshot`."
            + (_WAIT_FOR_SNAPSHOT_ADVICE if minor == "3.7" else ""),
            _find_etcd,
        )
        for minor in ("3.6", "3.7")
    ),
)
