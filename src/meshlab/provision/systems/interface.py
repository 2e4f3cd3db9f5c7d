"""The interfaces that each provisioned system implements: operations, plan steps and verification checks."""

import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, is_dataclass, replace
from typing import Any, ClassVar, Self

from meshlab.base.messages.sanitize import join_truncated
from meshlab.live import yaml_text
from meshlab.model import Topology
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.declaration import Declaration, Disruption, Goal
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Probe, Result, StepFailed, Unreachable
from meshlab.provision.plan.settings import read_settings, write_settings
from meshlab.provision.plan.step import Cost, Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.permissions import Permission
from meshlab.provision.systems.retries import tolerate_transient_errors

_DATA_OF_MACHINE = {
    Destroys.EPHEMERAL: "the EPHEMERAL volume of {}",
    Destroys.SYSTEM_VOLUMES: "the STATE and EPHEMERAL volumes of {}",
    Destroys.MACHINE: "all data on {}",
}

_ROLLOUT_SETTINGS = frozenset({"may_reboot", "unchecked", "keeps_type", "omni_rollout", "held"})
"""The settings that say how a change reaches running machines, and not what it is."""


def format_unowned_message(resources: Iterable[LiveResource]) -> str:
    """Return the error message for resources that are not owned, including how to proceed."""
    names = join_truncated(dict.fromkeys(map(str, resources)))
    return (
        f"refusing to touch what this meshlab state did not create or adopt: {names}."
        " If meshlab created it, use that state's target or restore its backup. To take it over, run"
        " `meshlab apply SPEC --adopt` (Python: plan(adopt=True)). Otherwise check the credentials, or rename the"
        " cluster or the resource"
    )


def require_owned(resources: Iterable[LiveResource]) -> None:
    """Raise `StepFailed` unless the local journal or secret store shows that meshlab created or adopted them all."""
    if unowned := [resource for resource in resources if not resource.owned]:
        raise StepFailed(format_unowned_message(unowned), "needs-you")


class Operation(ABC):
    """One kind of resource or operation. A subclass is a dataclass, whose fields a plan stores as a step's settings.

    The class owns all that follows from those fields: how the step is previewed (`render`), compared with live state
    (`probe`), applied (`perform`, `undo`), declared to the guards (`declare`), priced, exported and permitted.

    ``repeatable``: calling `perform` again after an unknown outcome is harmless, because the call carries
    the same client token or is idempotent by nature. Where it is False, the outcome is probed first.
    """

    name: ClassVar[str]
    """The name by which `Step.operation` refers to this class, such as ``aws.vpc``."""
    repeatable: ClassVar[bool] = False
    eventually_consistent: ClassVar[bool] = False
    """Whether a probe right after a change may still see the old state, as AWS reads do."""
    bootstraps_engine: ClassVar[str] = ""
    """The engine of the Raft group that this operation bootstraps; empty if there is none."""
    marks_resources: ClassVar[bool] = False
    """Whether new resources are tagged with meshlab's owner id. If so, the id is journaled before they are created."""
    systems: ClassVar[tuple[str, ...]] = ()
    """The systems that it calls; see `Declaration.systems`."""
    changed_systems: ClassVar[tuple[str, ...] | None] = None
    """The systems through which it changes the cluster, if they are not its `systems`."""
    issues_credentials: ClassVar[str] = ""
    """The system whose credentials it issues for the steps after it."""
    traits: ClassVar[Trait] = Trait.NONE
    restarts_machines: ClassVar[bool] = False
    always_restarts: ClassVar[tuple[str, ...]] = ()
    """What every step restarts, if that is not its machines."""
    always_erases: ClassVar[tuple[str, ...]] = ()
    """What every step erases, if that is not a volume of its machines."""
    disruption: ClassVar[Disruption] = Disruption()
    destroys: ClassVar[Destroys | None] = None
    """The most that `perform` can destroy. Only a wait leaves this None."""
    destroys_when_undone: ClassVar[Destroys | None] = None
    """The most that `undo` can destroy; None if the operation has no `undo`."""

    step: Step
    """The step that `from_step` read. An operation that is being added to a plan has none yet."""

    def __init__(self, step: Step | None = None) -> None:
        if step is not None:
            self.step = step

    @classmethod
    def from_step(cls, step: Step) -> Self:
        """Return the operation with the settings of a step, which any release may have stored."""
        has_fields: bool = is_dataclass(cls)
        if not has_fields:
            return cls(step)
        operation = read_settings(cls, step.settings)
        operation.step = step
        return operation

    @classmethod
    def find_in(cls, steps: Iterable[Step]) -> list[Self]:
        """Return the operations of those steps that run this class."""
        return [cls.from_step(step) for step in steps if step.runs(cls)]

    def to_settings(self) -> dict[str, Any]:
        """Return the fields as a plan stores them."""
        return write_settings(self)

    def list_machines(self) -> tuple[str, ...]:
        """Return the names of the machines that the step acts on or waits for."""
        return ()

    def name_resource(self) -> str:
        """Return the resource that the step manages, such as "VPC 10.0.0.0/16"; empty if it has none of its own."""
        return ""

    def declare(self) -> Declaration:
        """Return what the step needs and does. A subclass adds to this with `dataclasses.replace`."""
        machines = self.list_machines()
        resource_name = self.name_resource()
        resource = (resource_name,) if resource_name else ()
        removes = self.step.intent == "remove"
        destroys = self.destroys_when_undone if removes else self.destroys
        only_reads = destroys is None or self.step.intent == "check"
        written = () if only_reads else resource or machines
        erases = self.always_erases
        if destroys in _DATA_OF_MACHINE:
            erases = tuple(_DATA_OF_MACHINE[destroys].format(machine) for machine in machines)
        declaration = Declaration(
            systems=self.systems,
            traits=self.traits,
            issues_credentials=self.issues_credentials,
            machines=machines,
            destroys=destroys,
            restarts=machines if self.restarts_machines else self.always_restarts,
            erases=erases,
            disruption=self.disruption,
        )
        if removes:
            return replace(declaration, deletes=written)
        return replace(declaration, creates=resource, changes=written)

    def describe_goal(self) -> Goal:
        """Return what the step wants, for a comparison with the same step of another plan."""
        wanted = {key: value for key, value in self.step.settings.items() if key not in _ROLLOUT_SETTINGS}
        return Goal(json.dumps(wanted, sort_keys=True), is_complete=False)

    def render(self, topology: Topology) -> str:
        """Return what the step sends, as YAML without secrets. By default, that is its settings."""
        settings = json.loads(json.dumps(self.step.own_settings))
        return yaml_text.dump(settings) if settings else ""

    def estimate_cost(self, topology: Topology) -> Cost:
        """Return the recurring cost of the resource, at the prices that the cluster's bill uses."""
        return Cost()

    def export(self, export: Export) -> None:
        """Add the objects, files or commands with which other tools can do the step's work."""
        export.left_out.append(self.step)

    @abstractmethod
    def probe(self, context: OperationContext) -> Probe:
        """Check whether the resource exists and matches the step, without changing anything."""

    @abstractmethod
    def perform(self, context: OperationContext) -> Result:
        """Apply the step, with a single side effect where possible, and return the values that later steps need."""

    def undo(self, context: OperationContext) -> Result:
        """Delete the resource. Succeed if it is already deleted."""
        raise StepFailed(f"{self.step.title}: this step cannot be undone")

    def permissions(self) -> set[Permission]:
        """Return every AWS, Kubernetes and Vault permission that the step may need, whatever the live state."""
        return set()

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        """Return the existing resources that the step finds by name or tag. It runs only if all are owned."""
        return []

    def affected_machines(self, context: OperationContext, machines: Mapping[str, Sequence[str]]) -> set[str]:
        """Return which of these machines the step may change. `machines` has their addresses by UUID."""
        address = self.step.declaration.address
        return {uuid for uuid, addresses in machines.items() if not address or address in addresses}

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        """Return an explanation of each precondition that does not hold."""
        return ()

    def pending_edits(self, context: OperationContext) -> tuple[FieldDiff, ...]:
        """Return the step's pending changes, if they decide which effects the quorum guard must admit."""
        return ()

    def wait_until(self, context: OperationContext, check: Callable[[], Probe], deadline_s: float) -> Result:
        """Wait for a state. Subclasses override this to stop early when it can no longer be reached."""
        return context.wait_until(check, deadline_s, self.step.title)

    def poll(self, context: OperationContext, check: Callable[[], Probe], deadline_s: float) -> Result:
        """Wait for a state, and keep waiting if `check` fails with a retryable error."""
        return self.wait_until(context, lambda: tolerate_transient_errors(check), deadline_s)

    def wait_for_probe(self, context: OperationContext, deadline_s: float) -> Result:
        """Poll until `probe` finds the step's result."""
        return self.poll(context, lambda: self.probe(context), deadline_s)

    def absence_proves_no_effect(self, context: OperationContext) -> bool:
        """Return whether an `Absent` probe proves that an earlier attempt had no effect.

        Called for irreversible steps after an unknown outcome. False is the safe answer.
        """
        return not self.step.irreversible


class ActionOperation(Operation):
    """An operation that leaves nothing for a probe to find, such as a restart or a snapshot. It always runs."""

    def probe(self, context: OperationContext) -> Probe:
        return Absent()


class WaitOperation(Operation):
    """An operation that changes nothing and waits for a condition, reporting its status meanwhile.

    `timeout_name` names the target's timeout that limits the wait.
    """

    repeatable = True
    changed_systems = ()
    timeout_name: ClassVar[str] = "kubernetes_api"

    def probe(self, context: OperationContext) -> Probe:
        try:
            return self.check(context)
        except StepFailed as error:
            if error.reaction in ("stop", "needs-you"):
                raise
            return Unreachable(str(error)) if error.unresponsive else Absent(str(error))

    @abstractmethod
    def check(self, context: OperationContext) -> Probe:
        """Check the condition once."""

    def perform(self, context: OperationContext) -> Result:
        deadline = getattr(context.target.timeouts, self.timeout_name)
        return self.wait_until(context, lambda: self.probe(context), deadline)

    def undo(self, context: OperationContext) -> Result:
        return Result()

    def render(self, topology: Topology) -> str:
        return ""

    def export(self, export: Export) -> None:
        """Add nothing: a wait changes nothing."""


@dataclass(frozen=True)
class VerificationResult:
    """One verification check: the requirement, the measurement, and whether it holds.

    A check that never `ran` does not hold. It fails the verification only if it is `required`. `command` is
    a step that the user must run first.
    """

    claim: str
    measured: str
    holds: bool
    ran: bool = True
    required: bool = True
    command: str = ""

    @classmethod
    def pending(cls, claim: str, reason: str, command: str) -> VerificationResult:
        """Return a check that cannot hold until the user has run a command. A run neither waits for it nor fails."""
        return cls(claim, reason, False, ran=False, required=False, command=command)

    @classmethod
    def skipped(cls, claim: str, reason: str) -> VerificationResult:
        """Return a check that cannot run on this target or with these credentials."""
        return cls(claim, reason, False, ran=False, required=False)

    @property
    def status(self) -> str:
        """``passed``, ``failed`` or ``not run``."""
        if self.holds:
            return "passed"
        return "failed" if self.ran else "not run"

    @property
    def is_blocking(self) -> bool:
        """Whether this result makes the verification fail."""
        return self.required and not self.holds

    def to_dict(self) -> dict[str, object]:
        row = {"claim": self.claim, "measured": self.measured, "holds": self.holds, "status": self.status}
        return row | {"command": self.command} if self.command else row


def verify_versions(
    component_kind: str, software: str, expected: str, running: Mapping[str, str]
) -> VerificationResult:
    """Check that every component in `running` has the expected version, and list those that do not."""
    mismatches = [
        f"{name} {version or 'unknown'}" for name, version in running.items() if version != expected
    ]
    matching_count = len(running) - len(mismatches)
    measured = f"{matching_count} of {len(running)}" + (f"; {', '.join(mismatches)}" if mismatches else "")
    return VerificationResult(
        f"every {component_kind} runs {software} {expected}", measured, bool(running) and not mismatches
    )


@dataclass(frozen=True)
class VerificationSubject:
    """The expected cluster, as recorded in the settings of the verification step."""

    machines: list[dict[str, str]]
    """Each machine's `name`, `role`, `address` and `place` (its zone, or else its site)."""
    expectations: Mapping[str, Any]
    """The expectations of each system, by system name (see `System.build_expectations`)."""

    @property
    def control_plane_nodes(self) -> list[dict[str, str]]:
        return [machine for machine in self.machines if machine["role"] == "control-plane"]

    def get_locations(self, names: Iterable[str]) -> list[str]:
        """Return the specified zone of each machine, or its site if it has no zone. Sorted, with duplicates."""
        places = {machine["name"]: machine["place"] for machine in self.machines}
        return sorted(places.get(name, "?") for name in names)


VerificationCheck = Callable[[OperationContext, VerificationSubject], Iterator[VerificationResult]]
"""A function that yields verification results. Its docstring is shown to the user if it cannot run."""


def _add_no_steps(builder: PlanBuilder) -> None:
    """Leave the plan unchanged."""


def _expect_nothing(builder: PlanBuilder) -> Any:
    return []


def _require_no_permissions(expectations: Any) -> set[Permission]:
    return set()


@dataclass(frozen=True)
class System:
    """Everything one system contributes to provisioning. Instances are registered in `table`.

    Parameters
    ----------
    operations
        The operations that its steps refer to by name.
    bring_up, removal
        Add its steps to a plan that creates or destroys the cluster.
    after_removal
        Adds the steps that follow all removals, such as archiving secrets or checking for leftovers.
    checks
        The verification checks to run once the cluster is up.
    build_expectations
        Extracts what the checks need from the topology, as plain JSON.
    check_permissions
        Returns the permissions that the checks need, given those expectations.
    """

    name: str
    operations: tuple[type[Operation], ...]
    bring_up: Callable[[PlanBuilder], None] = _add_no_steps
    removal: Callable[[PlanBuilder], None] = _add_no_steps
    after_removal: Callable[[PlanBuilder], None] = _add_no_steps
    checks: tuple[VerificationCheck, ...] = ()
    build_expectations: Callable[[PlanBuilder], Any] = _expect_nothing
    check_permissions: Callable[[Any], set[Permission]] = _require_no_permissions
