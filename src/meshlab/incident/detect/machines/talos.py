"""Talos machines: services that do not stay up, and pods that Talos' own controller killed for their memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.interface import (
    Evidence,
    Finding,
    as_said,
    distinct,
    each_burst,
    moment,
    places,
    span,
)
from meshlab.incident.detect.words import first, short, times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration, size

CONTROLLER = "runtime.OOMController"
MUCH = 1 << 30
"""Bytes that are free when nobody has run out of memory."""
_UNASKED = "going to restart"
"""What Talos says of a runner that ended without having been asked to."""
LOOPS = 3
"""Starts of a service within one piece of evidence that are no restart any more."""
AROUND_S = 600.0
"""How far from a kill a measurement of the memory still tells of it."""


def killed(evidence: Evidence) -> Iterator[Finding]:
    """Pods that Talos' out-of-memory controller killed: the kernel had no part in it.

    It goes by the pressure on memory (PSI), which heavy disk I/O raises as well: until siderolabs/talos#12602 it killed
    pods of a machine with much free memory. The kernel's killer says ``Out of memory: Killed process`` instead.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("killed")):
        if row.keys.get("controller") == CONTROLLER or row.keys.get("resource") == "OOMAction":
            of[row.component].append(row)
    for machine, rows in each_burst(of):
        kills = [row for row in rows if row.keys.get("cgroup")] or rows
        victims = sorted({name for row in rows for name in _programs(row.keys.get("processes"))})
        whom = first(victims) or "a pod"
        where = f" on {machine}" if machine != "talos" else ""
        text = (
            f"the Talos OOM controller ({CONTROLLER}) killed {whom}{where} {times(len(kills))} with SIGKILL"
        )
        start, end = span(kills)
        free = _free(evidence, machine, kills)
        if free:
            text += f"; memory was free: {size(float(free.keys['value']))}"
        proof = places(
            [kills[0], *(row for row in rows if row.keys.get("processes")), *([free] if free else []), *kills]
        )
        yield Finding("killed-by-oom-controller", machine, text, start, end, State.DEGRADED, proof)


def restarted(evidence: Evidence) -> Iterator[Finding]:
    """A service of a machine that ends and is started again and again; Talos tries for ever.

    A runner that ended ``without error`` was not asked to end either (pkg/system/runner/restart). One start after an
    end is how a service is restarted, and how a machine boots.
    """
    of: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("started", "stopped", "crash")):
        if (
            row.actor == "talos"
            and row.keys.get("service")
            and (row.kind != "started" or row.keys.get("pid"))
        ):
            of[row.component, str(row.keys["service"])].append(row)
    for (machine, service), rows in each_burst(of):
        starts = [row for row in rows if row.kind == "started"]
        ends = [row for row in rows if row.kind != "started"]
        unasked = [row for row in ends if _UNASKED in row.text]
        if len(unasked) < LOOPS - 1 and (len(starts) < LOOPS or len(ends) < LOOPS - 1):
            continue
        start, end = span(rows)
        text = f"{service} on {machine} keeps restarting: it started {times(len(starts))}"
        text += f" within {duration(round(end[0] - start[0]))}" if end and end[0] > start[0] else ""
        text += f" and exited {times(len(ends))}"
        proof = places([(unasked or ends)[-1], *starts])
        yield Finding("crash", machine, text, start, end, State.DEGRADED, proof, count=len(starts))


def unwell(evidence: Evidence) -> Iterator[Finding]:
    """Services that run and fail their check when they are last heard of.

    etcd's check reads through its quorum, so one that ends without an answer tells of no member alone; that of a
    learner fails as long as it has no vote.
    """
    last: dict[tuple[str, str], Row] = {}
    for row in as_said(evidence.of("healthy", "unhealthy", "started", "stopped", "crash")):
        if row.actor == "talos" and row.keys.get("service"):
            last[row.component, str(row.keys["service"])] = row
    for (machine, service), row in sorted(last.items()):
        if row.kind == "unhealthy" and not row.keys.get("learner"):
            why = short(str(row.keys.get("last") or row.text).partition("failed: ")[2], 160)
            text = f"{service} on {machine} is running but fails its health check{f': {why}' if why else ''}"
            fault = "etcd-mute" if service == "etcd" else ""
            component = "etcd" if service == "etcd" else machine
            yield Finding(
                "unhealthy", component, text, moment(row), None, State.DEGRADED, places([row]), fault
            )


def _programs(processes: object) -> list[str]:
    """Gives the names of programs by their command lines; numbers tell nothing, and every pod has a ``pause``."""
    lines = processes if isinstance(processes, list) else [processes]
    names = [line.split(" ")[0].rpartition("/")[2] for line in lines if isinstance(line, str) and line]
    return [name for name in names if name != "pause" and not name.isdigit()]


def _free(evidence: Evidence, machine: str, kills: list[Row]) -> Row | None:
    """Gives the measurement of free memory that is nearest to the kills, where much was free."""
    found = [
        row
        for row in evidence.of("sample")
        if row.keys.get("metric") == "node_memory_MemAvailable_bytes"
        and row.component == machine
        and (not row.dated or any(abs(row.time - kill.time) < AROUND_S for kill in kills if kill.dated))
        and isinstance(row.keys.get("value"), (int, float))
    ]
    found.sort(
        key=lambda row: (
            min((abs(row.time - kill.time) for kill in kills), default=0.0) if row.dated else AROUND_S
        )
    )
    return found[0] if found and float(found[0].keys["value"]) > MUCH else None
