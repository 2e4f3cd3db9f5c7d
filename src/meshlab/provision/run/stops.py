"""Stop points: how far an approved run may proceed. They are stored with the run, so every runner obeys them."""

import json
from collections.abc import Callable, Collection
from dataclasses import asdict, dataclass
from typing import NamedTuple

from meshlab.base.folders.durable import replace_durably
from meshlab.base.messages.suggestions import suggest_names
from meshlab.base.parsing import read_json
from meshlab.model import InputError
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.changes import list_lost
from meshlab.provision.plan.destruction import LASTING_LOSSES
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.workspace import RunDirectory
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.vault.operations import UnsealVault

FORMAT_VERSION = 1


@dataclass(frozen=True)
class StopPoints:
    """The points at which a run pauses.

    Parameters
    ----------
    until
        The last step that may run, in plan order; None for the whole plan.
    before_irreversible
        Whether to pause before each of `irreversible_steps`.
    confirmed
        The irreversible steps that the user has allowed to run.
    requested
        The `until` values the run has been started with, to recognize a notebook cell that is run again.
    """

    until: str | None = None
    before_irreversible: bool = False
    confirmed: tuple[str, ...] = ()
    requested: tuple[str, ...] = ()

    def allowed_steps(
        self, plan: Plan, completed_steps: Collection[str], *, on_hold: bool = False
    ) -> set[str]:
        """Return the unfinished steps that may run before the next pause."""
        allowed: set[str] = set()
        # A time-critical sequence that has started runs to its end, despite the hold flag or a stop point.
        for sequence in find_critical_sequences(plan):
            if sequence.steps[0] in completed_steps:
                allowed.update(sequence.steps)
        unconfirmed = self.unconfirmed_steps(plan).difference(completed_steps)
        for step in plan:
            if on_hold or step.id in unconfirmed:
                break
            allowed.add(step.id)
            if step.id == self.until:
                break
        return allowed.difference(completed_steps)

    def unconfirmed_steps(self, plan: Plan) -> frozenset[str]:
        """Return the irreversible steps that the run has to pause before."""
        if not self.before_irreversible:
            return frozenset()
        return irreversible_steps(plan).difference(self.confirmed)

    def save(self, directory: RunDirectory) -> None:
        """Write the stop points atomically and durably."""
        replace_durably(directory.stops, json.dumps({"format": FORMAT_VERSION, **asdict(self)}).encode())

    @classmethod
    def load(cls, directory: RunDirectory, plan: Plan, *, required: bool = False) -> StopPoints:
        """Read a run's stop points. Runs from earlier releases have no file, and therefore no stop points.

        Raises
        ------
        InputError
            The file is damaged, has a newer format, or is missing although `required`.
        """
        if not required and not directory.stops.exists():
            return cls()
        hint = "delete the file, then continue the run with a new stop point (--until or --step)"
        match read_json(directory.stops, hint):
            case {"format": int(version)} if version > FORMAT_VERSION:
                raise InputError.single(
                    directory.stops, "this file was written by a newer release of meshlab", "upgrade meshlab"
                )
            case {
                "until": until,
                "before_irreversible": bool(before_irreversible),
                "confirmed": list(confirmed),
                "requested": list(requested),
            }:
                valid_ids = [None, *(step.id for step in plan)]
                if all(name in valid_ids for name in (until, *confirmed, *requested)):
                    return cls(until, before_irreversible, tuple(confirmed), tuple(requested))
        raise InputError.single(directory.stops, "the run's stop points are damaged", hint)


def update_stops(directory: RunDirectory, plan: Plan, change: Callable[[StopPoints], StopPoints]) -> None:
    """Change a run's stop points under a lock: a terminal and a notebook may control the same run."""
    from filelock import FileLock

    with FileLock(directory.stops.with_suffix(".lock")):
        change(StopPoints.load(directory, plan)).save(directory)


@dataclass(frozen=True)
class CriticalSequence:
    """Consecutive steps between which a pause would endanger the cluster, and why."""

    steps: tuple[str, ...]
    reason: str


class _SequenceBounds(NamedTuple):
    first: str
    last: str | None
    """None means the end of the plan."""
    reason: str


# The sequences are listed here because a new field of `Step` would change plan hashes.
_CRITICAL_SEQUENCES = (
    _SequenceBounds(
        first="omni/talos-version",
        last="vault/kept-unsealed",
        reason="Omni keeps rebooting machines, and each Vault pod must be unsealed as it returns",
    ),
    _SequenceBounds(
        first="omni/kubernetes-authority",
        last=None,
        reason="Omni keeps rotating the CA, and pods cannot reach the Kubernetes API until they are restarted",
    ),
    _SequenceBounds(
        first="kubernetes/vault-peers",
        last="kubernetes/vault-peers-gone",
        reason="while peers.json is in place, any Vault pod that restarts resets the Raft membership",
    ),
)


def find_critical_sequences(plan: Plan) -> list[CriticalSequence]:
    """Return the parts of a plan that run without a pause once their first step is done."""
    ids = tuple(step.id for step in plan)
    sequences = []
    for first, last, reason in _CRITICAL_SEQUENCES:
        if first in ids and (last is None or last in ids):
            end = ids.index(last) + 1 if last else len(ids)
            sequences.append(CriticalSequence(ids[ids.index(first) : end], reason))
    return sequences


def irreversible_steps(plan: Plan) -> frozenset[str]:
    """Return the pending changes that cannot be undone. For a destroy plan, that is its first deletion."""
    if plan.purpose == "destroy":
        removals = [step.id for step in plan.changes if step.intent == "remove"]
        return frozenset(removals[:1])
    return frozenset(step.id for step in plan.changes if is_irreversible(plan, step))


def is_irreversible(plan: Plan, step: Step) -> bool:
    """Return whether a step's effect cannot be undone. That holds for every step that the plan says erases data."""
    if plan.purpose == "destroy":
        return step.intent == "remove"
    if list_lost(plan, step):
        return True
    if step.id in plan.done_once and plan.actions.get(step.id) is not Action.CREATE:
        return False  # The runner never repeats it.
    if step.runs(SyncOmniCluster):  # On creation, Omni bootstraps etcd.
        return plan.actions.get(step.id) is not Action.CHANGE
    return step.irreversible or step.declaration.destroys in LASTING_LOSSES


def next_steps(plan: Plan, completed_steps: Collection[str]) -> tuple[Step, ...]:
    """Return the first unfinished step, with the rest of its time-critical sequence if it is part of one."""
    remaining = [step for step in plan if step.id not in completed_steps]
    for sequence in find_critical_sequences(plan):
        if remaining and remaining[0].id in sequence.steps:
            return tuple(step for step in remaining if step.id in sequence.steps)
    return tuple(remaining[:1])


def find_step(plan: Plan, name: str, option_name: str = "step") -> Step:
    """Return the step with this id, or raise an `InputError` that suggests the nearest one."""
    ids = [step.id for step in plan]
    if name in ids:
        return plan[name]
    text = str(name)
    exact_matches = [
        step_id for step_id in ids if step_ids.has_name(step_id, text) or plan[step_id].title == text
    ]
    suggestions = exact_matches or suggest_names(text, ids)
    hint = (
        f"did you mean {suggestions[0]!r}?"
        if suggestions
        else "`meshlab plan --all` and plan.to_frame() list the step ids"
    )
    raise InputError.single(option_name, f"the plan has no step {text[:80]!r}", hint)


def check_stop(plan: Plan, until: str | None, step: bool = False, option_name: str = "until") -> None:
    """Raise an `InputError` unless the run can pause where requested."""
    if until is None:
        return
    if step:
        raise InputError.single(
            option_name, "cannot be combined with running a single step", "use either --until or --step"
        )
    find_step(plan, until, option_name)
    for sequence in find_critical_sequences(plan):
        if until in sequence.steps[:-1]:
            raise InputError.single(
                option_name,
                f"the run cannot pause after {until}: {sequence.reason}",
                f"stop before {sequence.steps[0]}, or at {sequence.steps[-1]}",
            )


def format_pause_warnings(plan: Plan, completed_steps: Collection[str]) -> list[str]:
    """Warn about anything that stays degraded or exposed while the run is paused here."""
    pending_steps = [step for step in plan if step.id not in completed_steps]
    warnings = [
        f"{step.declaration.machine} stays cordoned until {step.id} has run"
        for step in pending_steps
        if step.declaration.disruption.node_action == "uncordon"
        and step_ids.DRAIN.format(step.declaration.machine) in completed_steps
    ]
    changes = [plan.resolve_effects(step) for step in plan.changes if step.id in completed_steps]
    effects = [effect for step in changes for effect in step.effects]
    for machine in dict.fromkeys(effect.component for effect in effects if effect.disturbs):
        unseal = [
            step.id
            for step in pending_steps
            if step.runs(UnsealVault) and step_ids.is_recovery_of(step.id, machine)
        ]
        if unseal:
            warnings.append(f"Vault on {machine} may be down or sealed until {unseal[-1]} has run")
    awaits_revocation = any(step.id == "omni/token-revoked" for step in pending_steps)
    if "omni/join-token" in completed_steps and awaits_revocation:
        warnings.append("the Omni join token stays valid until omni/token-revoked has run")
    return warnings
