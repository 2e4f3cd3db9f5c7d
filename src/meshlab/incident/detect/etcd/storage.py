"""Detect etcd storage faults: NOSPACE and CORRUPT alarms, fragmentation and damaged data files."""

import math
from collections.abc import Iterator, Mapping, Sequence

from meshlab.base.units import UnitError, parse_with_unit
from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import RowBurst, build_finding, get_subject, group_bursts, split_bursts
from meshlab.incident.detect.formatting import join_names
from meshlab.incident.detect.interface import Evidence, IncidentFinding, collect_values, deduplicate_rows
from meshlab.incident.store.rows import EvidenceRow, sort_rows

FRAGMENTATION_RATIO = 3.0
"""A database more than this many times the size of its data is reported as fragmented."""
MAX_STARTUP_S = 60.0
"""The estimated maximum time from reading the WAL to the first message from the leader."""


def detect_nospace_alarms(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect NOSPACE alarms. One member raises the alarm, and all reject writes until an operator disarms it.

    Elections and reads still work (etcd 3.5, server/etcdserver/apply.go, ``applierV3Capped``). A database is
    fragmented if it is much larger than its size in use or than another member's. Only defragmentation frees
    that space; compaction does not.
    """
    server_rows = [row for row in evidence.select("nospace", by="etcd") if not row.keys.get("device")]
    omni_lines = {
        match.row.evidence for match in evidence.signature_matches if match.fault.id == "omni-etcd-full"
    }
    database_rows = evidence.select("nospace", having="database")
    client_rows = [row for row in database_rows if row.actor != "etcd" and row.evidence not in omni_lines]
    for members, rows in _find_alarm_periods(evidence, "NOSPACE", server_rows + client_rows):
        location = f" on {join_names(members)}" if members else ""
        text = f"etcd rejects writes: alarm NOSPACE{location}; reads and elections still work"
        if fragmentation := _describe_fragmentation(evidence, [*evidence.select("state"), *rows]):
            text += f"; {fragmentation}; defragment one member at a time, then disarm the alarm"
        yield build_finding("nospace", "etcd", text, rows, *rows, rows.recovery)


def detect_inconsistent_data(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect hash mismatches between members, for which etcd raises a CORRUPT alarm.

    All members then reject reads and writes (``applierV3Corrupt``). Hashes do not show which copy is correct.
    With three members, the two that agree are assumed to be.
    """
    mismatch_rows = [row for row in evidence.select("corrupt", by="etcd") if not _is_local_damage(row)]
    for members, rows in _find_alarm_periods(evidence, "CORRUPT", mismatch_rows):
        text = "the members of etcd hold different data"
        if members:
            text += f": alarm CORRUPT on {join_names(members)} blocks all requests until it is disarmed"
        yield build_finding(
            "corrupt", members[0] if len(members) == 1 else "etcd", text, rows, *rows, rows.recovery
        )


def detect_damaged_data(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect a member that exits because its own files are corrupt or incomplete.

    The cause is a faulty disk or a partial restore, not another member. etcd treats an unreadable record as a
    torn write and truncates the WAL there (etcd 3.5, server/wal/repair.go). If that drops acknowledged entries,
    the WAL was corrupt rather than stale.
    """
    for machine, rows in group_bursts(
        filter(_is_local_damage, deduplicate_rows(evidence.select("corrupt", by="etcd"))), get_subject
    ):
        # "counted" is the Raft index that the member had acknowledged, but that its log no longer reaches.
        lost_entry_rows = [row for row in rows if row.keys.get("counted")]
        startup_rows = []
        if lost_entry_rows and lost_entry_rows[0].dated:
            startup_rows = evidence.select_near(lost_entry_rows[0].time, MAX_STARTUP_S, 0.0, "state")
        truncations = [row for row in startup_rows if row.keys.get("cut") and row.component == machine]
        if lost_entry_rows:
            acked_index = lost_entry_rows[0].keys["counted"]
            last_index = lost_entry_rows[0].keys.get("last", 0)
            text = f"the etcd log on {machine} ends at entry {last_index}, but it had acknowledged entry {acked_index}"
            text += (
                ": it could not read the next record and truncated its log there"
                if truncations
                else ": its data was lost, deleted or replaced while it remained a member"
            )
        else:
            text = f"the etcd data on {machine} is corrupt or incomplete ({rows[0].keys['damage']})"
            text += ", so the member cannot start"
        fault = "lost-log" if lost_entry_rows and not truncations else "corrupt"
        crashes = evidence.select_around(rows, "crash")
        exits = [row for row in crashes if row.component == machine and row.keys.get("service") == "etcd"]
        yield build_finding(fault, machine, text, rows, *rows[:3], *truncations[-1:], *exits[-1:])


def _is_local_damage(row: EvidenceRow) -> bool:
    """Return whether a row reports damaged local files, as opposed to a mismatch with other members."""
    return bool(row.keys.get("damage") or row.keys.get("counted"))


def _find_alarm_periods(
    evidence: Evidence, alarm: str, rows: list[EvidenceRow]
) -> Iterator[tuple[list[str], RowBurst]]:
    """Yield each period of an alarm with its members. If the logs show no disarming, silence ends a period."""
    disarms = [
        row for row in evidence.select("healthy", by="etcd") if row.dated and row.keys.get("alarm") == alarm
    ]
    for burst in split_bursts(sort_rows(rows + disarms), math.inf if disarms else BURST_GAP_S, ("healthy",)):
        # Errors just after a disarm come from requests in flight, unless they name the alarm again.
        in_flight = any(
            0 <= burst[0].time + burst.seconds - disarm.time < MAX_STARTUP_S for disarm in disarms
        )
        if collect_values(burst, "alarm") or not in_flight:
            yield sorted(set(map(evidence.resolve_name, collect_values(burst, "member"))) - {"0"}), burst


def _describe_fragmentation(evidence: Evidence, rows: Sequence[EvidenceRow]) -> str:
    """Describe the fragmentation of the largest database, or return "" if it is mostly data."""
    statuses: dict[str, Mapping[str, object]] = {
        evidence.resolve_name(row.keys.get("member", row.component)): row.keys
        for row in rows
        if row.keys.get("db size")
    }
    if not statuses:
        return ""
    size_bytes = {name: parse_size_bytes(str(keys["db size"])) for name, keys in statuses.items()}
    largest = max(size_bytes, key=size_bytes.__getitem__)
    smallest = min(size_bytes, key=size_bytes.__getitem__)
    total = str(statuses[largest]["db size"])
    used = str(statuses[largest].get("in use", "")).partition(" (")[0]
    if used and size_bytes[largest] > FRAGMENTATION_RATIO * parse_size_bytes(used) > 0:
        return f"{used} of {total} is in use on {largest}: the rest is fragmentation"
    if size_bytes[largest] > FRAGMENTATION_RATIO * size_bytes[smallest] > 0:
        data = statuses[smallest]["db size"]
        return f"{largest} uses {total} for data that takes {data} on {smallest}: the rest is fragmentation"
    return ""


def parse_size_bytes(text: str) -> float:
    """Parse a size such as ``2.1 GB``. Return 0 if it is invalid."""
    try:
        return parse_with_unit(text, "size")
    except UnitError:
        return 0.0
