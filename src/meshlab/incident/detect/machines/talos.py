"""Detect Talos services that restart or fail health checks, and pods killed by the Talos OOM controller."""

from __future__ import annotations

import math
from collections.abc import Iterator

from meshlab.incident.detect.bursts import bursts, finding, subject
from meshlab.incident.detect.formatting import first, short, times
from meshlab.incident.detect.interface import Evidence, Finding, as_said, distinct, places
from meshlab.incident.detect.values import number, values
from meshlab.incident.store.rows import Row
from meshlab.model.units import duration, size

CONTROLLER = "runtime.OOMController"
MUCH = 1 << 30
"""A machine with this much available memory has not run out."""
_UNASKED = "going to restart"
"""Talos logs this when a service exits without being stopped."""
LOOPS = 3
"""This many starts in one burst are a restart loop."""


def killed(evidence: Evidence) -> Iterator[Finding]:
    """Detect pods killed by the Talos userspace OOM controller.

    It acts on memory pressure (PSI), which heavy disk I/O also raises. Until siderolabs/talos#12602, it killed
    pods on machines with ample free memory. The kernel's OOM killer logs ``Out of memory: Killed process``
    instead.
    """
    controller_rows = (
        row
        for row in evidence.of("killed")
        if {CONTROLLER, "OOMAction"} & {*values([row], "controller", "resource")}
    )
    for machine, rows in bursts(distinct(controller_rows), subject):
        kills = [row for row in rows if row.keys.get("cgroup")] or rows
        victims = sorted({name for row in rows for name in _programs(row.keys.get("processes"))})
        victim = first(victims) or "a pod"
        where = f" on {machine}" if machine != "talos" else ""
        text = (
            f"the Talos OOM controller ({CONTROLLER}) killed "
            f"{victim}{where} {times(len(kills))} with SIGKILL"
        )
        if free := _free(evidence, machine, kills):
            text += f"; memory was free: {size(float(free.keys['value']))}"
        named = (row for row in rows if row.keys.get("processes"))
        yield finding("killed-by-oom-controller", machine, text, kills, kills[0], *named, free)


def restarted(evidence: Evidence) -> Iterator[Finding]:
    """Detect services in a restart loop. Talos retries indefinitely.

    An exit ``without error`` is unexpected too (pkg/system/runner/restart). A single exit and start is a normal
    restart or boot.
    """
    events = (
        row for row in evidence.of("started", "stopped", "crash", by="talos") if row.keys.get("service")
    )
    events = (row for row in events if row.kind != "started" or row.keys.get("pid"))
    for (machine, service), rows in bursts(distinct(events), _service):
        starts = [row for row in rows if row.kind == "started"]
        exits = [row for row in rows if row.kind != "started"]
        unexpected = [row for row in exits if _UNASKED in row.text]
        if len(unexpected) < LOOPS - 1 and (len(starts) < LOOPS or len(exits) < LOOPS - 1):
            continue
        text = f"{service} on {machine} keeps restarting: it started {times(len(starts))}"
        text += f" within {duration(round(rows.seconds))}" if rows.seconds > 0 else ""
        text += f" and exited {times(len(exits))}"
        proof = places([(unexpected or exits)[-1], *starts])
        yield finding(
            "crash",
            machine,
            text,
            rows,
            proof=proof,
            count=len(starts),
            details={"service": service, "program": service},
        )


def unwell(evidence: Evidence) -> Iterator[Finding]:
    """Detect running services that fail their health check for minutes, or until the logs end.

    The etcd check is a quorum read, so its failure is attributed to the cluster rather than one member. It
    always fails on a learner.
    """
    end_kinds = ("healthy", "started", "stopped", "crash")
    events = as_said(
        row for row in evidence.of("unhealthy", *end_kinds, by="talos") if row.keys.get("service")
    )
    for (machine, service), rows in bursts(events, _service, math.inf, end_kinds):
        exited = rows.recovery is not None and rows.recovery.kind in ("stopped", "crash")
        if not (exited or rows.transient or rows[-1].keys.get("learner")):
            reason = short(str(rows[-1].keys.get("last") or rows[-1].text).partition("failed: ")[2], 160)
            text = f"{service} on {machine} is running but fails its health check{f': {reason}' if reason else ''}"
            fault, component = ("etcd-mute", "etcd") if service == "etcd" else ("unhealthy", machine)
            yield finding(
                fault,
                component,
                text,
                rows,
                kind="unhealthy",
                end=rows.open_end,
                proof=places(rows[-1:]),
                details={"program": service},
            )


def _service(row: Row) -> tuple[str, str]:
    return row.component, str(row.keys["service"])


def _programs(processes: object) -> list[str]:
    """Return the program names in command lines, skipping bare PIDs and the ``pause`` process of every pod."""
    lines = processes if isinstance(processes, list) else [processes]
    names = [line.split(" ")[0].rpartition("/")[2] for line in lines if isinstance(line, str) and line]
    return [name for name in names if name != "pause" and not name.isdigit()]


def _free(evidence: Evidence, machine: str, kills: list[Row]) -> Row | None:
    """Return the available-memory sample closest to the kills, if it exceeds `AMPLE_FREE_BYTES`."""
    samples = (row for row in evidence.around(kills, "sample") if row.component == machine)
    free = (row for row in samples if row.keys.get("metric") == "node_memory_MemAvailable_bytes")
    nearest = min(free, key=lambda row: min(abs(row.time - kill.time) for kill in kills), default=None)
    return nearest if nearest and number(nearest, "value") > MUCH else None
