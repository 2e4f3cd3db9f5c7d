"""Without pre-vote, a member that comes back from a lost link deposes a leader that is well."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import RaftGroup
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated
from meshlab.review.versions.compatibility import image, span, written

SOURCES = (
    "https://github.com/hashicorp/raft/pull/530",
    "https://github.com/hashicorp/vault/pull/28218",
    "https://blog.cloudflare.com/a-byzantine-failure-in-the-real-world/",
)


def look(topology: Topology) -> Iterator[Finding]:
    for group in topology.raft_groups:
        reason = "" if group.prevote else "prevote false"
        reason = reason or _old_vault(topology, group)
        if not reason or len(group.voters) < 2:
            continue
        yield Finding(
            "raft-without-pre-vote",
            "warning",
            (group.name, *group.voters),
            f"{group.name} runs without Raft pre-vote: {reason}",
            "Without pre-vote, a partitioned member keeps raising its Raft term, and forces a "
            "healthy leader to step down when it returns. "
            "One bad link out of three can prevent stable leadership.",
            f"raft-groups {group.name}: {reason}",
            "Use a version with pre-vote enabled: OpenBao 2.1+, Vault 1.18+ or etcd 3.5+.",
        )


def _old_vault(topology: Topology, group: RaftGroup) -> str:
    """The image of a Vault that is older than pre-vote, and since when there is one."""
    for workload in topology.workloads:
        name, version = image(workload.image)
        row = span("pre-vote", name)
        if (
            workload.group == group.name
            and row
            and version
            and not row.has(version)
            and stated(workload, "image")
        ):
            return f"{workload.image} is older than {name} {written(row.lowest)}"
    return ""
