"""A plan step: one operation on one live system, with the metadata that previews and the guard need."""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from functools import cached_property
from importlib import import_module
from typing import Any, ClassVar, Literal, Protocol

from meshlab.model import Distribution, State, Topology
from meshlab.provision.plan.declaration import CLUSTER_UID, Declaration, Goal

Intent = Literal["ensure", "remove", "check"]
_REGISTRY_MODULE = "meshlab.provision.systems.operations"


@dataclass(frozen=True)
class Effect:
    """A component's state during and after a step.

    ``during`` is None if the component is unaffected until the step ends. ``after`` is None if it returns to
    its previous state, as after a reboot.
    """

    component: str
    during: State | None = None
    after: State | None = None

    @property
    def disturbs(self) -> bool:
        """Whether the component is out of service during or after the step."""
        return any(state is not None and not state.serving for state in (self.during, self.after))


@dataclass(frozen=True)
class Cost:
    """The recurring cost of a step's resource in USD, and the `source` of the price.

    If `missing` is set, it names the unpriced items and how to price them, and the amounts are a lower bound.
    """

    per_hour: float = 0.0
    per_month: float = 0.0
    source: str = ""
    missing: str = ""

    @property
    def monthly(self) -> float:
        """Dollars per month of 730.5 hours, as in the bill."""
        return self.per_hour * 730.5 + self.per_month


class StepOperation(Protocol):
    """The part of `Operation` that is needed to make a step of it."""

    name: ClassVar[str]

    def to_settings(self) -> dict[str, Any]: ...

    def estimate_cost(self, topology: Topology) -> Cost: ...


@dataclass(frozen=True, kw_only=True)
class Step:
    """One node of a plan's execution graph. A step is plain data; the operation that it names does the work.

    Parameters
    ----------
    id
        A unique name that starts with the system, such as ``aws/vpc``.
    why
        The step's purpose, shown in previews.
    intent
        ``ensure`` creates or updates, ``remove`` deletes, and ``check`` verifies.
    operation, settings
        The operation's name, such as ``aws.vpc``, and its arguments: plain JSON, never secrets. Only the
        operation's class reads the settings; other code reads `declaration` or the fields of that class.
    natural_key
        The tag, name or address that identifies the resource without the journal.
    needs
        The steps whose results must be durable before this one starts.
    reads
        The dependencies whose results the probe uses. The step can be probed as soon as they have been.
    preconditions
        Descriptions of the conditions that the operation checks at plan time and again just before it acts.
    duration
        The duration on the target, in seconds.
    irreversible
        Whether the step runs only once per cluster and is never retried blindly.
    until
        For a step that starts a rollout, the later step that waits for its end. An external controller such as
        Omni applies the effects one at a time, in an order of its choice.
    only
        Limits the effects to the Raft member of this engine. Everything else on the machine keeps running.
    caution
        A remaining risk and its duration, shown before approval.
    """

    id: str
    system: str
    title: str
    why: str
    operation: str
    settings: Mapping[str, Any] = field(default_factory=dict)
    intent: Intent = "ensure"
    natural_key: str = ""
    needs: tuple[str, ...] = ()
    reads: tuple[str, ...] = ()
    preconditions: tuple[str, ...] = ()
    effects: tuple[Effect, ...] = ()
    duration: Distribution = Distribution.constant(1.0)
    cost: Cost = Cost()
    irreversible: bool = False
    until: str = ""
    caution: str = ""
    only: Literal["", "etcd", "hashicorp"] = ""
    """``hashicorp`` is Vault's Raft engine. Empty means that the whole machine is affected."""

    @cached_property
    def declaration(self) -> Declaration:
        """The systems and machines that the step needs, and what it creates, changes, restarts and erases."""
        operation = self.read_operation()
        if operation is None:
            return Declaration()  # The runner refuses such a step.
        declaration: Declaration = operation.declare()
        return replace(declaration, cluster_uid=self.settings.get(CLUSTER_UID, ""))

    def runs(self, *operation_types: type[StepOperation]) -> bool:
        """Return whether the step's operation is one of these classes. A subclass is another operation."""
        return any(self.operation == operation_type.name for operation_type in operation_types)

    def read_operation(self) -> Any:
        """Return the step's `Operation`; None if this release does not have it."""
        # The operations are built on this package, so their registry is looked up by name, on first use.
        operation_type = import_module(_REGISTRY_MODULE).OPERATIONS.get(self.operation)
        return operation_type.from_step(self) if operation_type else None

    @property
    def affected_components(self) -> tuple[str, ...]:
        """The components that the step's effects name."""
        return tuple(effect.component for effect in self.effects)

    @property
    def own_settings(self) -> dict[str, Any]:
        """The settings that are fields of the operation, without the tie that `tied_to_cluster` adds."""
        return {key: value for key, value in self.settings.items() if key != CLUSTER_UID}

    def tied_to_cluster(self, uid: str) -> Step:
        """Return a copy that runs only on the cluster whose ``kube-system`` namespace has this UID."""
        return replace(self, settings={**self.settings, CLUSTER_UID: uid})

    def with_operation(self, operation: StepOperation) -> Step:
        """Return a copy with another operation, or with other values of its fields."""
        step = replace(self, operation=operation.name, settings=operation.to_settings())
        return step.tied_to_cluster(self.settings[CLUSTER_UID]) if CLUSTER_UID in self.settings else step

    @property
    def goal(self) -> Goal:
        """What the step wants, for a comparison with the same step of another plan."""
        operation = self.read_operation()
        return operation.describe_goal() if operation else Goal("", is_complete=False)

    def has_edits_since(self, earlier: Step) -> bool:
        """Return whether a setting of both steps differs. The settings that only a rollout adds are no edit."""
        settings = json.loads(json.dumps(dict(self.settings)))
        return any(
            settings[key] != earlier.settings[key] for key in settings.keys() & earlier.settings.keys()
        )

    @property
    def substeps(self) -> tuple[Step, ...]:
        """One single-effect copy per component for a rollout; otherwise the step itself."""
        if not self.until:
            return (self,)
        return tuple(replace(self, effects=(effect,)) for effect in self.effects)

    @property
    def work(self) -> dict[str, Any]:
        """The fields that define the step's behaviour. Wording and estimates may differ between releases."""
        display_fields = ("title", "why", "natural_key", "preconditions", "caution", "duration", "cost")
        return {key: value for key, value in self.to_dict().items() if key not in display_fields}

    def to_dict(self) -> dict[str, Any]:
        """Return the step as plain JSON values."""
        # Keys that later releases added are omitted when empty, to keep the hashes of saved plans valid.
        cost = {key: value for key, value in asdict(self.cost).items() if value or key != "missing"}
        optional = {"until": self.until, "caution": self.caution, "only": self.only}
        return {
            "id": self.id,
            "system": self.system,
            "title": self.title,
            "why": self.why,
            "operation": self.operation,
            "settings": dict(self.settings),
            "intent": self.intent,
            "natural_key": self.natural_key,
            "needs": list(self.needs),
            "reads": list(self.reads),
            "preconditions": list(self.preconditions),
            "effects": [
                {
                    "component": effect.component,
                    "during": _format_state(effect.during),
                    "after": _format_state(effect.after),
                }
                for effect in self.effects
            ],
            "duration": asdict(self.duration),
            "cost": cost,
            "irreversible": self.irreversible,
            **{key: value for key, value in optional.items() if value},
        }

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> Step:
        """Load the output of `to_dict`."""
        return cls(
            **{
                **data,
                "needs": tuple(data["needs"]),
                "reads": tuple(data.get("reads", ())),
                "preconditions": tuple(data["preconditions"]),
                "effects": tuple(
                    Effect(effect["component"], _parse_state(effect["during"]), _parse_state(effect["after"]))
                    for effect in data["effects"]
                ),
                "duration": Distribution(**data["duration"]),
                "cost": Cost(**data["cost"]),
            }
        )


def _format_state(state: State | None) -> str | None:
    return None if state is None else str(state)


def _parse_state(text: str | None) -> State | None:
    return None if text is None else State(text)
