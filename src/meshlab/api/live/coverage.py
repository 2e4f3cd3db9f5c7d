"""Describe what a cluster snapshot lacks because a read was denied, failed or was never made."""

from __future__ import annotations

from collections.abc import Collection

from meshlab.api.result import format_name_list
from meshlab.importers.snapshot import Outcome, Snapshot
from meshlab.importers.snapshot.kinds import SYSTEM_KINDS
from meshlab.live.clients import SYSTEMS


def describe_coverage_gaps(
    snapshot: Snapshot, kinds: Collection[str], systems: Collection[str] = SYSTEMS
) -> list[str]:
    """Return one note per system with failed reads, then one per system that was not read.

    Only the Kubernetes kinds in `kinds` are reported.
    """
    failures = []
    absences = []
    for system in (system for system in SYSTEMS if system in systems):
        name = SYSTEMS[system]
        reads = [read for read in snapshot.reads if read.system == system]
        reads = [read for read in reads if read.kind in kinds or read.kind in SYSTEM_KINDS]
        failed_reads = [read for read in reads if read.outcome in (Outcome.DENIED, Outcome.FAILED)]
        absent_reads = [read for read in reads if read.outcome == Outcome.ABSENT]
        if failed_reads:
            names = format_name_list(dict.fromkeys(read.kind for read in failed_reads))
            failures.append(f"{name}: cannot read {names}: {failed_reads[0].detail}")
        if absent_reads and absent_reads[0].source == name:  # a live system without credentials
            absences.append(absent_reads[0].detail)
        elif absent_reads:
            names = format_name_list(
                f"{read.kind} of {read.scope}" if read.scope else read.kind for read in absent_reads
            )
            absences.append(f"{name}: not in the source: {names}.")
    if snapshot.get_records("Pod") and (reason := snapshot.why_unread("Pod")):
        failures.insert(0, f"Other applications may exist: {reason}.")
    return [*failures, *absences, *snapshot.source_notes]
