"""What every system offers: operations that probe, perform and undo, and its part of the plans and of the proof."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar

from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.plan.step import Step
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Absent, Probe, Result, StepFailed, Unreachable
from meshlab.provision.systems.permissions import Right

_MAX_NAMED = 8


def unowned_message(resources: Iterable[LiveResource]) -> str:
    """Return the refusal for resources that are not owned, with the ways to continue."""
    names = list(dict.fromkeys(map(str, resources)))
    more = f" and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else ""
    return (
        f"refusing to touch what this meshlab state did not create or adopt: {', '.join(names[:_MAX_NAMED])}{more}."
        " If meshlab created it, use that state's target or restore its backup. To take it over, run"
        " `meshlab apply SPEC --adopt` (Python: plan(adopt=True)). Otherwise check the credentials, or rename the"
        " cluster or the resource"
    )


def require_owned(resources: Iterable[LiveResource]) -> None:
    """Raise `StepFailed` unless this state created or adopted all of these resources."""
    if unowned := [one for one in resources if not one.owned]:
        raise StepFailed(unowned_message(unowned), "needs-you")


class Operation(ABC):
    """The action of one step. Holds the step's settings; everything live comes from the context.

    ``repeatable``: calling `perform` again after an unknown outcome is harmless, because the call carries
    the same client token or is idempotent by nature. Where it is False, the outcome is probed first.
    """

    name: ClassVar[str]
    repeatable: ClassVar[bool] = False
    lags: ClassVar[bool] = False
    """Whether a probe right after the effect may not see it yet (AWS reads)."""
    founds: ClassVar[str] = ""
    """The engine of the raft group that it founds; nothing where it founds none."""
    marks_resources: ClassVar[bool] = False
    """Whether it creates resources with the owner id, which is then journaled with its intent."""

    def __init__(self, step: Step) -> None:
        self.step = step
        self.settings: Mapping[str, Any] = step.settings

    @abstractmethod
    def probe(self, context: Context) -> Probe:
        """Looks whether the thing is there. Reads only."""

    @abstractmethod
    def perform(self, context: Context) -> Result:
        """Makes it so, by one effect where that can be; returns what others need of it."""

    def undo(self, context: Context) -> Result:
        """Makes it be gone. What is gone already is fine."""
        raise StepFailed(f"{self.step.title}: this step cannot be undone")

    def rights(self) -> set[Right]:
        """Gives what its credentials must be allowed on AWS, Kubernetes and Vault, whatever it finds there."""
        return set()

    def resources(self, context: Context) -> list[LiveResource]:
        """Return the existing resources that the step finds by name or tag. It runs only if all are owned."""
        return []

    def affected_machines(self, context: Context, machines: Mapping[str, Sequence[str]]) -> set[str]:
        """Return which of these machines the step may change. `machines` has their addresses by UUID."""
        address = self.settings.get("address")
        return {uuid for uuid, addresses in machines.items() if address is None or address in addresses}

    def unmet(self, context: Context) -> tuple[str, ...]:
        """Says which preconditions do not hold, each with its reason; nothing where all do."""
        return ()

    def pending_edits(self, context: Context) -> tuple[Edit, ...]:
        """Return what the step would change now, if that decides which effects the quorum guard must admit."""
        return ()

    def wait_until(self, context: Context, look: Callable[[], Probe], deadline_s: float) -> Result:
        """Wait for a state. Subclasses override this to stop early when it can no longer be reached."""
        return context.wait_until(look, deadline_s, self.step.title)

    def never_happened(self, context: Context) -> bool:
        """Whether a probe that says Absent *proves* that an earlier attempt had no effect.

        Asked for irreversible steps after an unknown outcome; the cautious answer is no.
        """
        return not self.step.irreversible


class Waiting(Operation):
    """An operation without an effect: it waits until something holds, and says meanwhile what is missing."""

    repeatable = True
    patience: ClassVar[str] = "kubernetes_api"

    def probe(self, context: Context) -> Probe:
        try:
            return self.look(context)
        except StepFailed as error:
            if error.reaction in ("stop", "needs-you"):
                raise
            return Unreachable(str(error)) if error.silent else Absent(str(error))

    @abstractmethod
    def look(self, context: Context) -> Probe:
        """Looks once."""

    def perform(self, context: Context) -> Result:
        deadline = getattr(context.target.patience, self.patience)
        return self.wait_until(context, lambda: self.probe(context), deadline)

    def undo(self, context: Context) -> Result:
        return {}


@dataclass(frozen=True)
class Claim:
    """One verification check: what the spec requires, what was measured, and whether it holds.

    A check that never `ran` does not hold. It fails the verification only if it is `required`.
    """

    claim: str
    measured: str
    holds: bool
    ran: bool = True
    required: bool = True

    @classmethod
    def skipped(cls, claim: str, reason: str) -> Claim:
        """Return a check that cannot run on this target or with these credentials."""
        return cls(claim, reason, False, ran=False, required=False)

    @property
    def status(self) -> str:
        """``passed``, ``failed`` or ``not run``."""
        return "passed" if self.holds else "failed" if self.ran else "not run"

    @property
    def blocks(self) -> bool:
        """Whether the verification fails because of it."""
        return self.required and not self.holds

    def to_dict(self) -> dict[str, object]:
        return {"claim": self.claim, "measured": self.measured, "holds": self.holds, "status": self.status}


def versions_claim(what: str, software: str, wanted: str, running: Mapping[str, str]) -> Claim:
    """Claims that everywhere the version runs that the design names; says which others there are, and where."""
    others = [f"{name} {version or 'unknown'}" for name, version in running.items() if version != wanted]
    right = len(running) - len(others)
    measured = f"{right} of {len(running)}" + (f"; {', '.join(others)}" if others else "")
    return Claim(f"every {what} runs {software} {wanted}", measured, bool(running) and not others)


@dataclass(frozen=True)
class Subject:
    """What is verified, from the step's settings."""

    machines: list[dict[str, str]]
    parts: Mapping[str, Any]
    """By system, what its claims are about (`System.claimed`)."""

    @property
    def masters(self) -> list[dict[str, str]]:
        return [m for m in self.machines if m["role"] == "control-plane"]

    def places(self, names: Iterable[str]) -> list[str]:
        """Gives where the design has these machines: zones, or sites that have none; each as often as it has one."""
        places = {m["name"]: m["place"] for m in self.machines}
        return sorted(places.get(name, "?") for name in names)


Check = Callable[[Context, Subject], Iterator[Claim]]
"""Gives some claims with their measurements; its docstring says what they are about."""


def _nothing(draft: Draft) -> None:
    """Adds no step."""


def _no_part(draft: Draft) -> Any:
    return []


def _no_rights(part: Any) -> set[Right]:
    return set()


@dataclass(frozen=True)
class System:
    """One live system's share of provisioning, declared in one place and listed in `table`.

    Parameters
    ----------
    operations
        What its steps do, each under its own name.
    bring_up, removal
        Add its steps to a plan that makes the cluster, or takes it away.
    gone
        Adds the steps that end it after all removals: what was kept for them is put aside, nothing is proven left.
    claims, claimed
        What is proven of it once the cluster is up, and what of the topology that is about (plain JSON).
    claims_take
        The rights that measuring them takes, from what `claimed` gave.
    """

    name: str
    operations: tuple[type[Operation], ...]
    bring_up: Callable[[Draft], None] = _nothing
    removal: Callable[[Draft], None] = _nothing
    gone: Callable[[Draft], None] = _nothing
    claims: tuple[Check, ...] = ()
    claimed: Callable[[Draft], Any] = _no_part
    claims_take: Callable[[Any], set[Right]] = _no_rights
