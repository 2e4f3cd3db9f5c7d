"""Select the spec's node labels and taints that a machine config can set.

Talos updates a worker's Node with the kubelet's credentials, so the NodeRestriction admission plugin applies.
One forbidden label blocks the whole update (Talos 1.13.9, ``controllers/k8s/node_apply.go``).
"""

import re

from meshlab.model import Machine, Topology
from meshlab.model.assumptions.observed import without_observed_values

_RESERVED_LABEL_PATTERN = re.compile(r"(?:[^/]*\.)?(?:kubernetes|k8s)\.io/")
_KUBELET_LABEL_PATTERN = re.compile(
    r"(?:[^/]*\.)?(?:node|kubelet)\.kubernetes\.io/|(?:topology|failure-domain\.beta)\.kubernetes\.io/(?:zone|region)$"
)
_SYSTEM_LABEL_PATTERN = re.compile(
    r"node-role\.kubernetes\.io/|(?:beta\.)?kubernetes\.io/(?:hostname|os|arch)$"
)
_SYSTEM_TAINT_PREFIXES = ("node.kubernetes.io/", "node.cloudprovider.kubernetes.io/")


def select_labels(machine: Machine) -> dict[str, str]:
    """Return the labels that go into ``machine.nodeLabels``."""
    return {
        key: value
        for key, value in without_observed_values(machine).labels
        if not _SYSTEM_LABEL_PATTERN.match(key)
        and (
            machine.role == "control-plane"
            or not _RESERVED_LABEL_PATTERN.match(key)
            or _KUBELET_LABEL_PATTERN.match(key)
        )
    }


def select_taints(machine: Machine, topology: Topology) -> list[str]:
    """Return the taints that go into the machine config, one per key.

    Generated manifests do not carry the spec's tolerations, so a node that hosts one gets no taint that repels pods.
    """
    hosts_workload = any(machine.name in workload.machines for workload in topology.workloads)
    by_key = {
        re.split("[=:]", taint)[0]: taint
        for taint in without_observed_values(machine).taints
        if not taint.startswith(_SYSTEM_TAINT_PREFIXES)
        and (not hosts_workload or taint.endswith(":PreferNoSchedule"))
    }
    return list(by_key.values())
