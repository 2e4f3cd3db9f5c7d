"""A node that is killed while it writes its database out has to mend it, or to sync anew."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.profiles import PROFILES
from meshlab.model.topology import Topology
from meshlab.model.units import duration
from meshlab.review.interface import Finding, stated

SOURCES = (
    "https://github.com/ethereum/go-ethereum/issues/24416",
    "https://gist.github.com/yorickdowne/27d4a96174562377d86e4df5d8de654f",
    "https://github.com/hashicorp/vault-helm/blob/v0.34.1/values.yaml",
)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in topology.workloads:
        needs = PROFILES[workload.role].shutdown
        if (
            not workload.grace_period
            or workload.grace_period >= needs
            or not stated(workload, "grace-period")
        ):
            continue
        yield Finding(
            "grace-too-short",
            "warning",
            (workload.name,),
            f"{workload.name} has a termination grace period of {duration(workload.grace_period)}, but may need "
            f"{duration(needs)} to stop",
            "Blockchain clients flush gigabytes of state on SIGTERM. If killed first, they restart with a corrupt "
            "database that takes hours to repair.",
            f"workloads {workload.name}: grace-period {duration(workload.grace_period)}",
            f"Set terminationGracePeriodSeconds and the drain timeout to at least {needs:.0f} s.",
        )
