"""What a new real cluster must have, unless its spec accepts the risk: backups, enforced policies, a pod MTU that fits.

A plan and an export's `operate.sh` each know when a cluster is new. Neither refuses one that runs.
"""

from collections.abc import Iterator

from meshlab.live.checks import CheckResult
from meshlab.model import Topology
from meshlab.provision.connectivity import find_oversized_pod_mtu
from meshlab.provision.systems.backups import explain_backup_refusal
from meshlab.provision.systems.kubernetes.network_policies import check_enforcement


def check_pod_network(topology: Topology) -> Iterator[CheckResult]:
    """Yield a failure for each safeguard that the pod network lacks."""
    yield from check_enforcement(topology)
    if finding := find_oversized_pod_mtu(topology):
        yield CheckResult("spec.pod-mtu", "fail", finding.message, finding.fix)


def explain_missing_safeguards(topology: Topology, mode: str | None) -> list[str]:
    """Return each reason to refuse a new cluster, with its remedy and the risk to accept instead."""
    reasons = [f"{result.detail}. {result.fix}" for result in check_pod_network(topology)]
    return list(filter(None, [explain_backup_refusal(topology, mode), *reasons]))
