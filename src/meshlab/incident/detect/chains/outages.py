"""Report the periods in which a chain replica did not follow its chain."""

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from statistics import median

from meshlab.base.units import humanize_duration
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.bursts import NORMAL_RESTART_S
from meshlab.incident.detect.chains.replicas import ReplicaHistory
from meshlab.incident.detect.chains.sync_health import SYNCING
from meshlab.incident.detect.formatting import format_time_of_day, summarize_names
from meshlab.incident.detect.interface import (
    UNKNOWN_TIME,
    Evidence,
    IncidentFinding,
    get_fault_definition,
    get_float,
    get_int,
)
from meshlab.model.chains.states import MIN_LIMIT_S, STEADY_GROWTH, Reading, ReplicaState, StateInterval
from meshlab.model.states import State
from meshlab.model.tables.fork_readiness import find_fork_at

MAX_STARTUP_S = 300.0
"""A new replica can wait this long for its first peer or its other client. An estimate."""
TREND_WINDOW_S = 300.0
FEW_PEERS = 3
FAULT_BY_STATE = {
    ReplicaState.STALLED: "chain-stands",
    ReplicaState.DOWN: "chain-down",
    ReplicaState.FALLING_BEHIND: "chain-lags",
    ReplicaState.CATCHING_UP: "chain-lags",
}


def detect_outages(
    histories: Sequence[ReplicaHistory], findings: Sequence[IncidentFinding], evidence: Evidence
) -> list[IncidentFinding]:
    """Return `findings` with the replica that each concerns, followed by the replicas' outages."""
    by_file = {file: history for history in histories for file in history.source.files}
    named = []
    for finding in findings:
        history = by_file.get(finding.proof[0].rpartition(":")[0]) if finding.proof else None
        if history and get_fault_definition(finding):
            finding = _assign(finding, history, by_file)
        if not _is_explained_gap(finding, histories):
            named.append(finding)
    # The findings of a recording already report what its probes saw.
    unprobed = (history for history in histories if not history.source.heads["probe"])
    return [*named, *(one for history in unprobed for one in _find_outages(history, histories, evidence))]


def _assign(
    finding: IncidentFinding, history: ReplicaHistory, by_file: Mapping[str, ReplicaHistory]
) -> IncidentFinding:
    """Limit a finding to one replica's lines. A lasting stall cannot begin before the replica's last block."""
    proof = tuple(one for one in finding.proof if by_file.get(one.rpartition(":")[0], history) is history)
    is_stall = finding.state is State.SYNCING and finding.end is None and not history.is_following
    if is_stall and history.source.is_dated and finding.start[1] < history.progress_time:
        finding = replace(finding, start=(history.progress_time, history.progress_time))
    return replace(finding, proof=proof, details={**finding.details, **_identify(history)})


def _is_explained_gap(finding: IncidentFinding, histories: Sequence[ReplicaHistory]) -> bool:
    """Return whether a finding is a gap in the metrics of a replica that was down."""
    return finding.kind == "observation-gap" and any(
        one.state is ReplicaState.DOWN
        and one.start <= (finding.end or finding.start)[1]
        and finding.start[0] <= one.end
        for history in histories
        for one in history.intervals
        if finding.component in (one.replica, one.machine, one.workload)
    )


def _identify(history: ReplicaHistory) -> dict[str, str]:
    source = history.source
    details = {"replica": source.name, "node": source.machine}
    if source.is_pod:
        details |= {"pod": source.name, "namespace": source.namespace}
    return {key: value for key, value in details.items() if value}


def _find_outages(
    history: ReplicaHistory, histories: Sequence[ReplicaHistory], evidence: Evidence
) -> Iterator[IncidentFinding]:
    """Yield a finding for each outage. A lasting one is named by its present state, a past one by its longest fault."""
    intervals = history.intervals
    position = 0
    for is_out, group in groupby(intervals, lambda one: one.state in FAULT_BY_STATE):
        outage = list(group)
        position += len(outage)
        after = intervals[position] if position < len(intervals) else None
        has_followed = any(one.state is ReplicaState.FOLLOWING for one in intervals[:position])
        duration_s = outage[-1].end - outage[0].start
        faults = [one for one in outage if one.state is not ReplicaState.CATCHING_UP] or outage
        main = max(faults, key=lambda one: one.duration_s) if after else outage[-1]
        if after and not has_followed and main.state is not ReplicaState.CATCHING_UP:
            min_duration_s = MAX_STARTUP_S
        elif main.state is ReplicaState.DOWN or (after and outage[0].state is ReplicaState.DOWN):
            min_duration_s = NORMAL_RESTART_S if after else MIN_LIMIT_S
        elif not after and main.state is ReplicaState.STALLED:
            min_duration_s = 0.0
        else:
            min_duration_s = MIN_LIMIT_S / 4 if has_followed and not after else MIN_LIMIT_S
        is_first_sync = main.reason == SYNCING and not any(
            one.state is ReplicaState.FOLLOWING and one.duration_s for one in intervals[:position]
        )
        if is_out and duration_s >= min_duration_s and not is_first_sync:
            yield _build_finding(history, outage, main, after, histories, evidence)


def _build_finding(
    history: ReplicaHistory,
    outage: Sequence[StateInterval],
    main: StateInterval,
    after: StateInterval | None,
    histories: Sequence[ReplicaHistory],
    evidence: Evidence,
) -> IncidentFinding:
    start, end = outage[0].start, outage[-1].end
    has_recovered = bool(after and after.evidence)
    details = {**_identify(history), "replica_state": main.state.value}
    fault, detail, proof = FAULT_BY_STATE[main.state], "", main.evidence
    if main.state is ReplicaState.STALLED:
        fault, detail, places = _explain_stall(history, main, histories, evidence)
        proof = (*places, *proof)
        if main.reason and fault == "chain-stands":
            detail, proof = main.reason, main.evidence
    elif fault == "chain-lags":
        detail = main.reason or _describe_lag(history, start, end, has_recovered, evidence)
        details["trend"] = detail
    text = _describe_outage(outage, main, after)
    text += f"; {detail}" if detail else ""
    if history.is_silent and not after:
        details["doubt"] = "its log is silent, or was saved earlier"
    elif main.state is ReplicaState.STALLED and not after and end - start < MIN_LIMIT_S:
        details["doubt"] = "the evidence ends too soon to show a recovery"
    elif after and not has_recovered:
        details["doubt"] = "its later state is unknown"
    if not main.is_dated:
        details["time_of_day"] = format_time_of_day(start % 86_400)
    first, last = ((time, time) if main.is_dated else UNKNOWN_TIME for time in (start, end))
    return IncidentFinding(
        FAULTS[fault].kind,
        main.workload,
        text,
        first,
        last if has_recovered and main.is_dated else None,
        State.DOWN if main.state is ReplicaState.DOWN else State.SYNCING,
        tuple(dict.fromkeys((*proof, *outage[0].evidence))),
        "" if fault == FAULTS[fault].kind else fault,
        last=last,
        recovery=after.evidence[0] if after and has_recovered else "",
        details=details,
    )


def _describe_outage(
    outage: Sequence[StateInterval], main: StateInterval, after: StateInterval | None
) -> str:
    """Describe an outage with its whole length, which the report's summary and timeline also give."""
    states = {one.state: str(one.state) for one in outage}
    if main.height and main.state is ReplicaState.STALLED and not main.reason:
        states[main.state] += f" at height {main.height}"
    start = _format_time(outage[0], outage[0].start)
    bound = "" if after and after.evidence else "at least "
    duration = bound + _format(outage[-1].end - outage[0].start)
    if after:
        return f"{main.replica} was {' or '.join(states.values())} from {start}, for {duration}"
    text = f"{main.replica} is {states[main.state]} from {_format_time(main, main.start)}"
    return f"{text}, for {duration}" if len(outage) == 1 else f"{text}, and out from {start}, for {duration}"


def _list_reports(history: ReplicaHistory, stall: StateInterval) -> list[Reading]:
    """Return the readings of peers and of the other client during a stall."""
    end = stall.end + (stall is history.intervals[-1]) * MAX_STARTUP_S
    low, high = (bisect_left(history.readings, time, key=lambda one: one.time) for time in (stall.start, end))
    return [one for one in history.readings[low:high] if one.peers is not None or one.waits_for]


def _has_peers(history: ReplicaHistory, stall: StateInterval) -> bool:
    """Return whether the latest reports of a stall show peers, and none shows a missing client."""
    reports = _list_reports(history, stall)
    if stall is not history.intervals[-1]:  # The peers that end a stall arrive shortly before its end.
        reports = reports[len(reports) // 2 :][:1]
    return any(one.peers for one in reports[-2:]) and all(one.lacks in ("", "peers") for one in reports)


def _explain_stall(
    history: ReplicaHistory, stall: StateInterval, histories: Sequence[ReplicaHistory], evidence: Evidence
) -> tuple[str, str, list[str]]:
    """Return the fault of a stall, a clause about it, and the lines that show it."""
    reports = _list_reports(history, stall)
    if waits := [one for one in reports if one.lacks not in ("", "peers")]:
        detail = f"it is not connected to its {waits[-1].lacks}"
        return "chain-client-missing", detail, [waits[0].evidence, waits[-1].evidence]
    if not _has_peers(history, stall):
        alone = [one for one in reports if one.lacks]
        # An execution client can get all its blocks from its consensus client.
        before = [one for one in history.readings if one.time < stall.start - 2 * history.block_s]
        before = [one for one in before if one.peers is not None]
        if not alone or (before and not before[-1].peers and before[-1].time < history.progress_time):
            return "chain-stands", "", []
        refusals = [row for row in evidence.select("peer-lost") if "other_network" in row.keys]
        own = [row.evidence for row in refusals if row.source in history.source.files]
        # On a public network, a few peers always belong to another one.
        earlier = [one.state for one in history.intervals if one.start < stall.start]
        has_followed = any(one.state is ReplicaState.FOLLOWING for one in history.intervals)
        if own and (not has_followed or earlier[-1:] == [ReplicaState.DOWN]):
            return "chain-network", "its peers refuse its handshake", [own[0], alone[-1].evidence]
        counts = [one.peers for one in history.readings if one.peers and one.time < alone[0].time]
        series = history.source.series.get("peers")
        change = f": {series} went from {counts[-1]} to 0" if series and counts else ""
        return "chain-no-peers", f"it has no peers{change}", [alone[0].evidence, alone[-1].evidence]
    others = [one for one in histories if one.source.shares_network(history.source) and one is not history]
    alike = [
        other.source.name
        for other in others
        for one in other.intervals
        if (one.state, one.height) == (stall.state, stall.height) and _has_peers(other, one)
    ]
    if stall.reason or not others or len(set(alike)) < len(others):
        return "chain-stands", "it has peers, but receives no block", [reports[-1].evidence]
    detail = f"{summarize_names(sorted(set(alike)))} stopped at the same height, and all have peers"
    source = history.source
    fork = (
        find_fork_at(evidence.topology, source.role, source.network, stall.start) if stall.is_dated else None
    )
    return "chain-halted", detail + (f"; the fork {fork.describe()} was due" if fork else ""), []


def _describe_lag(
    history: ReplicaHistory, start: float, end: float, is_over: bool, evidence: Evidence
) -> str:
    lags = [point for point in history.lags if start <= point[0] <= end]
    time, lag_s = lags[-1]
    if not any(lag_s for _, lag_s in lags):
        return "it imports blocks far faster than a chain produces them"
    if is_over:
        return f"it was behind by up to {_format(max(lag_s for _, lag_s in lags))}, until it caught up"
    window = [point for point in lags if point[0] >= max(time - TREND_WINDOW_S, history.intervals[-1].start)]
    first_time, first_lag_s = window[0] if len(window) > 1 else lags[0]
    growth = (lag_s - first_lag_s) / max(time - first_time, 1.0)
    text = f"at {_format_time(history.intervals[-1], time)} it was behind by {_format(lag_s)}"
    if growth <= -STEADY_GROWTH:
        return f"{text}; at its present rate it catches up in {_format(lag_s / -growth)}"
    text += f" and growing by {_format(60 * growth)} a minute" if growth >= STEADY_GROWTH else " and steady"
    recent = {one.evidence: one for one in history.readings if one.time >= first_time}
    rows = (row for row in evidence.select("state", "chain-behind") if row.evidence in recent)
    durations = (
        get_float(row, "import_ms") / 1000 or row.took / max(get_int(row, "blocks"), 1) for row in rows
    )
    import_s = median(list(filter(None, durations)) or [0.0])
    peers = [one.peers for one in recent.values() if one.peers is not None]
    if import_s >= history.block_s:
        return f"{text}; it needs {_format(import_s)} to import a {humanize_duration(history.block_s)} block"
    if peers and peers[-1] <= FEW_PEERS:
        return f"{text}; its peer count is {peers[-1]}"
    return f"{text}; it advances at {max(1 - growth, 0):.0%} of the chain's rate"


def _format_time(interval: StateInterval, time: float) -> str:
    return format_time_of_day(time % 86_400) + ("Z" if interval.is_dated else " log time")


def _format(seconds: float) -> str:
    return humanize_duration(round(seconds))
