"""Breaking changes in etcd releases, whether etcd is pinned or bundled with Talos."""

from collections.abc import Callable
from functools import partial

from meshlab.model.topology import Topology
from meshlab.review.compatibility import Version, format_version, parse_version
from meshlab.review.raft_groups import find_etcd_groups
from meshlab.review.upgrade.bundled_etcd import find_talos_patch_with_etcd, resolve_etcd_version
from meshlab.review.upgrade.imported_settings import ETCD_ARGUMENTS, match_settings
from meshlab.review.upgrade.interface import ChangeImpact, VendorChange, build_impact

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
    return build_impact(groups, f"raft-groups {groups[0].name}: engine etcd") if groups else None


_change = partial(VendorChange, "etcd")
CHANGES = (
    _change(
        "etcd-members-that-come-back",
        (3, 6),
        "warning",
        "previously removed etcd members can reappear and break the quorum of {parts}",
        "https://etcd.io/blog/2025/zombie_members_upgrade/",
        "etcd 3.6 reads membership from a different store than 3.5, and they can disagree. 3.5.26 fixes this.",
        "First upgrade all members to etcd 3.5.26 or later (Talos 1.10.9) and wait until they are healthy.",
        _match_etcd_older_than((3, 5, 26)),
    ),
    _change(
        "etcd-arguments-of-v2-gone",
        (3, 6),
        "error",
        "etcd will not start on {parts}: the configured v2 and proxy flags were removed",
        "https://etcd.io/docs/v3.6/upgrades/upgrade_3_6/#flags-removed",
        _UNKNOWN_FLAG_REASON,
        "First check for v2 data with `etcdutl check v2store` (etcd 3.5.32), then remove the flags from "
        "`cluster.etcd.extraArgs`.",
        match_settings("enable-v2", "experimental-enable-v2v3", "proxy", "proxy-*", below=ETCD_ARGUMENTS),
    ),
    _change(
        "etcd-too-old-for-a-rolling-upgrade",
        (3, 7),
        "warning",
        "the etcd version of {parts} is too old for a rolling upgrade to 3.7",
        "https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/#update-36",
        "Members older than 3.6.11 may be incompatible with 3.7 members during the upgrade.",
        "First upgrade all members to etcd 3.6.11 or later (Talos 1.12.8 or 1.13.1).",
        _match_etcd_older_than((3, 6, 11)),
    ),
    _change(
        "etcd-experimental-arguments-gone",
        (3, 7),
        "error",
        "etcd will not start on {parts}: all --experimental-* flags were removed",
        "https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/#flags-removed",
        _UNKNOWN_FLAG_REASON,
        "While still on etcd 3.6, drop the `experimental-` prefix from each flag or use the equivalent feature gate.",
        match_settings("experimental-*", below=ETCD_ARGUMENTS),
    ),
    *(
        _change(
            f"etcd-{minor.replace('.', '-')}-for-good",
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
