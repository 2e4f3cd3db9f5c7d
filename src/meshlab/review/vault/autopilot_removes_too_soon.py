"""An autopilot that removes a voter which only reboots makes the next loss the last."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import Machine
from meshlab.model.topology import Topology
from meshlab.model.units import duration
from meshlab.review.interface import Finding, stated

SOURCES = (
    "https://developer.hashicorp.com/vault/docs/concepts/integrated-storage/autopilot",
    "https://github.com/hashicorp/vault/pull/22040",
)


def look(topology: Topology) -> Iterator[Finding]:
    for group in topology.raft_groups:
        voters = [topology.machine(name) for name in group.voters if name in topology]
        if not group.dead_server_after or not voters or not stated(group, "dead-server-after"):
            continue
        away, slowest = max((_away(machine), machine.name) for machine in voters)
        if group.dead_server_after >= away:
            continue
        yield Finding(
            "autopilot-removes-too-soon",
            "warning",
            (group.name, slowest),
            f"{group.name} removes voters unreachable for {duration(group.dead_server_after)}, but {slowest} can take "
            f"{duration(away)} to recover",
            "After autopilot's dead-server cleanup, a returning pod must be wiped before it can rejoin. Until then, "
            "the group tolerates fewer failures.",
            f"raft-groups {group.name}: dead-server-after; machines {slowest}: boot, repair",
            "Set dead_server_last_contact_threshold to 24h (the default) and min_quorum to 3.",
        )


def _away(machine: Machine) -> float:
    """Seconds that a machine is away for a reboot, or for an ordinary repair."""
    repair = machine.reliability.repair.quantile(0.5) if machine.reliability else 0.0
    return max(machine.boot.quantile(0.99), repair)
