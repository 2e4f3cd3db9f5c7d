"""The components of a cluster, as frozen dataclasses. Each has a name that is unique in its topology."""

from meshlab.model.components.base import AssumedValue, Component, Reliability, is_specified
from meshlab.model.components.machines import Disk, Host, Machine, MachineGroup, Medium
from meshlab.model.components.network import (
    Discovery,
    DrawnEdge,
    EgressRule,
    Firewall,
    FirewallRule,
    Link,
    LoadBalancer,
    Overlay,
)
from meshlab.model.components.places import Site, Uplink, Zone
from meshlab.model.components.services import Kms, Orchestrator, RaftGroup, Registry, Service
from meshlab.model.components.settings import ControlPlane, Networks, Tables, Versions
from meshlab.model.components.workload import Application, Controller, Workload
from meshlab.model.constraints import DisruptionBudget

__all__ = [
    "Application",
    "AssumedValue",
    "Component",
    "ControlPlane",
    "Controller",
    "Discovery",
    "Disk",
    "DisruptionBudget",
    "DrawnEdge",
    "EgressRule",
    "Firewall",
    "FirewallRule",
    "Host",
    "Kms",
    "Link",
    "LoadBalancer",
    "Machine",
    "MachineGroup",
    "Medium",
    "Networks",
    "Orchestrator",
    "Overlay",
    "RaftGroup",
    "Registry",
    "Reliability",
    "Service",
    "Site",
    "Tables",
    "Uplink",
    "Versions",
    "Workload",
    "Zone",
    "is_specified",
]
