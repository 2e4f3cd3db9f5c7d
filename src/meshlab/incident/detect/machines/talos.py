"""Detect Talos services that restart or fail health checks, and pods killed by the Talos OOM controller."""

import math
from collections.abc import Iterator

from meshlab.base.units import humanize_bytes, humanize_duration
from meshlab.incident.detect.bursts import build_finding, get_subject, group_bursts
from meshlab.incident.detect.formatting import format_occurrences, shorten_text, summarize_names
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    collect_values,
    deduplicate_rows,
    get_float,
    sort_in_log_order,
)
from meshlab.incident.store.rows import EvidenceRow

OOM_CONTROLLER = "runtime.OOMController"
AMPLE_FREE_BYTES = 1 << 30
"""A machine with this much available memory has not run out."""
_UNEXPECTED_EXIT_TEXT = "going to restart"
"""Talos logs this when a service exits without being stopped."""
MIN_LOOP_STARTS = 3
"""This many starts in one burst are a restart loop."""


def detect_oom_controller_kills(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect pods killed by the Talos userspace OOM controller.

    It acts on memory pressure (PSI), which heavy disk I/O also raises. Until siderolabs/talos#12602, it killed
    pods on machines with ample free memory. The kernel's OOM killer logs ``Out of memory: Killed process``
    instead.
    """
    controller_rows = (
        row
        for row in evidence.select("killed")
        if {OOM_CONTROLLER, "OOMAction"} & {*collect_values([row], "controller", "resource")}
    )
    for machine, rows in group_bursts(deduplicate_rows(controller_rows), get_subject):
        kills = [row for row in rows if row.keys.get("cgroup")] or rows
        victims = sorted({name for row in rows for name in _extract_program_names(row.keys.get("processes"))})
        victim = summarize_names(victims) or "a pod"
        location_suffix = f" on {machine}" if machine != "talos" else ""
        text = f"the Talos OOM controller ({OOM_CONTROLLER}) killed {victim}{location_suffix}"
        text += f" {format_occurrences(len(kills))} with SIGKILL"
        if memory_sample := _find_free_memory_sample(evidence, machine, kills):
            text += f"; memory was free: {humanize_bytes(float(memory_sample.keys['value']))}"
        victim_rows = (row for row in rows if row.keys.get("processes"))
        yield build_finding(
            "killed-by-oom-controller", machine, text, kills, kills[0], *victim_rows, memory_sample
        )


def detect_restart_loops(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect services in a restart loop. Talos retries indefinitely.

    An exit ``without error`` is unexpected too (pkg/system/runner/restart). A single exit and start is a normal
    restart or boot.
    """
    service_rows = evidence.select("started", "stopped", "crash", by="talos", having="service")
    events = (row for row in service_rows if row.kind != "started" or row.keys.get("pid"))
    for (machine, service), rows in group_bursts(deduplicate_rows(events), _get_service_key):
        starts = [row for row in rows if row.kind == "started"]
        exits = [row for row in rows if row.kind != "started"]
        unexpected_exits = [row for row in exits if _UNEXPECTED_EXIT_TEXT in row.text]
        if len(unexpected_exits) < MIN_LOOP_STARTS - 1 and (
            len(starts) < MIN_LOOP_STARTS or len(exits) < MIN_LOOP_STARTS - 1
        ):
            continue
        text = f"{service} on {machine} keeps restarting: it started {format_occurrences(len(starts))}"
        text += f" within {humanize_duration(round(rows.seconds))}" if rows.seconds > 0 else ""
        text += f" and exited {format_occurrences(len(exits))}"
        proof = cite_rows([(unexpected_exits or exits)[-1], *starts])
        details = {"service": service, "program": service}
        yield build_finding("crash", machine, text, rows, proof=proof, count=len(starts), details=details)


def detect_unhealthy_services(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect running services that fail their health check for minutes, or until the logs end.

    The etcd check is a quorum read, so its failure is attributed to the cluster rather than one member. It
    always fails on a learner.
    """
    end_kinds = ("healthy", "started", "stopped", "crash")
    events = sort_in_log_order(evidence.select("unhealthy", *end_kinds, by="talos", having="service"))
    for (machine, service), rows in group_bursts(events, _get_service_key, math.inf, end_kinds):
        exited = rows.recovery is not None and rows.recovery.kind in ("stopped", "crash")
        if not (exited or rows.transient or rows[-1].keys.get("learner")):
            reason = shorten_text(
                str(rows[-1].keys.get("last") or rows[-1].text).partition("failed: ")[2], 160
            )
            text = f"{service} on {machine} is running but fails its health check{f': {reason}' if reason else ''}"
            fault, component = ("etcd-mute", "etcd") if service == "etcd" else ("unhealthy", machine)
            proof, details = cite_rows(rows[-1:]), {"program": service}
            yield build_finding(
                fault,
                component,
                text,
                rows,
                kind="unhealthy",
                end=rows.open_end,
                proof=proof,
                details=details,
            )


def _get_service_key(row: EvidenceRow) -> tuple[str, str]:
    return row.component, str(row.keys["service"])


def _extract_program_names(processes: object) -> list[str]:
    """Return the program names in command lines, skipping bare PIDs and the ``pause`` process of every pod."""
    lines = processes if isinstance(processes, list) else [processes]
    names = [line.split(" ")[0].rpartition("/")[2] for line in lines if isinstance(line, str) and line]
    return [name for name in names if name != "pause" and not name.isdigit()]


def _find_free_memory_sample(
    evidence: Evidence, machine: str, kills: list[EvidenceRow]
) -> EvidenceRow | None:
    """Return the available-memory sample closest to the kills, if it exceeds `AMPLE_FREE_BYTES`."""
    samples = (row for row in evidence.select_around(kills, "sample") if row.component == machine)
    memory_samples = (row for row in samples if row.keys.get("metric") == "node_memory_MemAvailable_bytes")
    nearest = min(
        memory_samples, key=lambda row: min(abs(row.time - kill.time) for kill in kills), default=None
    )
    return nearest if nearest and get_float(nearest, "value") > AMPLE_FREE_BYTES else None
