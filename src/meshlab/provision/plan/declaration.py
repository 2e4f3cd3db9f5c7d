"""What a step needs and does, in typed fields.

A step stores its arguments as JSON, and approvals are bound to the hash of that JSON. The declaration is therefore
read from the stored form and never saved, so a plan of any release has one and keeps its hash.

Each operation's class declares its own steps (`Operation.declare`). Guards, summaries and prompts read
`Step.declaration`. A fact that only one kind of operation has stays a field of its class (`Operation.find_in`).
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.machine_settings import PlannedNode
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.traits import Trait

NodeAction = Literal["", "drain", "uncordon", "delete"]

CLUSTER_UID = "cluster_uid"
"""The setting that ties a step to a cluster that meshlab does not own."""


@dataclass(frozen=True)
class ServiceOutage:
    """The predicted effect on a chain's Service of stopping one of its serving replicas.

    Attributes
    ----------
    replicas, required
        The number of replicas that the Service has, and that it needs to serve.
    seconds
        The time with too few replicas; 0 if enough remain.
    lasting
        Whether the Service stays down.
    """

    workload: str
    replicas: int
    required: int = setting(default=1, always=True)
    seconds: float = setting(default=0.0, always=True)
    lasting: bool = setting(default=False, always=True)


@dataclass(frozen=True)
class ReplicaGuard:
    """The replicas that must follow the head before a step stops or erases another one.

    Attributes
    ----------
    spares, needed
        The replicas that can take its requests, and how many of them must serve.
    copies
        The replicas with the same data, of which one must serve. None if the step erases nothing, and in the plans
        of earlier releases, whose spares were the copies.
    last_copy
        The name with which an approval gives up the data if there is no copy.
    """

    spares: tuple[str, ...] = setting(default=(), always=True)
    needed: int = setting(default=0, always=True)
    copies: tuple[str, ...] | None = None
    last_copy: str = ""


@dataclass(frozen=True)
class ReplicaChange:
    """The chain replica that a step changes, the replicas that it waits for first, and the effect on their Service."""

    name: str = ""
    guard: ReplicaGuard = ReplicaGuard()
    outage: ServiceOutage | None = None


@dataclass(frozen=True)
class ConfigChange:
    """The machine configs that a step writes.

    Attributes
    ----------
    nodes
        The settings of the machines whose configs it writes.
    install_disks
        By machine, the disk that is overwritten if the machine is not in the cluster yet.
    is_unchecked
        Whether the change that it makes to machine configs could not be compared with the running ones.
    """

    nodes: tuple[PlannedNode, ...] = ()
    install_disks: Mapping[str, str] = field(default_factory=dict)
    is_unchecked: bool = False


@dataclass(frozen=True)
class Disruption:
    """How a step takes running machines out of service.

    Attributes
    ----------
    reboots
        Whether it reboots a running machine: on request, or to apply a change of its config or instance type.
    upgrades
        ``talos`` or ``kubernetes``, if it upgrades that software.
    drains
        Whether its machines are drained first, by the step itself or by Omni.
    node_action
        What it does to the Node of its machine.
    """

    reboots: bool = False
    upgrades: str = ""
    drains: bool = False
    node_action: NodeAction = ""


@dataclass(frozen=True, kw_only=True)
class Declaration:
    """The needs and effects of a step that runs. The plan's action says whether it runs, and `Step.cost` what it costs.

    Attributes
    ----------
    systems
        The systems that it calls: ``aws``, ``omni``, ``talos``, ``kubernetes`` or ``vault``.
    traits
        The properties of its operation.
    issues_credentials
        The system whose credentials it issues for the steps after it.
    cluster_uid
        In a plan of workloads only, the UID of the ``kube-system`` namespace of the one cluster that it may change.
    machines
        The machines that it acts on or waits for, by name.
    address
        The address of its one machine. Some steps name a machine only by its address.
    launched_by
        The steps that launch that machine. Without any, the user boots it.
    creates, changes, deletes
        The resource that it creates if that is missing, changes if it differs, or deletes.
    restarts
        The running machines, serving replicas, Vault pods and Kubernetes components that it restarts or stops.
    erases
        The data and keys that it discards. It includes `config.install_disks`.
    destroys
        The kind of the most that it can destroy; None for a wait.
    baseline_machines
        The machines whose workloads it records for the application guard.
    rollback
        How to return to the previous version of a replica if this wait for the new one fails.
    """

    systems: tuple[str, ...] = ()
    traits: Trait = Trait.NONE
    issues_credentials: str = ""
    cluster_uid: str = ""
    machines: tuple[str, ...] = ()
    address: str = ""
    launched_by: tuple[str, ...] = ()
    creates: tuple[str, ...] = ()
    changes: tuple[str, ...] = ()
    deletes: tuple[str, ...] = ()
    restarts: tuple[str, ...] = ()
    erases: tuple[str, ...] = ()
    destroys: Destroys | None = None
    baseline_machines: tuple[str, ...] = ()
    rollback: str = ""
    config: ConfigChange = ConfigChange()
    disruption: Disruption = Disruption()
    replica: ReplicaChange = ReplicaChange()

    @property
    def machine(self) -> str:
        """The name of its one machine; empty if it has none or several."""
        return self.machines[0] if len(self.machines) == 1 else ""


@dataclass(frozen=True)
class Goal:
    """What a step wants, as text that is the same in a stored plan.

    It `is_complete` if it is sent as it is, as a manifest is. A machine config is generated from it when the step runs.
    """

    text: str
    is_complete: bool
