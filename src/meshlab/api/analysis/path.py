"""The path from today's cluster to a chosen design as a table, with each stage's changes in words."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from datetime import date
from numbers import Integral
from typing import TYPE_CHECKING

from meshlab.api.analysis.check import ChangeChecker
from meshlab.api.result import build_frame
from meshlab.base.messages.sanitize import format_count, join_names
from meshlab.base.units import humanize_bandwidth
from meshlab.capacity.cost.hardware import count_sync_days
from meshlab.capacity.cost.offers import describe_copied_price
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.capacity.explore.chain_servers import list_errors
from meshlab.capacity.explore.designs import CURRENT_DESIGN_NAME
from meshlab.capacity.explore.moving.move import Move, Stage, plan_move
from meshlab.capacity.report.chapters.move import Decision, StageText
from meshlab.model import InputError, Machine, Topology
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.resolved_design import resolve
from meshlab.model.tables.chain_clients import list_clients
from meshlab.provision.plan.changes import Change
from meshlab.provision.run.spec_edits import CLUSTER, compare_specs
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT

if TYPE_CHECKING:
    import pandas as pd

_COLUMNS = {
    "stage": int,
    "change": str,
    "duration_days": int,
    "usd_per_month": float,
    "usd_once": float,
    "problems": str,
}
_LONG_SYNC_DAYS = 14
_REPLICA_FIELDS = ("machines", "replicas", "replica-names")


class SearchPaths:
    """The moves from the current design to the others of a search. Each is planned when it is first needed."""

    def __init__(self, designs: Mapping[str, Topology], day: date, horizon_s: float, seed: int) -> None:
        self._designs = designs
        self._day = day
        self._horizon_s = horizon_s
        self._sampler = PriceSampler(DEFAULT_SAMPLE_COUNT, seed, topology=designs[CURRENT_DESIGN_NAME])
        self._moves: dict[str, Move] = {}

    def get_move(self, name: str) -> Move:
        if name not in self._moves:
            today, chosen = self._designs[CURRENT_DESIGN_NAME], self._designs[name]
            self._moves[name] = plan_move(today, chosen, self._day, self._sampler)
        return self._moves[name]

    def build_frame(self, name: str) -> pd.DataFrame:
        """Return one row for each stage of the move to a design."""
        move = self.get_move(name)
        rows = []
        for number, stage in enumerate(move.stages, 1):
            actions, edits, problems = _describe_stage(stage, move.chosen, self._horizon_s)
            figures = (stage.duration_days, stage.usd_per_month, stage.usd_once)
            rows.append((number, "; ".join((*actions, *edits)), *figures, "; ".join(problems)))
        return build_frame(rows, _COLUMNS)

    def select_stage(self, name: str, number: object) -> Topology:
        """Return the cluster after a stage, counted from 1."""
        stages = self.get_move(name).stages
        if (
            isinstance(number, bool)
            or not isinstance(number, Integral)
            or not 1 <= int(number) <= len(stages)
        ):
            problem = (
                f"there is no stage {number!r}: the path to {name} has {format_count(len(stages), 'stage')}"
            )
            raise InputError.single("design()", problem, "pass a number from path(), or omit `stage`")
        return stages[int(number) - 1].transition.after

    def add_prices(self, frame: pd.DataFrame) -> pd.DataFrame:
        """Return a table of designs with the price of the move to each."""
        moves = {name: self.get_move(name) for name in frame.index}
        rows = ((name, move.usd_once, move.payback_months) for name, move in moves.items())
        return frame.join(build_frame(rows, {"design": str, "usd_once": float, "payback_months": float}))


def build_decision(
    today: Topology, chosen: Topology, *, label: str, conditions: Conditions, day: date, budget: float | None
) -> Decision:
    """Return what the first page of a report says about the move to a design."""
    # A `Cluster` is validated, and a bound one adds its running workloads. A plain topology is used as it is.
    chosen = chosen._prepare_design() if hasattr(chosen, "_prepare_design") else chosen
    move = plan_move(today, chosen, day, PriceSampler(conditions.samples, conditions.seed, topology=chosen))
    return Decision(
        today=EvaluatedDesign(resolve(today, day), conditions, "today"),
        chosen=EvaluatedDesign(resolve(chosen, day), conditions, label),
        move=move,
        texts=tuple(_describe_stage(stage, chosen, conditions.horizon_s) for stage in move.stages),
        budget=budget,
    )


def _describe_stage(stage: Stage, chosen: Topology, horizon_s: float) -> StageText:
    """Return an instruction for each change of a stage, and the problems that the stage before does not have."""
    before, after = stage.transition.before, stage.transition.after
    fixes = [f"fix the review error {rule}" for rule in sorted(list_errors(before) - list_errors(after))]
    orders = [f"order {_describe_server(m, chosen)}" for m in after.machines if m.name not in before]
    links = stage.transition.faster_links
    orders += [f"order {humanize_bandwidth(link.bandwidth)} for {link.kind} {link.name}" for link in links]
    removed = [machine.name for machine in before.machines if machine.name not in after]
    returns = [f"return {join_names(removed)}"] if removed else []
    edits = [edit for edit in compare_specs(before, after) if not _is_implied(edit, before, after)]
    return StageText(
        actions=(*fixes, *orders, *_iter_replica_changes(before, after), *_iter_long_syncs(stage), *returns),
        edits=tuple(_describe_edits(edits)),
        problems=tuple(ChangeChecker(before, stage.day, horizon_s).list_problems(after)),
    )


def _describe_server(machine: Machine, chosen: Topology) -> str:
    size = f"{machine.cores:g} cores, {machine.memory / 2**30:,.0f} GiB" if machine.cores else ""
    details = [machine.offer or machine.instance_type or size, describe_copied_price(machine)]
    if machine.name not in chosen:
        details.append("only until the move is done")
    text = ", ".join(filter(None, details))
    return f"{machine.name} in {machine.place}" + (f" ({text})" if text else "")


def _iter_replica_changes(before: Topology, after: Topology) -> Iterator[str]:
    old, new = _list_replicas(before), _list_replicas(after)
    for role in dict.fromkeys(role for role, _ in (*old, *new)):
        started = [machine for chain, machine in new if chain == role and (chain, machine) not in old]
        stopped = [machine for chain, machine in old if chain == role and (chain, machine) not in new]
        if started and stopped:
            yield f"move {role} from {join_names(stopped)} to {join_names(started)}"
        elif started:
            yield f"start {role} on {join_names(started)}"
        elif stopped:
            yield f"stop {role} on {join_names(stopped)}"
    usual = {(role, clients) for (role, _), clients in old.items()}
    for (role, machine), clients in new.items():
        if (role, clients) not in usual:
            yield f"use {join_names(clients)} on {machine}"


def _iter_long_syncs(stage: Stage) -> Iterator[str]:
    """Yield why a stage waits for weeks."""
    before, after = stage.transition.before, stage.transition.after
    if stage.transition.sync_days < _LONG_SYNC_DAYS:
        return
    old = _list_replicas(before)
    chains = (workload for workload in after.workloads if workload.is_blockchain)
    recoveries = [
        estimate_recovery(after, w, m) for w in chains for m in w.machines if (w.role, m) not in old
    ]
    if slowest := max(recoveries, key=lambda recovery: count_sync_days(recovery.unattended), default=None):
        yield f"the sync takes {slowest.describe_first_sync()}"


def _list_replicas(design: Topology) -> dict[tuple[str, str], tuple[str, ...]]:
    """Return the clients of each replica, by its chain and its machine."""
    chains = (workload for workload in design.workloads if workload.is_blockchain)
    return {(w.role, machine): tuple(list_clients(w)) for w in chains for machine in w.machines}


def _is_implied(edit: Change, before: Topology, after: Topology) -> bool:
    """Return whether an edit only records an offer, or that a server or a replica comes or goes."""
    kind, _, name = edit.component.partition(" ")
    if kind == "machine":
        return not edit.field
    if edit.field.startswith("offers"):
        return True
    if edit.field.partition(".")[0] not in _REPLICA_FIELDS:
        return False
    if kind == "workload" and after.workload(name).is_blockchain:
        return True
    member = edit.before or edit.after
    return (member in before) != (member in after)


def _describe_edits(edits: Iterable[Change]) -> Iterator[str]:
    for edit in edits:
        owner = "" if edit.component == CLUSTER else f" of {edit.component}"
        if not edit.field:
            yield f"{edit.action} {edit.component}"
        elif edit.action == "add":
            yield f"add {edit.after} to `{edit.field}`{owner}"
        elif edit.action == "remove":
            yield f"remove {edit.before} from `{edit.field}`{owner}"
        elif edit.after:
            yield f"set `{edit.field}`{owner} to {edit.after}"
        else:
            yield f"unset `{edit.field}`{owner}"
