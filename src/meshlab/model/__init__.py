"""The cluster model that every other package builds on, and the spec that describes it.

Start with `components` and `topology` (a cluster's structure) and `timeline` (its history). `spec` reads and
writes the YAML spec, `chains` describes chain replicas, and `scheduling` places pods.
"""

from meshlab.base.distribution import Distribution, Estimate
from meshlab.base.errors import CheckFailed, InputError, LiveError, MeshlabError, Problem
from meshlab.model.components import (
    Component,
    Discovery,
    Disk,
    EgressRule,
    Firewall,
    FirewallRule,
    Host,
    Link,
    Machine,
    MachineGroup,
    Orchestrator,
    Overlay,
    RaftGroup,
    Reliability,
    Service,
    Site,
    Versions,
    Workload,
    Zone,
)
from meshlab.model.states import SERVICES, State
from meshlab.model.timeline import Event, Interval, IntervalBuilder, Series, Timeline
from meshlab.model.topology import Topology, UnknownComponent

__all__ = [
    "SERVICES",
    "CheckFailed",
    "Component",
    "Discovery",
    "Disk",
    "Distribution",
    "EgressRule",
    "Estimate",
    "Event",
    "Firewall",
    "FirewallRule",
    "Host",
    "InputError",
    "Interval",
    "IntervalBuilder",
    "Link",
    "LiveError",
    "Machine",
    "MachineGroup",
    "MeshlabError",
    "Orchestrator",
    "Overlay",
    "Problem",
    "RaftGroup",
    "Reliability",
    "Series",
    "Service",
    "Site",
    "State",
    "Timeline",
    "Topology",
    "UnknownComponent",
    "Versions",
    "Workload",
    "Zone",
]
