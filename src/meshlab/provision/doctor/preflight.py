"""Run the `meshlab doctor` checklist before a bring-up starts, and decide which failures block it."""

from collections.abc import Collection
from dataclasses import dataclass

from meshlab.base.messages.suggestions import suggest_names
from meshlab.live.checks import CheckResult
from meshlab.live.target import Target
from meshlab.model import CheckFailed, InputError, Topology
from meshlab.provision.doctor.checklist import Checklist, check_plan, cluster_exists
from meshlab.provision.doctor.versions import FACTS_CHECK
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.state.client_requirements import find_missing_clients
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.disks import OccupiedDisk

_MACHINE_SYSTEMS = ("aws", "omni", "talos")


class PreflightFailed(CheckFailed):
    """Checks failed before a bring-up, so it was not started. `results` are the failed checks."""

    def __init__(self, results: Collection[CheckResult]) -> None:
        self.results = tuple(results)
        lines = (f"  {result.id}: {result.detail}\n    fix: {result.fix}" for result in results)
        super().__init__("\n".join(["preflight checks failed, so nothing was started:", *lines]))


@dataclass(frozen=True)
class Preflight:
    """The checklist of a plan that is about to start, and the failures that keep it from starting."""

    checklist: Checklist
    blocking: tuple[CheckResult, ...] = ()

    @property
    def warnings(self) -> list[str]:
        """One line for each check that did not pass but does not block. The plan itself names expired facts."""
        results = (
            item for item in self.checklist.filter_by_status("fail", "unknown") if item.id != FACTS_CHECK
        )
        return [f"warning: {result.id}: {result}" for result in results if result not in self.blocking]

    def require(self, wipes: Collection[str]) -> None:
        """Raise `PreflightFailed` unless every blocking failure is an occupied disk named in `wipes`."""
        failed = []
        for result in self.blocking:
            is_approved_wipe = isinstance(result, OccupiedDisk) and result.disk in wipes
            if not is_approved_wipe:
                failed.append(result)
        if failed:
            raise PreflightFailed(failed)


def preflight(plan: Plan, topology: Topology, target: Target, skip: Collection[str] = ()) -> Preflight:
    """Run the checklist for a new bring-up run that creates something; any other plan has an empty one.

    Once the cluster exists, failures only warn, so that a degraded cluster can be repaired. The steps that install
    Talos always inspect the disks again.

    Parameters
    ----------
    skip
        Ids of checks, with or without their subject, whose failure only warns. An occupied disk cannot be skipped.

    Raises
    ------
    InputError
        `skip` names no check of this plan.
    """
    if not _may_install_machines(plan):
        return Preflight(Checklist())
    with open_context(target, plan.cluster) as context:
        # A run that has already started is resumed without the checks.
        if context.journal and context.journal.run(plan.run):
            return Preflight(Checklist())
        checklist = check_plan(plan, topology, context)
        if cluster_exists(context):
            return Preflight(checklist)
    skip = [skip] if isinstance(skip, str) else list(map(str, skip))
    _require_known_checks(skip, checklist)
    unbound_systems = find_missing_clients(plan, target)  # the run refuses the steps that need these systems
    failures = [
        result
        for result in checklist.filter_by_status("fail")
        if result.id.partition(".")[0] not in unbound_systems
    ]
    blocking = (
        result
        for result in failures
        if isinstance(result, OccupiedDisk) or _get_skip_names(result).isdisjoint(skip)
    )
    return Preflight(checklist, tuple(blocking))


def _may_install_machines(plan: Plan) -> bool:
    """Return whether a plan is a bring-up that creates something, and has a step that can install Talos."""
    if plan.unchecked:
        # The checks would only wait for the unavailable machine again, so they run only if machines change.
        creates_resources = any(step.system in _MACHINE_SYSTEMS for step in plan.changes)
    else:
        actions = set(plan.actions.values())
        creates_resources = not actions or Action.CREATE in actions or Action.WAIT in actions
    if plan.purpose != "bring-up" or not creates_resources:
        return False
    return any(step.declaration.destroys is Destroys.INSTALL_DISK for step in plan)


def _require_known_checks(names: Collection[str], checklist: Checklist) -> None:
    known_ids = sorted({name for result in checklist.results for name in _get_skip_names(result)})
    if unknown := set(names) - set(known_ids):
        name = min(unknown)
        suggestions = suggest_names(name, known_ids)
        hint = f"did you mean {suggestions[0]}?" if suggestions else "`meshlab doctor` lists the ids"
        raise InputError.single("skipped checks", f"there is no check {name[:80]!r}", hint)


def _get_skip_names(result: CheckResult) -> set[str]:
    """Return a check's id, ``SYSTEM.CHECK/SUBJECT``, with and without its subject."""
    return {result.id, result.id.partition("/")[0]}
