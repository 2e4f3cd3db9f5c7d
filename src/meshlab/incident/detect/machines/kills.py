"""Detect processes that were killed by the kernel's OOM killer or by an unexplained SIGKILL."""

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
"""Other programs report a kill within this time of the kernel."""
NEARLY = 0.05
"""A process lifetime is reported only if it is known to within this fraction."""
APART_S = 10.0
"""How far uptime and wall-clock time may diverge during an incident without a reboot."""
SOON_S = 600.0
"""A boot within this time of a kill is related to it."""
REFILL_S = 6 * 3600.0
"""A chain node can take hours to fill its memory again, so kills this far apart are one crash loop."""
MOST_LIVES = 4
SIGKILL = 9

Kill = list[Row]
"""The rows that report one kill, with the most precise timestamp first."""


def by_kernel(evidence: Evidence) -> Iterator[Finding]:
    """Detect kernel OOM kills, with one finding per process, machine and burst.

    Several programs and files report the same kill. The kernel's line with the PID is authoritative
    (mm/oom_kill.c). Continuous uptime shows that the machine did not reboot.
    """
    for (host, process), kills in _series(evidence):
        first = kills[0][0]
        last = kills[-1][0]
        victim = f"{process} on {host}" if host else process
        text = f"{victim} was killed by the kernel {times(sum(map(_count, kills)))}: "
        limited = all(kill[0].keys.get("limit") == "cgroup" for kill in kills)
        text += "out of memory" + (" at its container's limit" if limited else "")
        rss_bytes = max(number(kill[0], "rss") for kill in kills)
        text += f" ({size(rss_bytes)} in use)" if rss_bytes else ""
        chain_name = chain_of(evidence, process, host)
        starts = _births(evidence, host, chain_name, process)
        lifetimes = _lives(kills, starts)
        text += f"; it had run for {lifetimes}" if lifetimes else ""
        text += _cleaned(evidence, process, kills, starts)
        text += _ran_on(evidence, host, first, last)
        start, end = span([first, last])
        state = None
        if chain_name and len(kills) > 1:
            state = State.DEGRADED
        elif chain_name:
            state = State.DOWN
            restart = next((row for row in starts if row.dated and row.time > last.time), None)
            end = moment(restart) if restart else None
        affected = component(evidence, Node(chain_name, host)) if chain_name else host or process
        proof = places([*(kill[0] for kill in kills), *(row for kill in kills for row in kill[1:])])
        yield Finding("oom-kill", affected, text, start, end, state, proof)


def without_memory(evidence: Evidence) -> Iterator[Finding]:
    """Detect OOM killer invocations whose victim the logs do not name."""
    invoked = distinct(row for row in evidence.of("overload") if _INVOKED in row.text)
    for (host, process), rows in bursts(invoked, lambda row: (machine(evidence, row), _process(row))):
        if not evidence.around(rows, "oom-kill"):
            text = f"there was no memory left for {process or 'a program'}"
            text += f"{f' on {host}' * bool(host)} ({times(len(rows))})"
            text += ": the OOM killer ran, but the logs do not name its victim"
            yield finding("oom-kill", host or process, text, rows)


def by_others(evidence: Evidence) -> Iterator[Finding]:
    """Detect SIGKILLs that the kernel, Talos or a reboot do not explain.

    systemd logs ``code=killed, status=9/KILL``. Kubernetes and Docker report exit code 128 + signal. A pod
    keeps its last termination state for life, so an undated one is ignored.
    """
    known_causes = evidence.of("oom-kill", "booted") + [
        row for row in evidence.of("killed") if row.actor == "talos" or "resource" in row.keys
    ]

    def get_node(row: Row) -> str:
        return str(row.keys.get("node") or machine(evidence, row))

    killed = (
        row
        for row in distinct(evidence.of("killed"))
        if row.keys.get("signal") in (SIGKILL, "KILL") or row.keys.get("code") == 128 + SIGKILL
        if row.dated or row.actor != "kubelet"
        if not any(
            _explains(cause, row)
            for cause in known_causes
            if not get_node(row) or cause.component in (get_node(row), cause.actor)
        )
    )
    for (host, process), rows in bursts(killed, lambda row: (get_node(row), _process(row) or row.component)):
        location = "" if host in ("", process) else f" on {host}"
        text = f"{process}{location} was killed with SIGKILL {times(len(rows))}"
        text += "; the logs show no OOM kill"
        chain_name = chain_of(evidence, process, host)
        affected = component(evidence, Node(chain_name, host)) if chain_name else host or process
        yield Finding("killed", affected, text, *span(rows), None, places(rows), "killed")


def _process(row: Row) -> str:
    return str(row.keys.get("process") or row.keys.get("unit") or "").removesuffix(".service")


def _explains(one: Row, killed: Row) -> bool:
    """Return whether another kill or a boot is close enough in time to explain a SIGKILL."""
    if one.kind == "booted" and one.dated and killed.dated:
        return abs(one.time - killed.time) <= SOON_S
    return _near(one, killed)


def _series(evidence: Evidence) -> Iterator[tuple[tuple[str, str], list[Kill]]]:
    """Yield kills by machine, process and burst."""
    for (host, process), kills in sorted(_kills(evidence).items()):
        by_row = {id(kill[0]): kill for kill in kills}
        rows = [kill[0] for kill in kills]
        for run in split(rows, REFILL_S) if chain_of(evidence, process, host) else split(rows):
            yield (host, process), [by_row[id(row)] for row in run]


def _kills(evidence: Evidence) -> dict[tuple[str, str], list[Kill]]:
    """Group kills by machine and process, in chronological order."""
    by_has_pid = grouped(
        evidence.of("oom-kill"), lambda row: bool(row.keys.get("process") and row.keys.get("pid"))
    )
    by_pid = grouped(by_has_pid[True], lambda row: (str(row.keys["process"]), row.keys["pid"]))
    by_process: dict[tuple[str, str], list[Kill]] = defaultdict(list)
    for (process, _), rows in by_pid.items():
        machines = sorted({machine(evidence, row) for row in rows} - {""})
        for host in machines or [""]:
            kill = [row for row in rows if machine(evidence, row) in (host, "")]
            by_process[host, process].append(
                sorted(kill, key=lambda row: (not row.dated, -row.t_lo + row.t_hi))
            )
    counted_rows = [kill[0] for kills in by_process.values() for kill in kills]
    for row in by_has_pid[False]:
        host = machine(evidence, row)
        if not any(
            _near(row, candidate) and machine(evidence, candidate) in (host, "") for candidate in counted_rows
        ):
            names = map(row.keys.get, ("unit", "container", "name"))
            name = next((candidate for candidate in names if candidate not in (None, "", host)), "a process")
            by_process[machine(evidence, row), str(name).removesuffix(".service")].append([row])
            counted_rows.append(row)
    for kills in by_process.values():
        kills.sort(key=lambda kill: (not kill[0].dated, kill[0].t_lo))
    return by_process


def _count(kill: Kill) -> int:
    """Return 1 for a log line, or the increase of a counter metric."""
    return max(int(number(kill[0], "value") - number(kill[0], "first")), 1)


def _near(row: Row, other: Row) -> bool:
    """Return whether two rows may report the same kill. An undated row may match any."""
    if not (row.dated and other.dated):
        return True
    return abs(row.time - other.time) <= SAME_S + row.uncertainty + other.uncertainty


def _births(evidence: Evidence, where: str, name: str, process: str) -> list[Row]:
    """Return the dated rows that report a start of the process."""
    starts = []
    for row in evidence.of("started"):
        programs = [row.actor, *(str(row.keys.get(key, "")) for key in ("unit", "service", "container"))]
        matches = any(
            chain(program) == name if name else program.removesuffix(".service") == process
            for program in programs
        )
        if row.dated and matches and machine(evidence, row) in ("", where):
            starts.append(row)
    return starts


def _lives(kills: Sequence[Kill], births: Sequence[Row]) -> str:
    """Describe how long a process ran before each kill. Without a logged start, the previous kill is a bound."""
    texts: list[str] = []
    lifetimes_s: list[float] = []
    previous_kill: Row | None = None
    for row in (kill[0] for kill in kills):
        prior_starts = [
            start
            for start in births
            if start.time < row.time and (previous_kill is None or start.time >= previous_kill.time)
        ]
        since = prior_starts[-1] if prior_starts else previous_kill
        min_s, max_s = gap(since, row) if since else (0.0, math.inf)
        if math.isfinite(min_s + max_s) and max_s - min_s <= NEARLY * max_s:
            lifetimes_s.append(max_s)
            texts.append(f"{'' if prior_starts else 'at most '}{duration(round((min_s + max_s) / 2))}")
        previous_kill = row
    if len(texts) > MOST_LIVES:
        return f"{duration(round(min(lifetimes_s)))} to {duration(round(max(lifetimes_s)))} each time"
    return f"{joined(texts)}" if texts else ""


def _cleaned(evidence: Evidence, process: str, kills: Sequence[Kill], births: Sequence[Row]) -> str:
    """Return a clause if a Solana validator did not clean its accounts before it was killed.

    It normally logs a ``clean_accounts`` datapoint about once a minute. Without cleanup, its memory grows until
    it is killed (anza-xyz/agave#2126). The absence counts only if the log has other datapoints from that
    period.
    """
    points = [row for row in evidence.of("sample") if row.keys.get("point")]
    if chain(process) != "solana" or not points:
        return ""
    for kill in kills:
        prior_starts = [row for row in births if row.time < kill[0].time]
        logged_points = {
            row.keys["point"]
            for row in points
            if prior_starts and prior_starts[-1].time < row.time < kill[0].time
        }
        if "clean_accounts" in logged_points:
            return ""
        if logged_points:
            return "; its log has no clean_accounts in between"
    return ""


def _ran_on(evidence: Evidence, where: str, first: Row, last: Row) -> str:
    """Describe whether the machine rebooted between the first kill and shortly after the last."""
    rows = [
        row
        for row in evidence.about(where)
        if "uptime" in row.keys or row.kind == "booted"
        if row.dated and gap(first, row)[0] >= -SAME_S and gap(last, row)[1] <= SOON_S
    ]
    uptime_rows = [row for row in rows if "uptime" in row.keys]
    uptime_reset = any(
        gap(before, after)[0] > 0 and number(after, "uptime") < number(before, "uptime") - APART_S
        for before, after in pairwise(uptime_rows)
    )
    if uptime_reset or any(row.kind == "booted" for row in rows):
        return f"; {where} rebooted"
    if len(uptime_rows) < 2:
        return ""
    min_s, max_s = gap(uptime_rows[0], uptime_rows[-1])
    uptime_gain_s = number(uptime_rows[-1], "uptime") - number(uptime_rows[0], "uptime")
    if min_s > SAME_S and max_s - min_s < APART_S and abs((min_s + max_s) / 2 - uptime_gain_s) <= APART_S:
        return f"; {where} stayed up, according to its uptime"
    return ""
