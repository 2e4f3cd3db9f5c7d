"""Detect processes that were killed by the kernel's OOM killer or by an unexplained SIGKILL."""

import math
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise

from meshlab.base.units import humanize_bytes, humanize_duration
from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import build_finding, group_bursts, group_by, split_bursts
from meshlab.incident.detect.chains.nodes import (
    ChainNodeKey,
    get_host,
    get_workload_name,
    identify_chain,
    identify_process_chain,
)
from meshlab.incident.detect.formatting import format_occurrences, join_names
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    deduplicate_rows,
    get_float,
    get_int,
    get_time_bounds,
    get_time_span,
    measure_gap,
)
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.profiles import CHAINS
from meshlab.model.states import State

_OOM_INVOKED_TEXT = " invoked oom-killer: "
_CONTAINER_OOM_PATTERN = re.compile(r"OOMKilled|TaskOOM|Memory cgroup out of memory")
_UNNAMED_PROCESS = "a process"
SAME_KILL_WINDOW_S = 30.0
"""Other programs report a kill within this time of the kernel."""
MAX_LIFETIME_UNCERTAINTY = 0.05
"""A process lifetime is reported only if it is known to within this fraction."""
MAX_UPTIME_DRIFT_S = 10.0
"""How far uptime and wall-clock time may diverge during an incident without a reboot."""
REBOOT_WINDOW_S = 600.0
"""A boot within this time of a kill is related to it."""
CHAIN_CRASH_LOOP_GAP_S = 6 * 3600.0
"""A blockchain node can take hours to fill its memory again, so kills this far apart are one crash loop."""
MAX_LISTED_LIFETIMES = 4
SIGKILL = 9

Kill = list[EvidenceRow]
"""The rows that report one kill, with the most precise timestamp first."""


def detect_oom_kills(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect kernel OOM kills, with one finding per process, machine and burst.

    Several programs and files report the same kill. The kernel's line with the PID is authoritative
    (mm/oom_kill.c). Continuous uptime shows that the machine did not reboot.
    """
    for (host, process), kills in _find_kill_bursts(evidence):
        first_kill = kills[0][0]
        last_kill = kills[-1][0]
        victim = f"{process} on {host}" if host else process
        kill_count = sum(map(_count_kills, kills))
        text = f"{victim} was killed by the kernel {format_occurrences(kill_count)}: "
        hit_container_limit = all(_is_at_cgroup_limit(evidence, kill) for kill in kills)
        text += "out of memory" + (" at its container's limit" if hit_container_limit else "")
        rss_bytes = max(get_float(kill[0], "rss") for kill in kills)
        text += f" ({humanize_bytes(rss_bytes)} in use)" if rss_bytes else ""
        chain_name = identify_process_chain(evidence, process, host)
        starts = _find_process_starts(evidence, host, chain_name, process)
        lifetimes = _describe_lifetimes(kills, starts)
        text += f"; it had run for {lifetimes}" if lifetimes else ""
        text += _describe_missing_cleanup(evidence, process, kills, starts)
        text += _describe_uptime(evidence, host, first_kill, last_kill)
        start, end = get_time_span([first_kill, last_kill])
        state = None
        if chain_name and len(kills) > 1:
            state = State.DEGRADED
        elif chain_name:
            state = State.DOWN
            restart = next((row for row in starts if row.dated and row.time > last_kill.time), None)
            end = get_time_bounds(restart) if restart else None
        component = _get_component(evidence, process, host)
        proof = cite_rows([*(kill[0] for kill in kills), *(row for kill in kills for row in kill[1:])])
        finding = IncidentFinding("oom-kill", component, text, start, end, state, proof, count=kill_count)
        if hit_container_limit:
            details = {} if process == _UNNAMED_PROCESS else {"program": process}
            finding = replace(finding, fault="container-oom", details=details)
        yield finding


def detect_oom_without_victim(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect OOM killer invocations whose victim the logs do not name."""
    invocations = deduplicate_rows(
        row for row in evidence.select("overload") if _OOM_INVOKED_TEXT in row.text
    )
    for (host, process), rows in group_bursts(
        invocations, lambda row: (get_host(evidence, row), _get_process_name(row))
    ):
        if not evidence.select_around(rows, "oom-kill"):
            reports = evidence.select_around(rows, "overload")
            at_limit = any(_names_cgroup_limit(row) for row in reports if row.source == rows[0].source)
            text = f"there was no memory left {'in the cgroup of' if at_limit else 'for'} {process or 'a program'}"
            text += f"{f' on {host}' * bool(host)} ({format_occurrences(len(rows))})"
            text += ": the OOM killer ran, but the logs do not name its victim"
            yield build_finding("container-oom" if at_limit else "oom-kill", host or process, text, rows)


def detect_unexplained_sigkills(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect SIGKILLs that the kernel, Talos or a reboot do not explain.

    systemd logs ``code=killed, status=9/KILL``. Kubernetes and Docker report exit code 128 + signal. A pod
    keeps its last termination state for life, so an undated one is ignored.
    """
    known_causes = evidence.select("oom-kill", "booted") + [
        row for row in evidence.select("killed") if row.actor == "talos" or "resource" in row.keys
    ]

    def get_node(row: EvidenceRow) -> str:
        return str(row.keys.get("node") or get_host(evidence, row))

    killed = (
        row
        for row in deduplicate_rows(evidence.select("killed"))
        if row.keys.get("signal") in (SIGKILL, "KILL") or row.keys.get("code") == 128 + SIGKILL
        if row.dated or row.actor != "kubelet"
        if not any(
            _explains_kill(cause, row)
            for cause in known_causes
            if not get_node(row) or cause.component in (get_node(row), cause.actor)
        )
    )
    for (host, process), rows in group_bursts(
        killed, lambda row: (get_node(row), _get_process_name(row) or row.component)
    ):
        location = "" if host in ("", process) else f" on {host}"
        text = f"{process}{location} was killed with SIGKILL {format_occurrences(len(rows))}"
        text += "; the logs show no OOM kill"
        component = _get_component(evidence, process, host)
        yield IncidentFinding(
            "killed", component, text, *get_time_span(rows), None, cite_rows(rows), "killed"
        )


def _get_component(evidence: Evidence, process: str, host: str) -> str:
    chain_name = identify_process_chain(evidence, process, host)
    return get_workload_name(evidence, ChainNodeKey(chain_name, host)) if chain_name else host or process


def _is_at_cgroup_limit(evidence: Evidence, kill: Kill) -> bool:
    """Return whether a kill enforced a cgroup's memory limit, as opposed to the node running out of memory.

    The container runtime reports OOMKilled in both cases. It counts as a limit here, because `_group_kills` drops it
    if the kernel logged the same kill.
    """
    row = kill[0]
    if "pid" not in row.keys:
        return bool(_CONTAINER_OOM_PATTERN.search(row.text))
    # Older kernels name the cgroup only in the line before.
    reports = (other for other in evidence.select_around(kill, "overload") if other.source == row.source)
    same_process = (other for other in reports if other.keys.get("pid") == row.keys["pid"])
    return any(map(_names_cgroup_limit, (*kill, *same_process)))


def _names_cgroup_limit(row: EvidenceRow) -> bool:
    return row.keys.get("constraint") == "CONSTRAINT_MEMCG" or row.keys.get("limit") == "cgroup"


def _get_process_name(row: EvidenceRow) -> str:
    return str(row.keys.get("process") or row.keys.get("unit") or "").removesuffix(".service")


def _explains_kill(cause: EvidenceRow, killed: EvidenceRow) -> bool:
    """Return whether another kill or a boot is close enough in time to explain a SIGKILL."""
    if cause.kind == "booted" and cause.dated and killed.dated:
        return abs(cause.time - killed.time) <= REBOOT_WINDOW_S
    return _may_be_same_kill(cause, killed)


def _find_kill_bursts(evidence: Evidence) -> Iterator[tuple[tuple[str, str], list[Kill]]]:
    """Yield kills by machine, process and burst."""
    for (host, process), kills in sorted(_group_kills(evidence).items()):
        by_row = {id(kill[0]): kill for kill in kills}
        max_gap_s = CHAIN_CRASH_LOOP_GAP_S if identify_process_chain(evidence, process, host) else BURST_GAP_S
        for burst in split_bursts((kill[0] for kill in kills), max_gap_s):
            yield (host, process), [by_row[id(row)] for row in burst]


def _group_kills(evidence: Evidence) -> dict[tuple[str, str], list[Kill]]:
    """Group kills by machine and process, in chronological order."""
    by_has_pid = group_by(
        evidence.select("oom-kill"), lambda row: bool(row.keys.get("process") and row.keys.get("pid"))
    )
    by_pid = group_by(by_has_pid[True], lambda row: (str(row.keys["process"]), row.keys["pid"]))
    by_process: dict[tuple[str, str], list[Kill]] = defaultdict(list)
    for (process, _), rows in by_pid.items():
        machines = sorted({get_host(evidence, row) for row in rows} - {""})
        for host in machines or [""]:
            kill = [row for row in rows if get_host(evidence, row) in (host, "")]
            by_process[host, process].append(
                sorted(kill, key=lambda row: (not row.dated, -row.t_lo + row.t_hi))
            )
    counted_rows = [kill[0] for kills in by_process.values() for kill in kills]
    for row in by_has_pid[False]:
        host = get_host(evidence, row)
        if not any(
            _may_be_same_kill(row, candidate) and get_host(evidence, candidate) in (host, "")
            for candidate in counted_rows
        ):
            names = map(row.keys.get, ("unit", "container", "name"))
            name = next(
                (candidate for candidate in names if candidate not in (None, "", host)), _UNNAMED_PROCESS
            )
            by_process[get_host(evidence, row), str(name).removesuffix(".service")].append([row])
            counted_rows.append(row)
    for kills in by_process.values():
        kills.sort(key=lambda kill: (not kill[0].dated, kill[0].t_lo))
    return by_process


def _count_kills(kill: Kill) -> int:
    """Return 1 for a log line, the count of an Event, or the increase of a counter metric."""
    increase = get_float(kill[0], "value") - get_float(kill[0], "first")
    # The count of a pod's table row includes restarts for other reasons.
    event_count = get_int(kill[0], "count") if "object" in kill[0].keys else 0
    return max(int(increase), event_count, 1)


def _may_be_same_kill(row: EvidenceRow, other: EvidenceRow) -> bool:
    """Return whether two rows may report the same kill. An undated row may match any."""
    if not (row.dated and other.dated):
        return True
    return abs(row.time - other.time) <= SAME_KILL_WINDOW_S + row.uncertainty + other.uncertainty


def _find_process_starts(evidence: Evidence, host: str, chain_name: str, process: str) -> list[EvidenceRow]:
    """Return the dated rows that report a start of the process."""
    starts = []
    for row in evidence.select("started"):
        programs = [row.actor, *(str(row.keys.get(key, "")) for key in ("unit", "service", "container"))]
        matches = any(
            identify_chain(program) == chain_name
            if chain_name
            else program.removesuffix(".service") == process
            for program in programs
        )
        if row.dated and matches and get_host(evidence, row) in ("", host):
            starts.append(row)
    return starts


def _describe_lifetimes(kills: Sequence[Kill], starts: Sequence[EvidenceRow]) -> str:
    """Describe how long a process ran before each kill. Without a logged start, the previous kill is a bound."""
    texts: list[str] = []
    lifetimes_s: list[float] = []
    previous_kill: EvidenceRow | None = None
    for row in (kill[0] for kill in kills):
        prior_starts = [
            start
            for start in starts
            if start.time < row.time and (previous_kill is None or start.time >= previous_kill.time)
        ]
        since = prior_starts[-1] if prior_starts else previous_kill
        min_s, max_s = measure_gap(since, row) if since else (0.0, math.inf)
        if math.isfinite(min_s + max_s) and max_s - min_s <= MAX_LIFETIME_UNCERTAINTY * max_s:
            lifetimes_s.append(max_s)
            texts.append(
                f"{'' if prior_starts else 'at most '}{humanize_duration(round((min_s + max_s) / 2))}"
            )
        previous_kill = row
    if len(texts) > MAX_LISTED_LIFETIMES:
        return f"{humanize_duration(round(min(lifetimes_s)))} to {humanize_duration(round(max(lifetimes_s)))} each time"
    return f"{join_names(texts)}" if texts else ""


def _describe_missing_cleanup(
    evidence: Evidence, process: str, kills: Sequence[Kill], starts: Sequence[EvidenceRow]
) -> str:
    """Return a clause if a chain client did not log its periodic memory cleanup before it was killed.

    The absence counts only if the log has other datapoints from that period.
    """
    chain = CHAINS.get(identify_chain(process))
    points = evidence.select("sample", having="point")
    if chain is None or not chain.cleanup_datapoint or not points:
        return ""
    for kill in kills:
        prior_starts = [row for row in starts if row.time < kill[0].time]
        logged_points = {
            row.keys["point"]
            for row in points
            if prior_starts and prior_starts[-1].time < row.time < kill[0].time
        }
        if chain.cleanup_datapoint in logged_points:
            return ""
        if logged_points:
            return f"; its log has no {chain.cleanup_datapoint} in between"
    return ""


def _describe_uptime(evidence: Evidence, host: str, first_kill: EvidenceRow, last_kill: EvidenceRow) -> str:
    """Describe whether the machine rebooted between the first kill and shortly after the last."""
    rows = [
        row
        for row in evidence.select_component(host)
        if "uptime" in row.keys or row.kind == "booted"
        if row.dated
        and measure_gap(first_kill, row)[0] >= -SAME_KILL_WINDOW_S
        and measure_gap(last_kill, row)[1] <= REBOOT_WINDOW_S
    ]
    uptime_rows = [row for row in rows if "uptime" in row.keys]
    uptime_reset = any(
        measure_gap(before, after)[0] > 0
        and get_float(after, "uptime") < get_float(before, "uptime") - MAX_UPTIME_DRIFT_S
        for before, after in pairwise(uptime_rows)
    )
    if uptime_reset or any(row.kind == "booted" for row in rows):
        return f"; {host} rebooted"
    if len(uptime_rows) < 2:
        return ""
    min_s, max_s = measure_gap(uptime_rows[0], uptime_rows[-1])
    uptime_gain_s = get_float(uptime_rows[-1], "uptime") - get_float(uptime_rows[0], "uptime")
    if (
        min_s > SAME_KILL_WINDOW_S
        and max_s - min_s < MAX_UPTIME_DRIFT_S
        and abs((min_s + max_s) / 2 - uptime_gain_s) <= MAX_UPTIME_DRIFT_S
    ):
        return f"; {host} stayed up, according to its uptime"
    return ""
