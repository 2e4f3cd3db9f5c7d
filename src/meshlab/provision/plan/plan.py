"""The execution graph of a run. A plan is built and saved once, and applying it never changes it."""

import hashlib
import heapq
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from functools import cached_property
from pathlib import Path
from typing import Any, Literal

from meshlab.base.folders import replace_file
from meshlab.base.formats import VERSIONS, check_document, make_format_marker
from meshlab.base.parsing import read_json
from meshlab.base.version import __version__
from meshlab.model import InputError, MeshlabError, State, Topology
from meshlab.provision.plan.data_loss import DataLoss, list_last_copies
from meshlab.provision.plan.declaration import NodeAction
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.key_recipient import KeyRecipient
from meshlab.provision.plan.step import Cost, Effect, Step
from meshlab.provision.plan.unchecked import Unchecked

Purpose = Literal["bring-up", "destroy", "maintenance", "recovery"]
"""The kind of plan. A recovery is exempt from the quorum guard, because its Raft groups have already lost quorum."""


class Action(StrEnum):
    """A step's expected action, from comparing it with the live systems."""

    CREATE = "create"
    ADOPT = "adopt"
    """The resource already matches, but the journal has no record of creating it."""
    UNCHANGED = "unchanged"
    CHANGE = "change"
    DELETE = "delete"
    CHECK = "check"
    WAIT = "wait"
    """The step changes nothing and waits for a condition that is not met yet."""
    UNREACHABLE = "unreachable"
    """The step's system did not respond, so its action is decided when it runs."""


PENDING_ACTIONS = frozenset({Action.CREATE, Action.CHANGE, Action.DELETE, Action.WAIT})
"""The actions of steps that have work to do."""

_STATUS_ACTIONS = frozenset({Action.WAIT, Action.UNREACHABLE})
"""The actions whose reason is a live status or an error text, such as a crashing pod's back-off."""

BOOTSTRAP_STEPS = ("omni/cluster", "talos/bootstrap")
"""The step that creates the cluster, in each mode."""

_RUN_ID_PATTERN = re.compile(r"[a-z-]+-\d+-\d+-[0-9a-f]{12}")


class BadPlan(MeshlabError):
    """The steps do not form a valid execution graph."""


@dataclass(frozen=True)
class Plan:
    """Steps in dependency order, their expected actions, and the hash that approvals are bound to.

    Parameters
    ----------
    life
        The cluster's generation, which increases after each complete destroy.
    serial
        The number of earlier runs. It gives identical steps a new hash after each run.
    actions
        Each step's action. Empty until the plan is compared with the live systems.
    reasons
        The explanation of each step's action.
    edits
        The masked field differences of each step that changes an existing resource.
    missing_prerequisites
        The missing prerequisite, a step or a credential, of each step that could not be probed. Not saved.
    unlooked
        The unprobed steps that an earlier run completed. Their resources may still exist.
    format
        The version of the format that the plan was written in. A loaded plan keeps it, so that its hash, its
        approvals and the name of its run stay valid.
    """

    name: str
    purpose: Purpose
    cluster: str
    target: str
    """The target's name; ``embedded`` is the built-in emulator."""
    mode: str
    """``omni`` if Omni configures the machines, or ``direct`` if meshlab does."""
    steps: tuple[Step, ...]
    life: int = 0
    serial: int = 0
    actions: Mapping[str, Action] = field(default_factory=dict)
    reasons: Mapping[str, str] = field(default_factory=dict)
    edits: Mapping[str, tuple[FieldDiff, ...]] = field(default_factory=dict)
    unlooked: tuple[str, ...] = ()
    missing_prerequisites: Mapping[str, str] = field(default_factory=dict, compare=False)
    format: int = VERSIONS["plan"]
    observed_topology: Topology | None = field(default=None, compare=False, repr=False)
    """The spec with the workloads that ran when the plan was made, for the drain preview. It is not saved."""
    losses: tuple[DataLoss, ...] = ()
    """The application data on the machines that the plan wipes or removes."""
    key_recipients: tuple[KeyRecipient, ...] | None = None
    """The only machines on premises that the plan may install. None if it has no such step, or did not look."""
    formattable_disks: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """By machine, the only data disks that the plan lets Talos format. A machine that is not listed has no limit."""
    is_revision_unchecked: bool = field(default=False, compare=False)
    """Whether no lease could be read to show that this copy of the state is the latest. It is not saved."""
    unchecked: tuple[Unchecked, ...] = field(default=(), compare=False)
    """What was unavailable, and has no steps in this plan. It is saved outside the hash, since error texts vary."""
    done_once: tuple[str, ...] = field(default=(), compare=False)
    """The steps that run once for a cluster, and that an earlier run completed. It is saved outside the hash."""
    dropped_workers: tuple[str, ...] = field(default=(), compare=False)
    """The workers that the cluster has and the spec lacks. Only a retirement removes them. It is not saved."""
    hashes_statuses: bool = field(default=False, compare=False, repr=False)
    """Whether the hash covers every reason, as in an earlier release's plan, whose run is named after that hash."""
    release: str = field(default=__version__, compare=False, repr=False)
    """The meshlab release that made the plan; empty if that did not record it. It is saved outside the hash."""

    def __post_init__(self) -> None:
        seen: set[str] = set()
        for step in self.steps:
            if step.id in seen:
                raise BadPlan(f"duplicate step id {step.id!r}")
            missing = [need for need in (*step.needs, *step.reads) if need not in seen]
            if missing:
                raise BadPlan(f"step {step.id!r} needs {missing[0]!r}, which does not come before it")
            seen.add(step.id)

    def __getitem__(self, step: str) -> Step:
        try:
            return self._by_id[step]
        except KeyError:
            raise BadPlan(f"the plan has no step {step!r}") from None

    def __iter__(self) -> Iterator[Step]:
        return iter(self.steps)

    def __len__(self) -> int:
        return len(self.steps)

    @property
    def title(self) -> str:
        """The name to show. A bring-up of a cluster that has been bootstrapped is an update."""
        if self.purpose != "bring-up":
            return self.name
        for step in BOOTSTRAP_STEPS:
            exists = self.actions.get(step) in (Action.UNCHANGED, Action.CHANGE, Action.ADOPT)
            if exists or step in self.done_once:
                return f"Update {self.cluster}"
        return self.name

    @property
    def remains(self) -> tuple[str, ...]:
        """The resources that an AWS-only destroy leaves outside AWS; empty for every other plan."""
        check = self._by_id.get("verify/nothing-left")
        operation = check.read_operation() if check else None
        return operation.remains if operation else ()

    @property
    def aws_only(self) -> bool:
        """Whether this is a destroy that removes only the AWS resources."""
        return bool(self.remains)

    @property
    def last_copies(self) -> tuple[str, ...]:
        """The data that the approval must name, each as ``wipe NAME``."""
        return list_last_copies(self.losses)

    @cached_property
    def _by_id(self) -> dict[str, Step]:
        return {step.id: step for step in self.steps}

    @property
    def statuses(self) -> dict[str, str]:
        """The reasons that are saved outside the hash: those of the steps that wait, or that could not be probed.

        Their text changes from minute to minute. If the hash covered it, the phrase that `plan` prints would often
        be out of date when `apply` plans again. The steps' actions are still hashed.
        """
        if self.hashes_statuses:
            return {}
        return {
            name: text for name, text in self.reasons.items() if self.actions.get(name) in _STATUS_ACTIONS
        }

    @cached_property
    def hash(self) -> str:
        """The SHA-256 of the plan's content, to which approvals and overrides are bound."""
        text = json.dumps(self._to_hashed_dict(), sort_keys=True, separators=(",", ":"))
        return hashlib.sha256(text.encode()).hexdigest()

    @property
    def short(self) -> str:
        """The first eight digits of the hash, used in the approval phrase."""
        return self.hash[:8]

    @property
    def run(self) -> str:
        """The id of this plan's only run."""
        return f"{self.purpose}-{self.life}-{self.serial}-{self.hash[:12]}"

    @property
    def changes(self) -> tuple[Step, ...]:
        """The steps that will or may change something. Before comparison, all steps except checks."""
        if not self.actions:
            return tuple(step for step in self.steps if step.intent != "check")
        possible_changes = PENDING_ACTIONS | {Action.UNREACHABLE}
        return tuple(step for step in self.steps if self.actions[step.id] in possible_changes)

    @cached_property
    def unreachable_steps(self) -> tuple[Step, ...]:
        """The steps that could not be probed because their system did not respond."""
        return tuple(step for step in self.steps if self.actions.get(step.id) is Action.UNREACHABLE)

    @property
    def empty(self) -> bool:
        """Whether the plan has no changes."""
        return not self.changes

    @property
    def monthly_cost(self) -> float:
        """The net change in USD per month. Removals count as negative."""
        confirmed = (step for step in self.changes if step not in self.unreachable_steps)
        return sum(self.get_cost_change(step).monthly for step in confirmed)

    def get_cost_change(self, step: Step) -> Cost:
        """Return what a step adds to the bill: its resource's cost, or only the difference if that exists."""
        if self.actions.get(step.id) in (Action.UNCHANGED, Action.ADOPT):
            return Cost()
        if step.intent == "remove":
            return replace(step.cost, per_hour=-step.cost.per_hour, per_month=-step.cost.per_month)
        if step.id not in self.edits:
            return step.cost
        costs = [edit.cost for edit in self.edits[step.id]]
        return Cost(
            per_month=sum(cost.monthly for cost in costs),
            source="change in price",
            missing="; ".join(cost.missing for cost in costs if cost.missing),
        )

    @property
    def unreachable_cost(self) -> float:
        """The USD per month of the unreachable steps, if all of their resources must be created."""
        return sum(step.cost.monthly for step in self.unreachable_steps if step.intent != "remove")

    @property
    def unpriced(self) -> tuple[str, ...]:
        """Notes on the changed resources that have no known price, and how to supply one."""
        confirmed = (step for step in self.changes if step not in self.unreachable_steps)
        return tuple(dict.fromkeys(filter(None, (self.get_cost_change(step).missing for step in confirmed))))

    @property
    def executable(self) -> bool:
        """Whether this release can execute the plan. Format 1 names operations that have since changed."""
        return self.format > 1

    def check_executable(self) -> None:
        """Raise `BadPlan`, with a remedy, unless this release can execute the plan."""
        if not self.executable:
            raise BadPlan(
                f"plan {self.short} was made by an older meshlab (plan format {self.format}) and can be read but not"
                " executed; plan again and approve the new plan, which starts from the current state of the cluster"
            )

    def resolve_effects(self, step: Step, edits: Sequence[FieldDiff] | None = None) -> Step:
        """Return a step with the effects of its edits, by default the planned ones, if all of these are known.

        Several machines are interrupted one at a time, until the step that waits for this one ends.
        """
        edits = self.edits.get(step.id, ()) if edits is None else edits
        if not edits or any(edit.interrupts is None for edit in edits):
            return step
        names = dict.fromkeys(name for edit in edits for name in edit.interrupts or ())
        until = ""
        if len(names) > 1:
            dependents = (other.id for other in self if step.id in other.needs)
            until = next(dependents, step.id)
        return replace(step, effects=tuple(Effect(name, during=State.BOOTING) for name in names), until=until)

    def list_nodes(self, action: NodeAction) -> list[str]:
        """Return the machines whose Node the plan drains, uncordons or deletes."""
        return [
            step.declaration.machine for step in self if step.declaration.disruption.node_action == action
        ]

    def descendants(self, step: str) -> frozenset[str]:
        """Return the steps that depend on this one, directly or transitively."""
        return frozenset(step_id for step_id, ancestors in self._ancestors_by_id.items() if step in ancestors)

    def ancestors(self, step: str) -> frozenset[str]:
        """Return the steps that this one depends on, directly or transitively."""
        return self._ancestors_by_id[step]

    @cached_property
    def _ancestors_by_id(self) -> dict[str, frozenset[str]]:
        ancestors: dict[str, frozenset[str]] = {}
        for step in self.steps:
            ancestors[step.id] = frozenset(step.needs).union(*(ancestors[need] for need in step.needs))
        return ancestors

    def to_dict(self) -> dict[str, Any]:
        """Return the plan as plain JSON values."""
        notes = {"statuses": self.statuses} if self.statuses else {}
        return self._to_hashed_dict() | {"reasons": dict(self.reasons)} | notes

    def _to_hashed_dict(self) -> dict[str, Any]:
        """Return what the hash covers. It is saved as it is, so that earlier releases compute the same hash."""
        statuses = self.statuses
        reasons = {name: text for name, text in self.reasons.items() if name not in statuses}
        data: dict[str, Any] = {
            "name": self.name,
            "purpose": self.purpose,
            "cluster": self.cluster,
            "target": self.target,
            "mode": self.mode,
            "life": self.life,
            "serial": self.serial,
            "steps": [_serialize_step(step, self.format) for step in self.steps],
            "actions": {name: str(action) for name, action in self.actions.items()},
            "reasons": reasons,
        }
        if self.edits:
            data["edits"] = {name: [edit.to_dict() for edit in edits] for name, edits in self.edits.items()}
        if self.unlooked:
            data["unlooked"] = list(self.unlooked)
        if self.losses:
            data["losses"] = [asdict(loss) for loss in self.losses]
        if self.key_recipients is not None:
            data["key_recipients"] = list(map(asdict, self.key_recipients))
        if self.formattable_disks:
            data["formattable_disks"] = {name: list(disks) for name, disks in self.formattable_disks.items()}
        return data

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> Plan:
        """Load the output of `to_dict`."""
        actions = {name: Action(action) for name, action in data["actions"].items()}
        has_status_in_reasons = any(actions.get(name) in _STATUS_ACTIONS for name in data["reasons"])
        losses = tuple(
            DataLoss(**{**loss, "other_copies": tuple(loss["other_copies"])})
            for loss in data.get("losses", ())
        )
        recipients = data.get("key_recipients")
        return cls(
            name=data["name"],
            purpose=data["purpose"],
            cluster=data["cluster"],
            target=data["target"],
            mode=data["mode"],
            life=data["life"],
            serial=data["serial"],
            steps=tuple(Step.from_dict(step) for step in data["steps"]),
            actions=actions,
            reasons={**data["reasons"], **data.get("statuses", {})},
            hashes_statuses=has_status_in_reasons and "statuses" not in data,
            edits={
                name: tuple(map(FieldDiff.from_dict, edits)) for name, edits in data.get("edits", {}).items()
            },
            unlooked=tuple(data.get("unlooked", ())),
            format=_detect_format(data),
            losses=losses,
            key_recipients=None if recipients is None else tuple(KeyRecipient(**item) for item in recipients),
            formattable_disks={
                name: tuple(disks) for name, disks in data.get("formattable_disks", {}).items()
            },
            unchecked=tuple(map(Unchecked.from_dict, data.get("unchecked", ()))),
            done_once=tuple(data.get("done_once", ())),
            release=str(data.get("release", "")),
        )

    def save(self, path: str | Path) -> None:
        """Write the plan as JSON, atomically."""
        header = {"hash": self.hash, "format": make_format_marker("plan", self.format)}
        notes = {
            "unchecked": list(map(asdict, self.unchecked)),
            "done_once": self.done_once,
            "statuses": self.statuses,
            "release": self.release,
        }
        document = header | self._to_hashed_dict() | {key: value for key, value in notes.items() if value}
        replace_file(Path(path), json.dumps(document, indent=1))

    @classmethod
    def load(cls, path: str | Path) -> Plan:
        """Load a saved plan.

        Raises
        ------
        InputError
            The file is not a plan, or does not match its hash.
        NewerFormat
            It was written by a newer release.
        """
        hint = "create one with `meshlab plan`"
        data = read_json(path, hint)
        check_document("plan", data, path)
        try:
            plan = cls.from_dict(data)
        except (AttributeError, ValueError, KeyError, TypeError, BadPlan) as error:
            raise InputError.single(path, f"not a plan: {error}", hint) from None
        if data.get("hash") != plan.hash or _is_in_another_run(plan, Path(path)):
            raise InputError.single(
                path, "the plan was altered after it was made", "create it again with `meshlab plan`"
            )
        return plan


def _detect_format(data: Mapping[str, Any]) -> int:
    """Return a stored plan's format. Plans without a marker differ in ``reads``, which format 2 added to every step."""
    if "format" not in data:
        return 2 if all("reads" in step for step in data["steps"]) else 1
    version = check_document("plan", dict(data), "<plan>")
    if version is None:
        raise ValueError(f"unknown format {str(data['format'])[:40]!r}")
    return version


def _serialize_step(step: Step, version: int) -> dict[str, Any]:
    """Return a step as a format stores and hashes it.

    A field that the format lacks is omitted only when it is empty. Relabelling a plan with an older format therefore
    cannot hide anything from the hash.
    """
    data = step.to_dict()
    if version == 1 and not step.reads:
        del data["reads"]
    return data


def _is_in_another_run(plan: Plan, path: Path) -> bool:
    """Whether the file is in the directory of another plan's run.

    Anyone can recompute the hash in a file they edited, but a run is named after the hash that was approved.
    """
    folder = path.absolute().parent
    return (
        folder.parent.name == "runs"
        and bool(_RUN_ID_PATTERN.fullmatch(folder.name))
        and folder.name != plan.run
    )


def sort_topologically(steps: tuple[Step, ...]) -> tuple[Step, ...]:
    """Sort steps after their dependencies, otherwise keeping their order.

    Raises
    ------
    BadPlan
        Two different steps share an id, there is a dependency cycle, or a dependency is not in the plan.
    """
    by_id: dict[str, Step] = {}
    for step in steps:
        if (first := by_id.setdefault(step.id, step)) != step:
            raise BadPlan(
                f"the steps {first.title!r} and {step.title!r} would share the id {step.id}: rename the workload,"
                " replica, volume or machine whose name is in that id"
            )
    distinct = list(by_id.values())
    unmet_needs = [set(step.needs) for step in distinct]
    dependents: dict[str, list[int]] = {}
    for index, needs in enumerate(unmet_needs):
        for need in needs:
            dependents.setdefault(need, []).append(index)

    # The heap always yields the earliest step that is ready, which keeps the given order wherever it can.
    ready = [index for index, needs in enumerate(unmet_needs) if not needs]
    sorted_steps = []
    while ready:
        step = distinct[heapq.heappop(ready)]
        sorted_steps.append(step)
        for index in dependents.get(step.id, ()):
            unmet_needs[index].remove(step.id)
            if not unmet_needs[index]:
                heapq.heappush(ready, index)

    blocked = [step for step, needs in zip(distinct, unmet_needs, strict=True) if needs]
    if missing := [need for step in blocked for need in step.needs if need not in by_id]:
        raise BadPlan(f"the plan is invalid: a step needs {missing[0]!r}, which is not in the plan")
    if blocked:
        raise BadPlan(f"dependency cycle between steps: {', '.join(step.id for step in blocked)}")
    return tuple(sorted_steps)
