"""Resolve the component names in a step's effects to the components of a cluster.

An effect states that a step changes a component's state, for example by rebooting it. Stored plans refer to
Raft groups, services and blockchain nodes by generic names (``etcd``, ``mesh``, ``solana``), which the spec may
not use.
"""

from dataclasses import replace

from meshlab.model import Service, Topology
from meshlab.provision.plan.step import Effect, Step

KUBERNETES_CA_RESTARTS = ("the API servers", "the kubelets")
"""What restarts when the Kubernetes CAs in the machine configs change."""

_ENGINES = {"etcd": "etcd", "vault": "hashicorp"}
_SERVICE_ROLES = {"kubernetes-api": "api", "mesh": "mesh"}


def resolve_components(name: str, topology: Topology) -> list[str]:
    """Return the names of the components that an effect's `name` refers to; empty if the cluster has none."""
    if name in topology:
        return [name]
    if name in _ENGINES:
        return [group.name for group in topology.raft_groups if group.engine == _ENGINES[name]]
    if name in _SERVICE_ROLES:
        return [
            service.name
            for service in topology.get_components(Service)
            if service.role == _SERVICE_ROLES[name]
        ]
    return [workload.name for workload in topology.workloads if workload.role == name]


def resolve_effects(step: Step, topology: Topology) -> list[Effect]:
    """Return a step's effects with the component names used in the spec."""
    return [
        replace(effect, component=name)
        for effect in step.effects
        for name in resolve_components(effect.component, topology)
    ]
