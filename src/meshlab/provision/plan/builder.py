"""`PlanBuilder`, which collects steps while a plan is being built.

Each system (AWS, Omni, Talos, Kubernetes, Vault) adds its steps with `add`, passing the ids of their prerequisites.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Literal

from meshlab.live.target import Target
from meshlab.model import Machine, MeshlabError, Topology, Workload
from meshlab.model.assumptions.observed import without_observed_hardware
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.data_loss import DataLoss
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.step import Step, StepOperation

MIB = 2**20
Mode = Literal["direct", "omni"]
"""Who configures the machines: meshlab, directly through the Talos API, or Omni."""


class CannotPlan(MeshlabError):
    """The spec or the cluster's state does not allow the requested plan. The message suggests a fix."""


@dataclass
class PlanBuilder:
    """The steps of a plan under construction, with the topology, target and options that they share."""

    topology: Topology
    target: Target
    steps: list[Step] = field(default_factory=list)
    left_out: tuple[str, ...] = ()
    """Unreachable machines that a destroy leaves untouched."""
    vault_snapshots: tuple[str, ...] = ()
    """The stored Vault snapshots. A destroy keeps the seal key that is needed to restore them."""
    mode: Mode = "direct"
    edits: dict[str, tuple[FieldDiff, ...]] = field(default_factory=dict)
    """The changes that maintenance steps will make, by step id, if they are known in advance."""

    completed_steps: frozenset[str] = frozenset()
    """The steps that have completed since the cluster was last destroyed. An existing cluster keeps their results."""
    cache: dict[Any, Any] = field(default_factory=dict, repr=False, compare=False)
    """Inputs that several steps need and that are read once, such as patch files."""
    losses: list[DataLoss] = field(default_factory=list)
    """The data that steps erase without wiping a machine."""
    report_only: bool = False
    """Whether the plan only reports differences, so that none of them is a reason to refuse it."""
    initial_talos_version: str = ""
    """The Talos version that Omni created the cluster with, if it was read."""
    only_workloads: bool = False
    """Whether the plan leaves the machines and their firewalls as they are."""

    def __post_init__(self) -> None:
        self.topology = without_observed_hardware(self.topology)

    def add(
        self,
        id: str,
        operation: StepOperation | str,
        title: str,
        why: str,
        duration: StepDuration,
        *more_needs: str,
        needs: Iterable[str] = (),
        **more: Any,
    ) -> str:
        """Add a step and return its id. Its system defaults to the one that the id names.

        `needs` and `more_needs` list the ids of its prerequisites, and `more` sets further fields of `Step`.
        """
        system = more.pop("system", None) or step_ids.get_system(id)
        if not isinstance(operation, str):
            more["settings"] = operation.to_settings()
            more.setdefault("cost", operation.estimate_cost(self.topology))
            operation = operation.name
        self.steps.append(
            Step(
                id=id,
                system=system,
                title=title,
                why=why,
                operation=operation,
                needs=tuple(dict.fromkeys([*more_needs, *needs])),
                duration=duration.for_target(self.target),
                **more,
            )
        )
        return id

    @property
    def omni_layout_version(self) -> str:
        """The Talos version in whose layout Omni generates the machine configs; empty in direct mode."""
        return (self.initial_talos_version or self.topology.versions.talos) if self.mode == "omni" else ""

    @property
    def leaf_steps(self) -> list[str]:
        """The steps that have no dependents yet."""
        needed = {need for step in self.steps for need in step.needs}
        return [step.id for step in self.steps if step.id not in needed]

    @property
    def cloud_machines(self) -> tuple[Machine, ...]:
        """The machines that are EC2 instances."""
        regions = {site.name for site in self.topology.sites if site.place == "aws-region"}
        return tuple(machine for machine in self.topology.machines if machine.site in regions)

    def get_launch_steps(self, machine: Machine) -> tuple[str, ...]:
        """Return the steps that start an EC2 machine and assign its addresses. Other machines have none."""
        if machine not in self.cloud_machines:
            return ()
        return ("aws/running", *([f"aws/address-{machine.name}"] if machine.elastic_ip else []))

    @property
    def control_plane(self) -> list[str]:
        """The addresses of the control-plane machines, in the order of the spec."""
        return [machine.address for machine in self.topology.control_plane]

    def find_vault(self) -> Workload | None:
        return next((workload for workload in self.topology.workloads if workload.role == "vault"), None)

    def list_chain_workloads(self) -> tuple[Workload, ...]:
        return tuple(workload for workload in self.topology.workloads if workload.is_blockchain)
