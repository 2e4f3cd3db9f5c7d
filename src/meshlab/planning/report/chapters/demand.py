"""Sections on what is asked of it: how fast it answers, whether it fits, when it runs out, how long a node is away."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from meshlab.model import Topology
from meshlab.model.failover import failover_assumptions
from meshlab.model.units import humanize_duration
from meshlab.planning.capacity import Fit, Resource, list_workload_sizes
from meshlab.planning.capacity.fits import format_resource_amount, format_resource_value
from meshlab.planning.cost.price_notes import list_bill_notes
from meshlab.planning.inputs import describe_unused_inputs
from meshlab.planning.report import formatting
from meshlab.planning.report.answers import Answers
from meshlab.planning.report.chapters.sources import Sources
from meshlab.planning.report.document import (
    Basis,
    Block,
    Figure,
    Line,
    Number,
    Section,
    Sentence,
    Table,
    numbered,
)

if TYPE_CHECKING:
    from meshlab.planning.capacity import Recovery
    from meshlab.planning.latency import Latency

LIKELY = 0.05
"""A resource that is used up within the horizon with more than this probability is to be looked at."""
MANY = 1e9
"""Requests a second above which a station is no limit."""


def latency(a: Answers, s: Sources) -> Section:
    """How long each kind of request takes, and where the time goes."""
    rows: list[tuple[Line, ...]] = []
    for one in a.requests:
        basis = request_basis(one, a, s)
        hop = next((h for h in one.shares if h.name == one.dominant), None)
        trouble = f"saturated: {one.saturated}" if one.saturated else ""
        most = Number(f"{one.most:,.0f} requests/s", basis) if one.most < MANY else "no known limit"
        rows.append(
            (
                (one.request,),
                *((Number(formatting.milliseconds(q.value), basis),) for q in (one.p50, one.p95, one.p99)),
                (one.dominant,),
                (Number(f"{hop.of_mean:.0%}".replace("%", " %"), basis) if hop else trouble,),
                (most,),
            )
        )
    blocks: list[Block] = [
        Figure("latency", ("Request latency by hop",)),
        Table(
            ("End-to-end request latency, ", *load(a, s)),
            ("request", "p50", "p95", "p99", "slowest hop", "share of mean latency", "saturates at"),
            tuple(rows),
        ),
    ]
    for group, found in a.commits.items():
        basis = commit_basis(group, s)
        lines: tuple[tuple[Line, ...], ...] = tuple(
            (
                (one.leader,),
                *((Number(formatting.milliseconds(value), basis),) for value in (one.p50, one.p95, one.p99)),
                (one.dominant,),
            )
            for one in found
        )
        beat = s.topology.raft_group(group).heartbeat
        caption: Line = (
            f"Commit latency of {group}, by leader; its heartbeat is ",
            Number(formatting.milliseconds(beat), basis),
        )
        blocks.append(Table(caption, ("leader", "p50", "p95", "p99", "dominated by"), lines))
    return Section("Latency", tuple(blocks))


def load(a: Answers, s: Sources) -> tuple[str | Number, ...]:
    if not a.load:
        return ("without load",)
    return ("at ", Number(f"{a.load:g} requests/s", s.basis("asked", s.asked("load", f"{a.load:g} /s"))))


def request_basis(one: Latency, a: Answers, s: Sources) -> Basis:
    """The table's rows that its hops name, the links it may take, the disks of the quorum that it waits for."""
    told = "; ".join(hop.source for hop in one.shares)
    kinds = {hop.kind for hop in one.shares}
    quorums = [g for g in s.topology.raft_groups if any(hop.name.startswith(g.name) for hop in one.shares)]
    return s.basis(
        "latency",
        *s.said("latency.csv", told, one.request),
        *(s.links() if "network" in kinds else ()),
        *(key for group in quorums for key in s.disks(group.voters)),
        s.asked("load", f"{a.load:g} /s") if a.load or not told else None,
    )


def commit_basis(group: str, s: Sources) -> Basis:
    raft = s.topology.raft_group(group)
    timers = f"{1000 * raft.heartbeat:g} ms and {1000 * raft.election:g} ms"
    stated = s.stated(f"raft-groups, {group}, heartbeat and election", timers, raft.source or "[T]")
    return s.basis("commit", *s.links(), *s.disks(raft.voters), stated)


def room(a: Answers, s: Sources) -> Section:
    """Whether it fits today, and when each resource is used up."""
    written = [fit for fit in a.fits if " of " in fit.resource]
    today = _held("Current demand and capacity per machine", "machine", a.fits, written, s)
    disks = _on_disks(written, s)
    ahead: list[tuple[Line, ...]] = []
    for out in a.runouts:
        one = out.resource
        basis = resource_basis(out.resource, s)
        ahead.append(
            (
                (one.subject,),
                (one.resource,),
                (
                    Number(
                        f"{formatting.used(one.unit, one.used.mid)} of {formatting.used(one.unit, one.limit)}",
                        basis,
                    ),
                ),
                (Number(formatting.years_between(out.p10, out.p50, out.p90), basis),),
                numbered(within(one), basis),
                (one.rests_on,),
                (one.consequence,),
            )
        )
    until = Table(
        ("Time until each resource runs out, soonest first",),
        ("where", "resource", "used", "time left (p10 to p90)", "risk in horizon", "growth data", "impact"),
        tuple(ahead),
    )
    return Section(
        "Capacity",
        (Figure("runout", ("Time until each resource runs out",)), until, today, *disks, *_needed(a, s)),
    )


def _held(caption: str, first: str, fits: Sequence[Fit], but: Sequence[Fit], s: Sources) -> Table:
    """A row for each machine, a column for each resource."""
    machines: dict[str, dict[str, Fit]] = {}
    for fit in fits:
        if fit not in but:
            machines.setdefault(fit.machine, {})[fit.resource] = fit
    kinds = tuple(dict.fromkeys(fit.resource for found in machines.values() for fit in found.values()))
    rows = []
    for machine, found in machines.items():
        basis = fit_basis(machine, s)
        cells = ((Number(filled(found[kind]), basis),) if kind in found else ("",) for kind in kinds)
        rows.append(((machine,), *cells, numbered(_judged(found.values()), basis)))
    return Table((caption,), (first, *kinds, "verdict"), tuple(rows))


def _on_disks(written: Sequence[Fit], s: Sources) -> list[Table]:
    """What is written on each disk, of what it does; none where nothing writes on one."""
    rows = []
    for fit in written:
        what, disk = fit.resource.split(" of ")
        basis = fit_basis(fit.machine, s)
        verdict = numbered(_judged([fit]), basis)
        rows.append(((f"{fit.machine}, {disk}",), (what,), (Number(filled(fit), basis),), verdict))
    caption = ("Required and available disk performance",)
    return [Table(caption, ("disk", "metric", "needed", "verdict"), tuple(rows))] if rows else []


def _judged(fits: Iterable[Fit]) -> str:
    found = tuple(fits)
    short = "; ".join(fit.reason for fit in found if not fit.fits)
    unknown = "; ".join(fit.unknown for fit in found if fit.unknown)
    scarce = "; ".join(fit.advice for fit in found if fit.advice)
    if short or unknown:
        return f"✖ {short}" if short else f"▲ unknown: {unknown}"
    return f"▲ fits; {scarce}" if scarce else "● fits"


def filled(fit: Fit) -> str:
    """What is taken of what there is."""
    if not fit.available:
        return "unknown"
    taken, there = (format_resource_value(fit.resource, value) for value in (fit.used, fit.available))
    return f"{taken} of {there}, {fit.used / fit.available:.0%}".replace("%", " %")


def _needed(a: Answers, s: Sources) -> list[Table]:
    """What each workload needs, by the client that it runs; none where there are no workloads."""
    rows = []
    for node in list_workload_sizes(s.topology, a.day):
        basis = s.basis("fit", *s.workloads((node.workload,), "; ".join(node.sources), node.runs))
        stated = basis if basis.sources else fit_basis(s.topology.workload(node.workload).machines[0], s)
        cells = [
            (Number(format_resource_value(name, need.least), stated),) if need.least else ("unknown",)
            for name, need in (("cores", node.cores), ("memory", node.memory), ("storage", node.storage))
        ]
        rows.append(((node.workload,), numbered(node.runs, stated), *cells))
    on = Number(f"{a.day.day} {a.day:%B %Y}", s.basis("asked", s.asked("day", a.day.isoformat())))
    caption: Line = ("Minimum workload requirements, and data size on ", on)
    return [Table(caption, ("workload", "runs", "cores", "memory", "storage"), tuple(rows))] if rows else []


def short_basis(one: Fit | Resource, s: Sources) -> Basis:
    """What it rests on that something does not fit."""
    return fit_basis(one.machine, s) if isinstance(one, Fit) else resource_basis(one, s)


def within(one: Resource) -> str:
    """Whether a resource lasts: it does not fit now, or how probably it is used up within the horizon."""
    if not one.fits:
        return f"✖ does not fit: {one.reason}"
    mark = "●" if one.within_horizon <= LIKELY else "▲" if one.within_horizon <= 0.5 else "✖"
    return f"{mark} {formatting.share(one.within_horizon)}"


def fit_basis(machine: str, s: Sources) -> Basis:
    """The machine and what runs on it, as the design says."""
    if all(one.name != machine for one in s.topology.machines):
        return s.basis("fit", s.stated("components", f"{len(s.topology.components)} components"))
    one = s.topology.machine(machine)
    value = f"{one.cores} cores, {format_resource_amount('memory', one.memory)}"
    loads = [w for w in s.topology.workloads if machine in w.machines]
    asked = "; ".join(
        f"{w.name} {w.cores:g} cores, {format_resource_amount('memory', w.memory)}" for w in loads
    )
    needed = [
        key
        for node in list_workload_sizes(s.topology)
        if any(w.name == node.workload for w in loads)
        for key in s.workloads((node.workload,), "; ".join(node.sources), node.runs)
    ]
    return s.basis(
        "fit",
        s.stated(f"machines, {machine}", value),
        s.stated(f"workloads on {machine}", asked) if loads else None,
        *needed,
    )


def resource_basis(one: Resource, s: Sources) -> Basis:
    """The rows of growth.csv that its users draw from, and where its limit is stated."""
    told = f"{one.source}; {one.growth_source}"
    rows = [*s.workloads(one.users, told, one.resource), *s.said("traffic.csv", told, one.resource)]
    # What the provenance of what is used names beside those rows is that of the limit.
    left = one.source
    for key in rows:
        left = left.replace(s.cited[key].text, "")
    limit = formatting.used(one.unit, one.limit)
    if left.strip("; "):
        where = s.stated(f"limit of {one.subject}, {one.resource}", limit, left.strip("; "))
    else:
        where = s.stated(f"{one.subject}, {one.resource}", limit)
    return s.basis("forecast", *rows, where)


def recovery(a: Answers, s: Sources) -> Section | None:
    """How long a chain node is away, and a voter that lost its disk; None where there is neither."""
    if not a.recoveries:
        return None
    rows = []
    for one in a.recoveries:
        basis = recovery_basis(one, s)
        low, mid, high = (
            humanize_duration(round(x)) for x in (one.seconds.low, one.seconds.mid, one.seconds.high)
        )
        rows.append(
            (
                (one.workload,),
                numbered(one.after, basis),
                (Number(f"{mid} ({low} to {high})", basis),),
                (one.way,),
                (Number(formatting.share(one.never), basis),),
            )
        )
    table = Table(
        ("Time to catch up, from the end of an outage or the loss of a disk",),
        ("workload", "after", "time (p05 to p95)", "method", "risk that block replay never catches up"),
        tuple(rows),
    )
    return Section("Recovery time", (table,))


def recovery_basis(one: Recovery, s: Sources) -> Basis:
    if any(group.name == one.workload for group in s.topology.raft_groups):
        voters = s.topology.raft_group(one.workload).voters
        rows = s.said("growth.csv", one.source, users=s.rows_of(("etcd", *_members(s, one.workload))))
        return s.basis("recovery", s.parameter(f"machine.{voters[-1]}.boot"), *rows, *s.links())
    role = s.topology.workload(one.workload).role
    names = [f"{role}.catch-up", f"{role}.resync", f"{role}.block-time"]
    if "disk" in one.after:
        names = ["disk.replace", f"{role}.resync"]
    return s.basis("recovery", *(s.parameter(name) for name in names))


def _members(s: Sources, group: str) -> tuple[str, ...]:
    return tuple(w.name for w in s.topology.workloads if w.group == group)


def limits(topology: Topology, s: Sources) -> Section:
    """What a plan of this kind does not know."""
    notes = [
        text.rstrip(".")
        for text in (
            *failover_assumptions(topology),
            *describe_unused_inputs(topology),
            *list_bill_notes(topology),
        )
    ]
    basis = s.basis("asked", s.stated("components", f"{len(topology.components)} components"))
    said = (
        "Availability excludes elections, restarts, unsealing and maintenance. Use meshlab simulate for those.",
        "Components fail independently unless the spec defines a shared failure domain. Other common causes, such as "
        "a bad release or operator error, are not modelled.",
        "Growth is assumed to be linear. A chain fork, fee change or pruning option can alter it abruptly.",
        "Estimates are marked under Sources. Replace those that affect a decision with your own figures, in the spec "
        "or the data tables, and regenerate the plan.",
        *(f"{text[0].upper()}{text[1:]}." for text in notes),
    )
    return Section("Limitations", tuple(Sentence(numbered(text, basis)) for text in said))
