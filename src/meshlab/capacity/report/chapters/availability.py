"""The sections on each service's availability, each Raft group's quorum margin, and recovery times."""

from collections.abc import Iterable, Iterator
from itertools import islice

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.reporting.blocks import Basis, Block, Figure, Number, Section, Sentence, Table
from meshlab.base.units import humanize_duration
from meshlab.capacity.advise import Advice
from meshlab.capacity.forecast import Recovery
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import Row, build_limited_table, to_row
from meshlab.capacity.report.document import numbered
from meshlab.simulate.availability import ServiceAvailability, availability_notes
from meshlab.simulate.availability.diagrams.cut_sets import RankedCutSet
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR
from meshlab.simulate.availability.trees.chain_recovery import list_needed_chains
from meshlab.simulate.availability.trees.client_faults import (
    collect_client_faults,
    is_client_fault,
    list_faulty_clients,
)
from meshlab.simulate.availability.trees.common_causes import collect_common_causes, find_common_cause
from meshlab.simulate.availability.trees.restarts import is_restart

_CUT_SETS_PER_SERVICE = 3
_MAX_CUT_SET_GROUPS = 10
_MAX_NAMED_EVENTS = 4


def describe_main_cause(service: ServiceAvailability) -> str:
    """Name the components in the most probable cut set."""
    if service.upgraded and service.unavailability == 1:
        return "a client that lacks a fork"
    return _describe_events(service.main_cause.events) if service.cut_sets else "nothing"


def name_event(event: str) -> str:
    """Return the component, client or cause behind an event of a fault tree."""
    if is_client_fault(event):
        return " or ".join(list_faulty_clients(event))
    if cause := find_common_cause(event):
        return cause.describe(event)
    # An eviction delay is named after its component, which is in the same cut set.
    return event if is_restart(event) else event.split()[0]


def _describe_events(events: Iterable[str]) -> str:
    names = list(dict.fromkeys(map(name_event, events)))
    return (
        " and ".join(names)
        if len(names) <= _MAX_NAMED_EVENTS
        else join_truncated(names, _MAX_NAMED_EVENTS - 1)
    )


def get_service_basis(service: ServiceAvailability, sources: Sources) -> Basis:
    """Cite the failure rates of the components in a service's most probable cut sets."""
    names = dict.fromkeys(
        name for cut_set in service.cut_sets[:_CUT_SETS_PER_SERVICE] for name in cut_set.events
    )
    rates = [sources.cite_failure_rate(name) for name in names if name in sources.topology]
    faults = collect_client_faults(sources.topology)
    if any(faults[name].source for name in names if name in faults):
        chains = list_needed_chains(sources.topology, service.service)
        rates += [sources.cite_parameter(f"{chain.role}.software-faults") for chain in chains]
    common = collect_common_causes(sources.topology)
    causes = (find_common_cause(name) for name in names if name in common and common[name].source)
    rates += [sources.cite_parameter(cause.rate_parameter) for cause in causes if cause]
    if not any(rates):
        return sources.basis("availability", *sources.get_count_basis().sources)
    return sources.basis("availability", *rates)


def format_downtime(service: ServiceAvailability) -> str:
    """Format the yearly downtime with its interval. Missing failure rates make it a lower bound or unknown."""
    if service.unknown:
        return "unknown"
    low, high = (bound * MINUTES_PER_YEAR for bound in service.interval)
    qualifier = "at least " if service.unrated else ""
    return qualifier + formatting.minutes_between(low, service.downtime_minutes_per_year, high)


def build_section(results: Answers, sources: Sources) -> Section:
    """Return each service's yearly downtime and its causes: cluster services first, then the worst workloads."""
    blocks: list[Block] = [
        Sentence(numbered(note, sources.basis("availability", sources.cite_spec("failure rates", note))))
        for note in availability_notes(results.services)
    ]
    applications = {workload.name for workload in results.topology.applications}
    services = sorted(
        (service for service in results.services.values() if service.unavailability),
        key=lambda service: (service.service in applications, -round(service.unavailability, 14)),
    )
    if not services:
        return Section("Availability", tuple(blocks))
    caption = ("Expected downtime of each service per year, with p05 to p95 intervals",)
    headings = ("service", "availability", "nines", "downtime per year", "outages per year", "main cause")
    downtimes = build_limited_table(
        caption,
        headings,
        services,
        lambda service: _format_service(service, sources),
        sources,
        "availability",
    )
    figure = Figure("availability", ("Annual downtime of each service, by cause",))
    blocks += [figure, downtimes, _build_cut_set_table(services, sources)]
    return Section("Availability", tuple(blocks))


def _format_service(service: ServiceAvailability, sources: Sources) -> Row:
    basis = get_service_basis(service, sources)
    values = (
        formatting.availability(service.unavailability),
        f"{service.nines:.1f}",
        format_downtime(service),
        formatting.a_year(service.outages_per_year),
    )
    numbers = [Number(value, basis) for value in values]
    return to_row(
        formatting.service(service.service), *numbers, numbered(describe_main_cause(service), basis)
    )


def _build_cut_set_table(services: Iterable[ServiceAvailability], sources: Sources) -> Table:
    """Return the most probable cut sets. Services with the same cut sets share their rows."""
    groups: dict[tuple[RankedCutSet, ...], list[ServiceAvailability]] = {}
    for service in services:
        groups.setdefault(service.cut_sets, []).append(service)
    caption = "Minimal cut sets: the failures that take each service down, most likely first"
    if len(groups) > _MAX_CUT_SET_GROUPS:
        caption += "; see `meshlab availability --service NAME` for the other services"
    rows = (
        row
        for group in islice(groups.values(), _MAX_CUT_SET_GROUPS)
        for row in _format_cut_sets(group, sources)
    )
    headings = ("service", "failed components", "share of downtime", "downtime per year", "total cut sets")
    return Table((caption,), headings, tuple(rows))


def _format_cut_sets(group: list[ServiceAvailability], sources: Sources) -> Iterator[Row]:
    service = group[0]
    basis = get_service_basis(service, sources)
    names = numbered(join_truncated(formatting.service(member.service) for member in group), basis)
    for rank, cut_set in enumerate(service.cut_sets[:_CUT_SETS_PER_SERVICE]):
        is_first_row = rank == 0
        yield to_row(
            names if is_first_row else "",
            numbered(_describe_events(cut_set.events), basis),
            Number(formatting.share(cut_set.probability / service.unavailability), basis),
            Number(f"{formatting.minutes(cut_set.probability * MINUTES_PER_YEAR)} min", basis),
            Number(f"{service.cut_set_count:,}", basis) if is_first_row else "",
        )


def build_quorum_section(results: Answers, sources: Sources) -> Section | None:
    """Return how near each Raft group is to losing its quorum; None if there is no group."""
    if not results.advice:
        return None
    rows = tuple(_format_quorum(advice, sources) for advice in results.advice)
    headings = (
        "group",
        "voters up",
        "quorum",
        "spare voters",
        "single points of failure",
        "their failure rate",
    )
    table = Table(("Raft groups with the nodes that are up today",), headings, rows)
    return Section("Quorum margin", (table,))


def _format_quorum(advice: Advice, sources: Sources) -> Row:
    status = advice.now
    basis = get_quorum_basis(advice, sources)
    return to_row(
        advice.group,
        Number(f"{len(status.up)} of {len(status.group.voters)}", basis),
        Number(f"{status.group.quorum}", basis),
        Number(f"{status.margin}", basis),
        ", ".join(critical.component for critical in status.critical_components) or "none",
        Number(f"{count_quorum_losses_per_year(advice):.2g} per year", basis),
    )


def count_quorum_losses_per_year(advice: Advice) -> float:
    """Return the summed failure rate of the components whose failure alone ends a group's quorum."""
    return sum(critical.reliability.rate for critical in advice.now.critical_components) * formatting.YEAR


def get_quorum_basis(advice: Advice, sources: Sources) -> Basis:
    """Cite a group's voters and the failure rates of its single points of failure."""
    voters = sources.cite_spec(f"raft-groups, {advice.group}", f"voters {', '.join(advice.now.group.voters)}")
    rates = (sources.cite_failure_rate(critical.component) for critical in advice.now.critical_components)
    return sources.basis("margin", voters, *rates)


def build_recovery_section(results: Answers, sources: Sources) -> Section | None:
    """Return the recovery times; None if there is no chain node and no Raft group."""
    if not results.recoveries:
        return None
    headings = ["workload", "after", "time (p05 to p95)", "method"]
    if results.has_chain_nodes:
        headings.append("risk that block replay never catches up")
    rows = tuple(_format_recovery(recovery, sources)[: len(headings)] for recovery in results.recoveries)
    caption = ("Time to catch up, from the end of an outage or the loss of a disk",)
    return Section("Recovery time", (Table(caption, tuple(headings), rows),))


def _format_recovery(recovery: Recovery, sources: Sources) -> Row:
    basis = _get_recovery_basis(recovery, sources)
    seconds = recovery.seconds
    low, mid, high = (humanize_duration(round(value)) for value in (seconds.low, seconds.mid, seconds.high))
    return to_row(
        recovery.workload,
        numbered(recovery.after, basis),
        Number(f"{mid} ({low} to {high})", basis),
        recovery.way,
        Number(formatting.share(recovery.never), basis),
    )


def _get_recovery_basis(recovery: Recovery, sources: Sources) -> Basis:
    topology = sources.topology
    if any(group.name == recovery.workload for group in topology.raft_groups):
        last_voter = topology.raft_group(recovery.workload).voters[-1]
        members = (workload.name for workload in topology.workloads if workload.group == recovery.workload)
        row_names = sources.get_row_names(("etcd", *members))
        rows = sources.cite_matching_rows("growth.csv", recovery.source, users=row_names)
        boot = sources.cite_parameter(f"machine.{last_voter}.boot")
        return sources.basis("recovery", boot, *rows, *sources.cite_links())
    role = topology.workload(recovery.workload).role
    names = [f"{role}.catch-up", f"{role}.consensus-catch-up", f"{role}.resync", f"{role}.block-time"]
    if "disk" in recovery.after:
        names = ["disk.replace", f"{role}.resync"]
    return sources.basis("chain-recovery", *map(sources.cite_parameter, names))
