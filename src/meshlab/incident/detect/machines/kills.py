"""Processes that were killed, by the kernel for memory or by others: how often, after how long, and what went on."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise

from meshlab.incident.detect.bursts import bursts, finding, grouped, split
from meshlab.incident.detect.chains.nodes import Node, chain, chain_of, component, machine
from meshlab.incident.detect.formatting import joined, times
from meshlab.incident.detect.interface import Evidence, Finding, distinct, gap, moment, places, span
from meshlab.incident.detect.values import number
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration, size

_INVOKED = " invoked oom-killer: "
SAME_S = 30.0
"""What is said of a kill by others than the kernel is said this soon."""
NEARLY = 0.05
"""How much of a life may be unknown that is told."""
APART_S = 10.0
"""By how much two clocks of one boot may drift apart in an incident."""
SOON_S = 600.0
"""A boot this soon after a kill has to do with it."""
REFILL_S = 6 * 3600.0
"""A chain node can take hours to fill its memory again, so kills this far apart are one crash loop."""
MOST_LIVES = 4
SIGKILL = 9

Kill = list[Row]
"""Lines that tell of one kill, the most exact first."""


def by_kernel(evidence: Evidence) -> Iterator[Finding]:
    """Processes that the kernel's out-of-memory killer ended, one fact per process and machine.

    One kill is told in several files and by several programs: the kernel's line with the process id counts
    (mm/oom_kill.c). A machine whose uptime goes on has not booted in between, whatever its processes did.
    """
    for (where, process), kills in _series(evidence):
        first = kills[0][0]
        last = kills[-1][0]
        whom = f"{process} on {where}" if where else process
        text = f"{whom} was killed by the kernel {times(sum(map(_count, kills)))}: "
        limited = all(kill[0].keys.get("limit") == "cgroup" for kill in kills)
        text += "out of memory" + (" at its container's limit" if limited else "")
        used = max(number(kill[0], "rss") for kill in kills)
        text += f" ({size(used)} in use)" if used else ""
        name = chain_of(evidence, process, where)
        births = _births(evidence, where, name, process)
        lived = _lives(kills, births)
        text += f"; it had run for {lived}" if lived else ""
        text += _cleaned(evidence, process, kills, births)
        text += _ran_on(evidence, where, first, last)
        start, end = span([first, last])
        state = None
        if name:
            state = State.DEGRADED if len(kills) > 1 else State.DOWN
            again = next((row for row in births if row.dated and row.time > last.time), None)
            end = moment(again) if again and len(kills) == 1 else end if len(kills) > 1 else None
        about = component(evidence, Node(name, where)) if name else where or process
        proof = places([*(kill[0] for kill in kills), *(row for kill in kills for row in kill[1:])])
        yield Finding("oom-kill", about, text, start, end, state, proof)


def without_memory(evidence: Evidence) -> Iterator[Finding]:
    """A machine or container that had no memory left for a program, where no line says whom the kernel killed."""
    invoked = distinct(row for row in evidence.of("overload") if _INVOKED in row.text)
    for (where, process), rows in bursts(invoked, lambda row: (machine(evidence, row), _process(row))):
        if not evidence.around(rows, "oom-kill"):
            text = f"there was no memory left for {process or 'a program'}"
            text += f"{f' on {where}' * bool(where)} ({times(len(rows))})"
            text += ": the OOM killer ran, but the logs do not name its victim"
            yield finding("oom-kill", where or process, text, rows)


def by_others(evidence: Evidence) -> Iterator[Finding]:
    """Processes that ended by SIGKILL, where no line says that the kernel, Talos or the end of their machine did it.

    systemd says ``code=killed, status=9/KILL``; Kubernetes and Docker add 128 to the signal, and call that a code. A
    pod keeps its last end for as long as it lives: without a time, that is nothing of this incident.
    """
    others = evidence.of("oom-kill", "booted") + [
        row for row in evidence.of("killed") if row.actor == "talos" or "resource" in row.keys
    ]

    def node(row: Row) -> str:
        return str(row.keys.get("node") or machine(evidence, row))

    killed = (
        row
        for row in distinct(evidence.of("killed"))
        if row.keys.get("signal") in (SIGKILL, "KILL") or row.keys.get("code") == 128 + SIGKILL
        if row.dated or row.actor != "kubelet"
        if not any(
            _explains(one, row) for one in others if not node(row) or one.component in (node(row), one.actor)
        )
    )
    for (where, process), rows in bursts(killed, lambda row: (node(row), _process(row) or row.component)):
        text = f"{process}{f' on {where}' * (where not in ('', process))} was killed with SIGKILL {times(len(rows))}"
        text += "; the logs show no OOM kill"
        name = chain_of(evidence, process, where)
        about = component(evidence, Node(name, where)) if name else where or process
        yield Finding("killed", about, text, *span(rows), None, places(rows), "killed")


def _process(row: Row) -> str:
    return str(row.keys.get("process") or row.keys.get("unit") or "").removesuffix(".service")


def _explains(one: Row, killed: Row) -> bool:
    """Tells whether another kill, or a boot, is near enough to be why a process ended."""
    if one.kind == "booted" and one.dated and killed.dated:
        return abs(one.time - killed.time) <= SOON_S
    return _near(one, killed)


def _series(evidence: Evidence) -> Iterator[tuple[tuple[str, str], list[Kill]]]:
    """Yield kills by machine, process and burst."""
    for (where, process), kills in sorted(_kills(evidence).items()):
        by_row = {id(kill[0]): kill for kill in kills}
        rows = [kill[0] for kill in kills]
        for run in split(rows, REFILL_S) if chain_of(evidence, process, where) else split(rows):
            yield (where, process), [by_row[id(row)] for row in run]


def _kills(evidence: Evidence) -> dict[tuple[str, str], list[Kill]]:
    """Gives kills by machine and process, in the order of time."""
    known_pid = grouped(
        evidence.of("oom-kill"), lambda row: bool(row.keys.get("process") and row.keys.get("pid"))
    )
    of = grouped(known_pid[True], lambda row: (str(row.keys["process"]), row.keys["pid"]))
    found: dict[tuple[str, str], list[Kill]] = defaultdict(list)
    for (process, _), rows in of.items():
        machines = sorted({machine(evidence, row) for row in rows} - {""})
        for where in machines or [""]:
            kill = [row for row in rows if machine(evidence, row) in (where, "")]
            found[where, process].append(sorted(kill, key=lambda row: (not row.dated, -row.t_lo + row.t_hi)))
    known = [kill[0] for kills in found.values() for kill in kills]
    for row in known_pid[False]:
        where = machine(evidence, row)
        if not any(_near(row, one) and machine(evidence, one) in (where, "") for one in known):
            names = map(row.keys.get, ("unit", "container", "name"))
            name = next((one for one in names if one not in (None, "", where)), "a process")
            found[machine(evidence, row), str(name).removesuffix(".service")].append([row])
            known.append(row)
    for kills in found.values():
        kills.sort(key=lambda kill: (not kill[0].dated, kill[0].t_lo))
    return found


def _count(kill: Kill) -> int:
    """Gives how many kills lines tell of: a counter tells of all since it was last read."""
    return max(int(number(kill[0], "value") - number(kill[0], "first")), 1)


def _near(row: Row, other: Row) -> bool:
    """Tells whether two lines may be of one kill; one without a time may be of any."""
    if not (row.dated and other.dated):
        return True
    return abs(row.time - other.time) <= SAME_S + row.uncertainty + other.uncertainty


def _births(evidence: Evidence, where: str, name: str, process: str) -> list[Row]:
    """Gives when a process began, as far as its own log or its machine says it."""
    found = []
    for row in evidence.of("started"):
        told = [row.actor, *(str(row.keys.get(key, "")) for key in ("unit", "service", "container"))]
        own = any(chain(one) == name if name else one.removesuffix(".service") == process for one in told)
        if row.dated and own and machine(evidence, row) in ("", where):
            found.append(row)
    return found


def _lives(kills: Sequence[Kill], births: Sequence[Row]) -> str:
    """Gives how long a process lived before each kill; from the kill before on, where no line says when it began."""
    told: list[str] = []
    lengths: list[float] = []
    before: Row | None = None
    for row in (kill[0] for kill in kills):
        born = [one for one in births if one.time < row.time and (before is None or one.time >= before.time)]
        since = born[-1] if born else before
        least, most = gap(since, row) if since else (0.0, math.inf)
        if math.isfinite(least + most) and most - least <= NEARLY * most:
            lengths.append(most)
            told.append(f"{'' if born else 'at most '}{duration(round((least + most) / 2))}")
        before = row
    if len(told) > MOST_LIVES:
        return f"{duration(round(min(lengths)))} to {duration(round(max(lengths)))} each time"
    return f"{joined(told)}" if told else ""


def _cleaned(evidence: Evidence, process: str, kills: Sequence[Kill], births: Sequence[Row]) -> str:
    """Says of a validator of Solana that it did not clean its accounts before it was killed.

    It does so every minute or so and measures it (``clean_accounts``); without, its memory grows until it is killed
    (anza-xyz/agave#2126). Only a log with other measurements of that time shows that this one is not there.
    """
    points = [row for row in evidence.of("sample") if row.keys.get("point")]
    if chain(process) != "solana" or not points:
        return ""
    for kill in kills:
        born = [row for row in births if row.time < kill[0].time]
        meanwhile = {row.keys["point"] for row in points if born and born[-1].time < row.time < kill[0].time}
        if "clean_accounts" in meanwhile:
            return ""
        if meanwhile:
            return "; its log has no clean_accounts in between"
    return ""


def _ran_on(evidence: Evidence, where: str, first: Row, last: Row) -> str:
    """Says whether a machine booted from the first kill until soon after the last, by the uptime in its lines."""
    told = [
        row
        for row in evidence.about(where)
        if "uptime" in row.keys or row.kind == "booted"
        if row.dated and gap(first, row)[0] >= -SAME_S and gap(last, row)[1] <= SOON_S
    ]
    up = [row for row in told if "uptime" in row.keys]
    fell = any(
        gap(one, after)[0] > 0 and number(after, "uptime") < number(one, "uptime") - APART_S
        for one, after in pairwise(up)
    )
    if fell or any(row.kind == "booted" for row in told):
        return f"; {where} rebooted"
    if len(up) < 2:
        return ""
    least, most = gap(up[0], up[-1])
    ran = number(up[-1], "uptime") - number(up[0], "uptime")
    if least > SAME_S and most - least < APART_S and abs((least + most) / 2 - ran) <= APART_S:
        return f"; {where} stayed up, according to its uptime"
    return ""
