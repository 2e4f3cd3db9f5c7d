"""Find the edits of the spec that a plan applies, by comparing it with the specs that finished runs have stored.

Each run stores its plan and its spec, but only a full run, a plain ``meshlab apply``, applies all of that spec.
``--only workloads`` applies the workloads, an upgrade one version, and a retirement the removal of machines. The
spec that the cluster has now, the "applied" one, is therefore that of the last full run with the parts of later runs.

A plan's `purpose` is "bring-up" for every apply, first or later, and "maintenance" for operations such as upgrades.
Specs are compared as `Components`: the fields by component, such as ``machine worker-1``, ``workload vault`` or
`CLUSTER` for the top-level values.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.model.components import Versions
from meshlab.model.spec import load_stored
from meshlab.model.spec.talos_options import without_patches
from meshlab.provision.plan.changes import Change
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.restart_causes import RestartCause, find_restart_causes
from meshlab.provision.run.spec_edits import CLUSTER, Components, compare_components, read_components
from meshlab.provision.state.journal import Journal, JournalRun
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.chains.disruptions import EraseVolumes
from meshlab.provision.systems.talos.patches.references import iter_references
from meshlab.provision.systems.workloads import is_workloads_plan

_Scope = Callable[[str, str], bool]
"""Whether a plan applies a field of a component."""


@dataclass(frozen=True)
class SpecEdits:
    """How a plan's spec differs from the applied one. The default is for a cluster that has no finished run.

    Attributes
    ----------
    changes
        The edits that the plan applies.
    deferred
        The edits that are left for another operation.
    since
        When the last run that applied a spec finished.
    is_unknown
        Whether that run's files cannot be read.
    has_unfinished_run
        Whether a later run began to apply a spec and stopped.
    restart_causes
        Why an update restarts something, other than `changes`.
    applied_machines
        The spec that the machines were last configured from, after later retirements and resyncs. None unless the
        plan configures them.
    """

    changes: tuple[Change, ...] = ()
    deferred: tuple[Change, ...] = ()
    since: datetime | None = None
    is_unknown: bool = False
    has_unfinished_run: bool = False
    restart_causes: tuple[RestartCause, ...] = ()
    applied_machines: Topology | None = None


@dataclass(frozen=True)
class _StoredRun:
    plan: Plan
    topology: Topology
    finished: float


def find_spec_edits(plan: Plan, topology: Topology, target: Target | None) -> SpecEdits:
    """Compare a plan's spec with the applied one. It reads only the local state, and changes nothing."""
    if target is None or plan.purpose not in ("bring-up", "maintenance") or not plan.actions:
        return SpecEdits()
    workspace = Workspace.locate(target, plan.cluster)
    with workspace.open_journal() as journal:
        runs = [run for run in _list_runs(journal, plan.life) if run.serial < plan.serial]
    try:
        stored_runs = list(_iter_since_full_run(workspace, runs))[::-1]
    except MeshlabError:
        return SpecEdits(is_unknown=plan.purpose == "bring-up")
    bring_ups = [run for run in stored_runs if run.plan.purpose == "bring-up"]
    if not bring_ups:
        return SpecEdits()
    # The baseline is the last full run or, if there is none, the first run of ``--only workloads``.
    baseline, last_apply = bring_ups[0], bring_ups[-1]
    applied = read_components(baseline.topology)
    for run in stored_runs[stored_runs.index(baseline) + 1 :]:
        applied = _merge(applied, read_components(run.topology), run.plan)

    desired = read_components(without_patches(topology))
    changes = compare_components(applied, desired)
    configures_machines = _is_full(plan) and _is_full(baseline.plan)
    if configures_machines:
        changes += _compare_patches(baseline.plan, plan)
    is_in_scope = _get_scope(plan, desired)
    planned = tuple(change for change in changes if is_in_scope(change.component, change.field))
    deferred = tuple(change for change in changes if not is_in_scope(change.component, change.field))

    has_unfinished_run = any(
        run.purpose == "bring-up" and run.serial > last_apply.plan.serial for run in runs
    )
    restart_causes: tuple[RestartCause, ...] = ()
    if plan.purpose == "bring-up":  # The restarts of maintenance, such as an upgrade, need no explanation.
        restart_causes = find_restart_causes(
            plan,
            [run.plan for run in stored_runs],
            has_spec_edits=bool(planned),
            has_unfinished_run=has_unfinished_run,
        )
    return SpecEdits(
        changes=planned,
        deferred=deferred,
        since=datetime.fromtimestamp(last_apply.finished, UTC),
        has_unfinished_run=has_unfinished_run,
        restart_causes=restart_causes,
        applied_machines=_track_machines(stored_runs) if configures_machines else None,
    )


def read_applied_versions(workspace: Workspace) -> Versions | None:
    """Return the versions that the cluster has after its stored runs; None if no run has applied a spec.

    An unfinished apply counts, because it may have installed machines. Only an upgrade changes a version after that.
    """
    with workspace.open_journal() as journal:
        runs = _list_runs(journal, journal.read_generation())
    upgrades: dict[str, str] = {}
    applied = None
    for run in sorted(runs, key=lambda run: -run.serial):
        files = workspace.run(run.run)
        plan = Plan.load(files.plan)
        if plan.purpose == "bring-up":
            applied = load_stored(files.topology).versions
        elif run.outcome is Outcome.DONE:
            for key in (field.removeprefix("versions.") for field in _list_upgraded(plan)):
                upgrades.setdefault(key, getattr(load_stored(files.topology).versions, key))
        if _is_full(plan):
            break
    return applied.state(**upgrades) if applied else None


def _list_runs(journal: Journal, life: int) -> list[JournalRun]:
    """Return the applies and operations, without those of a destroyed cluster of the same name."""
    # A run's id is PURPOSE-LIFE-SERIAL-HASH. `life` counts the destroys, and `serial` orders the runs.
    prefixes = (f"bring-up-{life}-", f"maintenance-{life}-")
    return [run for run in journal.runs() if run.run.startswith(prefixes)]


def _iter_since_full_run(workspace: Workspace, runs: Sequence[JournalRun]) -> Iterator[_StoredRun]:
    """Yield the finished runs that applied a part of their spec, from the latest back to the last full one."""
    for run in sorted(runs, key=lambda run: -run.serial):
        if run.outcome is not Outcome.DONE:
            continue
        files = workspace.run(run.run)
        plan = Plan.load(files.plan)
        if plan.purpose == "bring-up" or _list_upgraded(plan) or _list_retired(plan) or _list_resynced(plan):
            yield _StoredRun(plan, load_stored(files.topology), run.finished or run.started)
        if _is_full(plan):
            return


def _is_full(plan: Plan) -> bool:
    return plan.purpose == "bring-up" and not is_workloads_plan(plan)


def _list_upgraded(plan: Plan) -> set[str]:
    """Return the fields of `CLUSTER` that a plan upgrades, such as ``versions.talos``."""
    upgraded = {step.declaration.disruption.upgrades for step in plan}
    return {f"versions.{software}" for software in upgraded if software}


def _list_retired(plan: Plan) -> set[str]:
    """Return the components of the machines that a plan removes."""
    return {f"machine {name}" for name in plan.list_nodes("delete")}


def _list_resynced(plan: Plan) -> set[str]:
    """Return the machines on which a plan erases a chain replica."""
    return {step.declaration.machine for step in plan if step.runs(EraseVolumes)}


def _track_machines(runs: Sequence[_StoredRun]) -> Topology:
    """Return the first run's spec without the machines retired since, and with the disks of those resynced since."""
    topology = runs[0].topology
    for run in (run for run in runs if run.plan.purpose == "maintenance"):
        retired, resynced = _list_retired(run.plan), _list_resynced(run.plan)
        for machine in topology.machines:
            if f"machine {machine.name}" in retired:
                topology = topology.without(machine.name)
            elif machine.name in resynced:
                disks = run.topology.machine(machine.name).disks
                topology = topology.with_component(replace(machine, disks=disks))
    return topology


def _is_workload(component: str) -> bool:
    return component.startswith("workload ")


def _get_scope(plan: Plan, components: Components) -> _Scope:
    if _is_full(plan):
        return lambda component, field: True
    if plan.purpose == "bring-up":  # --only workloads
        return lambda component, field: _is_workload(component)
    upgraded, retired = _list_upgraded(plan), _list_retired(plan)
    # A resync erases a blockchain replica and starts it with the new spec, so it applies that workload's edits.
    resynced = _list_resynced(plan)
    affected = retired | {
        name
        for name, fields in components.items()
        if _is_workload(name) and resynced.intersection(fields.get("machines", ()))
    }
    return lambda component, field: component in affected or (component == CLUSTER and field in upgraded)


def _merge(applied: Components, stored: Components, plan: Plan) -> Components:
    """Return the applied spec after a run that applied a part of the `stored` one."""
    if plan.purpose == "bring-up":  # --only workloads
        kept = {name: fields for name, fields in applied.items() if not _is_workload(name)}
        return kept | {name: fields for name, fields in stored.items() if _is_workload(name)}
    versions = {field: stored[CLUSTER][field] for field in _list_upgraded(plan)}
    kept = {name: fields for name, fields in applied.items() if name not in _list_retired(plan)}
    return kept | {CLUSTER: applied[CLUSTER] | versions}


def _compare_patches(applied: Plan, plan: Plan) -> Iterator[Change]:
    """Compare the Talos config patches by their digests. A stored spec has none, because they can contain secrets."""
    old, new = _index_patches(applied), _index_patches(plan)
    for source in {**new, **old}:
        change = Change(CLUSTER, "edit", field="patches", before=source, after=source)
        if source not in old:
            yield replace(change, action="add", before="")
        elif source not in new:
            yield replace(change, action="remove", after="")
        elif old[source].isdisjoint(new[source]):
            yield change


def _index_patches(plan: Plan) -> dict[str, set[str]]:
    """Return the digests by patch. A patch has several if machines need it in different forms."""
    digests: dict[str, set[str]] = {}
    for reference in iter_references(plan):
        digests.setdefault(reference.source, set()).add(str(reference.digest))
    return digests
