"""Talos machines: services that do not stay up, and pods that Talos' own controller killed for their memory."""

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
"""Bytes that are free when nobody has run out of memory."""
_UNASKED = "going to restart"
"""What Talos says of a runner that ended without having been asked to."""
LOOPS = 3
"""Starts of a service within one piece of evidence that are no restart any more."""


def killed(evidence: Evidence) -> Iterator[Finding]:
    """Pods that Talos' out-of-memory controller killed: the kernel had no part in it.

    It goes by the pressure on memory (PSI), which heavy disk I/O raises as well: until siderolabs/talos#12602 it killed
    pods of a machine with much free memory. The kernel's killer says ``Out of memory: Killed process`` instead.
    """
    own = (
        row
        for row in evidence.of("killed")
        if {CONTROLLER, "OOMAction"} & {*values([row], "controller", "resource")}
    )
    for machine, rows in bursts(distinct(own), subject):
        kills = [row for row in rows if row.keys.get("cgroup")] or rows
        victims = sorted({name for row in rows for name in _programs(row.keys.get("processes"))})
        whom = first(victims) or "a pod"
        where = f" on {machine}" if machine != "talos" else ""
        text = (
            f"the Talos OOM controller ({CONTROLLER}) killed {whom}{where} {times(len(kills))} with SIGKILL"
        )
        if free := _free(evidence, machine, kills):
            text += f"; memory was free: {size(float(free.keys['value']))}"
        named = (row for row in rows if row.keys.get("processes"))
        yield finding("killed-by-oom-controller", machine, text, kills, kills[0], *named, free)


def restarted(evidence: Evidence) -> Iterator[Finding]:
    """A service of a machine that ends and is started again and again; Talos tries for ever.

    A runner that ended ``without error`` was not asked to end either (pkg/system/runner/restart). One start after an
    end is how a service is restarted, and how a machine boots.
    """
    events = (
        row for row in evidence.of("started", "stopped", "crash", by="talos") if row.keys.get("service")
    )
    events = (row for row in events if row.kind != "started" or row.keys.get("pid"))
    for (machine, service), rows in bursts(distinct(events), _service):
        starts = [row for row in rows if row.kind == "started"]
        ends = [row for row in rows if row.kind != "started"]
        unasked = [row for row in ends if _UNASKED in row.text]
        if len(unasked) < LOOPS - 1 and (len(starts) < LOOPS or len(ends) < LOOPS - 1):
            continue
        text = f"{service} on {machine} keeps restarting: it started {times(len(starts))}"
        text += f" within {duration(round(rows.seconds))}" if rows.seconds > 0 else ""
        text += f" and exited {times(len(ends))}"
        proof = places([(unasked or ends)[-1], *starts])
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
    """Services that run and fail their health check for minutes, or until the logs end.

    etcd's check reads through its quorum, so one that ends without an answer tells of no member alone; that of a
    learner fails as long as it has no vote.
    """
    ends = ("healthy", "started", "stopped", "crash")
    events = as_said(row for row in evidence.of("unhealthy", *ends, by="talos") if row.keys.get("service"))
    for (machine, service), rows in bursts(events, _service, math.inf, ends):
        exited = rows.recovery is not None and rows.recovery.kind in ("stopped", "crash")
        if not (exited or rows.transient or rows[-1].keys.get("learner")):
            why = short(str(rows[-1].keys.get("last") or rows[-1].text).partition("failed: ")[2], 160)
            text = f"{service} on {machine} is running but fails its health check{f': {why}' if why else ''}"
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
    """Gives the names of programs by their command lines; numbers tell nothing, and every pod has a ``pause``."""
    lines = processes if isinstance(processes, list) else [processes]
    names = [line.split(" ")[0].rpartition("/")[2] for line in lines if isinstance(line, str) and line]
    return [name for name in names if name != "pause" and not name.isdigit()]


def _free(evidence: Evidence, machine: str, kills: list[Row]) -> Row | None:
    """Gives the measurement of free memory that is nearest to the kills, where much was free."""
    samples = (row for row in evidence.around(kills, "sample") if row.component == machine)
    free = (row for row in samples if row.keys.get("metric") == "node_memory_MemAvailable_bytes")
    nearest = min(free, key=lambda row: min(abs(row.time - kill.time) for kill in kills), default=None)
    return nearest if nearest and number(nearest, "value") > MUCH else None
