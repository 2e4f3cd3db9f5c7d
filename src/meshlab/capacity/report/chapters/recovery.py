"""The section on how long stateful workloads and Raft voters take to catch up."""

from __future__ import annotations

from meshlab.base.units import humanize_duration
from meshlab.capacity.forecast import Recovery
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import Row, to_row
from meshlab.capacity.report.document import Basis, Number, Section, Table, numbered


def build_section(results: Answers, sources: Sources) -> Section | None:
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
    basis = _get_basis(recovery, sources)
    seconds = recovery.seconds
    low, mid, high = (humanize_duration(round(value)) for value in (seconds.low, seconds.mid, seconds.high))
    return to_row(
        recovery.workload,
        numbered(recovery.after, basis),
        Number(f"{mid} ({low} to {high})", basis),
        recovery.way,
        Number(formatting.share(recovery.never), basis),
    )


def _get_basis(recovery: Recovery, sources: Sources) -> Basis:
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
