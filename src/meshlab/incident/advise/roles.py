"""Fit the advice about a machine to what it runs. Advice stays general if the evidence does not show that."""

from dataclasses import replace
from typing import Any

from meshlab.importers.snapshot import Snapshot
from meshlab.incident.catalogue.interface import FaultDefinition
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.detect.vault.pods import find_vault_pod, is_vault_pod
from meshlab.incident.graph.objects import CONTROL_PLANE_LABELS
from meshlab.incident.store.topology import is_derived
from meshlab.model import Topology

Replacements = dict[str, dict[str, Any]]
"""For each fault, the fields that replace those of its advice."""

_PODS_WAIT = "pods that use its local volumes cannot move to another node"
_WITHOUT_UNSEALING: Replacements = {
    "machine-lost": {"do": "restore power or connectivity to {component}"},
    "machine-restarted": {"do": "find out why it rebooted", "why": "a reboot restarts all of its pods"},
    "kubelet-away": {"why": "its pods keep running but are not restarted; after 5 minutes they are evicted"},
}
_WITHOUT_ETCD: Replacements = {
    "machine-lost": {"never": "do not restart another Vault server in the meantime"},
    "place-lost": {"never": "do not restart a Vault server elsewhere"},
    "terminated-by-asg": {"do": "suspend AZRebalance, ReplaceUnhealthy and Terminate", "destructive": ""},
    "terminated-by-aws": {"destructive": ""},
    "terminated-by-person": {"destructive": ""},
}
_WITHOUT_VOTE: Replacements = {
    "machine-lost": {"why": _PODS_WAIT, "never": ""},
    "place-lost": {
        "do": "check the power and uplinks of {component}, or its provider's status page",
        "never": "",
    },
    "instance-impaired": {"never": ""},
    "terminated-by-asg": {
        "do": "check why the group terminated {component}, and that its replacement has joined the cluster",
        "why": _PODS_WAIT,
        "never": "",
    },
    "terminated-by-aws": {"why": _PODS_WAIT},
    "terminated-by-person": {"why": _PODS_WAIT},
}


def adapt_to_role(
    fault: FaultDefinition, name: str, evidence: Evidence, snapshot: Snapshot
) -> FaultDefinition:
    """Return a built-in fault without the advice on etcd and Vault that does not apply to a machine, zone or site."""
    if not fault.group:
        return fault
    runs_etcd, runs_vault = _find_roles(name, evidence, snapshot)
    seals = {workload.seal for workload in evidence.topology.workloads if workload.role == "vault"}
    unseals_itself = evidence.has_spec and seals == {"awskms"}
    advice = fault.advice
    for applies, replacements in (
        (unseals_itself or not runs_vault, _WITHOUT_UNSEALING),
        (not runs_etcd, _WITHOUT_ETCD),
        (not (runs_etcd or runs_vault), _WITHOUT_VOTE),
    ):
        if applies:
            advice = replace(advice, **replacements.get(fault.id, {}))
    return replace(fault, advice=advice)


def _find_roles(name: str, evidence: Evidence, snapshot: Snapshot) -> tuple[bool, bool]:
    """Return whether a component may run an etcd member, and whether it may run a Vault server."""
    topology = evidence.topology
    has_vault_pod = bool(find_vault_pod(evidence, name)) or any(
        pod.node in ("", name) and is_vault_pod(pod.name) for pod in snapshot.get_records("Pod")
    )
    machines = [
        machine for machine in topology.machines if name in (machine.name, machine.zone, machine.site)
    ]
    if machines and (evidence.has_spec or is_derived(topology)):
        runs_etcd = any(machine.role == "control-plane" for machine in machines)
        hosts = _list_vault_hosts(topology)
        is_host = any(machine.name in hosts for machine in machines)
        return runs_etcd, has_vault_pod or is_host or (runs_etcd and is_derived(topology))
    nodes = snapshot.get_records("Node")
    workers = [node.name for node in nodes if node.labels.keys().isdisjoint(CONTROL_PLANE_LABELS)]
    if name in workers and len(workers) < len(nodes):
        return False, has_vault_pod
    return True, True


def _list_vault_hosts(topology: Topology) -> set[str]:
    vaults = [workload for workload in topology.workloads if workload.role == "vault"]
    voters = {voter for group in topology.raft_groups if group.engine != "etcd" for voter in group.voters}
    return voters.union(*(workload.machines for workload in vaults))
