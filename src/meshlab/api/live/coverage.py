"""Notes on the gaps in a snapshot's coverage."""

from __future__ import annotations

from collections.abc import Collection

from meshlab.api.result import format_name_list
from meshlab.live.clients import SYSTEMS
from meshlab.model.snapshot import Outcome, Snapshot
from meshlab.model.snapshot.kinds import SYSTEM_KINDS


def describe_coverage_gaps(
    snapshot: Snapshot, kinds: Collection[str], systems: Collection[str] = SYSTEMS
) -> list[str]:
    """Return a line per system with failed reads, then with absent data. `kinds` selects Kubernetes kinds."""
    failures = []
    absences = []
    for system in (system for system in SYSTEMS if system in systems):
        name = SYSTEMS[system]
        reads = [read for read in snapshot.reads if read.system == system]
        reads = [read for read in reads if read.kind in kinds or read.kind in SYSTEM_KINDS]
        failed = [read for read in reads if read.outcome in (Outcome.DENIED, Outcome.FAILED)]
        absent = [read for read in reads if read.outcome == Outcome.ABSENT]
        if failed:
            names = format_name_list(dict.fromkeys(read.kind for read in failed))
            failures.append(f"{name}: cannot read {names}: {failed[0].detail}")
        if absent and absent[0].source == name:  # a live system without credentials
            absences.append(absent[0].detail)
        elif absent:
            names = format_name_list(
                f"{read.kind} of {read.scope}" if read.scope else read.kind for read in absent
            )
            absences.append(f"{name}: not in the source: {names}.")
    if snapshot.get_records("Pod") and (reason := snapshot.why_unread("Pod")):
        failures.insert(0, f"Other applications may exist: {reason}.")
    return [*failures, *absences, *snapshot.source_notes]
