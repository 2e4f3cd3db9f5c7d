"""Derive the states of individual parts (`simulate.run.parts`), such as members, servers and tunnels."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import dropwhile, groupby
from statistics import median

from meshlab.incident.collect.observe import readings
from meshlab.incident.collect.observe.pieces import Mark, answered_marks
from meshlab.incident.collect.observe.samples import Sample, Samples
from meshlab.model import State, Topology
from meshlab.simulate.run.parts import SLOW_S, Part

Told = Iterator[tuple[Part, list[Mark[State]]]]

WAITED_S = 1.8
"""A request that fails sooner was refused, because the shortest probe timeout is two seconds."""
TOGETHER = 5
"""Consecutive slow responses that indicate a slow path. A busy machine causes only isolated ones."""
AGAIN = 3
"""Consecutive lost large requests that indicate a low MTU. Random packet loss causes only isolated ones."""
_PODS = {"sealed": State.SEALED, "fresh": State.SEALED, "gone": State.DOWN, "silent": State.UNREACHABLE}


def part_marks(
    samples: Samples,
    topology: Topology,
    members: Mapping[str, Sequence[Mark[readings.EtcdAnswer]]],
    names: Mapping[str, str],
    silent: Callable[[str, float], bool],
) -> Told:
    """Yield each part with its observed states. Parts of an unresponsive machine have an unknown state.

    Parameters
    ----------
    members
        The status reports of each etcd member.
    member_names
        Machine names by etcd member ID.
    is_unresponsive
        Returns whether a machine was unresponsive at a time.
    """
    machine_parts = (*_members(members), *_servers(samples), *_machines(samples), *_ways(samples, topology))
    for part, marks in (
        *machine_parts,
        *disks_of(samples, topology),
        *widths(samples),
        *_tunnels(samples, topology),
    ):
        yield part, [_unless_silent(mark, part, silent) for mark in marks]
    yield from _lists(samples, names)
    yield from _nodes(samples, topology)


def _unless_silent(mark: Mark[State], part: Part, silent: Callable[[str, float], bool]) -> Mark[State]:
    times = (mark.sample.sent, mark.sample.got)
    unresponsive = any(silent(name, time) for name in part.machines for time in times)
    return replace(mark, value=None) if unresponsive else mark


def _said(told: Iterable[tuple[Sample, State, str]]) -> list[Mark[State]]:
    return [
        Mark(sample.sent, sample.got, state, sample, "" if state is State.UP else reason)
        for sample, state, reason in told
    ]


def _members(members: Mapping[str, Sequence[Mark[readings.EtcdAnswer]]]) -> Told:
    for name, marks in members.items():
        yield (
            Part.of("etcd", name),
            [Mark(mark.first, mark.last, _member(mark), mark.sample, mark.why) for mark in marks],
        )


def _member(mark: Mark[readings.EtcdAnswer]) -> State | None:
    if mark.value is None:
        return None
    if mark.value == readings.SILENT:
        return State.UNREACHABLE if mark.sample.latency > WAITED_S else State.DOWN
    if not mark.value.leader:
        return State.NO_LEADER
    return State.DEGRADED if mark.value.stands else State.UP


def _servers(samples: Samples) -> Told:
    for name, history in samples.of("vault").items():
        marks = readings.vault_marks(history)
        states = (_PODS.get(mark.value, State.UP) if mark.value else None for mark in marks)
        pairs = zip(marks, states, strict=True)
        yield (
            Part.of("vault", name),
            [Mark(mark.first, mark.last, state, mark.sample, mark.why) for mark, state in pairs],
        )
    for name, history in samples.of("api-server").items():
        yield Part.of("api", name), answered_marks(history, _server)


def _server(sample: Sample) -> tuple[State | None, str]:
    if sample.answered:
        return (State.UP, "") if sample.answer.get("ready") else (State.DEGRADED, "it is not ready")
    return State.DEGRADED if sample.latency > WAITED_S else State.DOWN, sample.error


def _machines(samples: Samples) -> Told:
    for name, history in samples.of("machine").items():
        answered = [sample for sample in history if sample.answered]
        running = (sample for sample in answered if sample.answer.get("stage") == "running")
        kubelet_reports = ((sample, "kubelet" in readings.services_away(sample)) for sample in running)
        yield (
            Part.of("kubelet", name),
            _said((sample, _unless(is_down), "reported by Talos") for sample, is_down in kubelet_reports),
        )
        with_boot_id = [sample for sample in answered if sample.answer.get("boot_id")]
        first_boot_id = with_boot_id[0].answer["boot_id"] if with_boot_id else ""
        boots = (
            (sample, _unless(sample.answer["boot_id"] != first_boot_id, State.BOOTING))
            for sample in with_boot_id
        )
        yield Part.of("boot", name), _said((sample, state, "its boot ID changed") for sample, state in boots)


def _unless(amiss: bool, state: State = State.DOWN) -> State:
    return state if amiss else State.UP


def _lists(samples: Samples, names: Mapping[str, str]) -> Told:
    """Yield each member's role in the leader's member list. A list stays valid until that leader's next one."""
    reports: dict[str, list[tuple[Sample, State, str]]] = {name: [] for name in names.values()}
    latest_list = None
    for sample in samples.of_etcd_leaders():
        latest_list = sample if "voters" in sample.answer else latest_list
        if latest_list is not None and latest_list.component == sample.component:
            voters, learners = (
                {names.get(str(id)) for id in latest_list.answer.get(key, ())}
                for key in ("voters", "learners")
            )
            for name, member_reports in reports.items():
                if name in voters:
                    state = State.UP
                elif name in learners:
                    state = State.SYNCING
                else:
                    state = State.DOWN
                reason = "it is a learner" if name in learners else "the leader does not list it"
                member_reports.append((replace(sample, line=latest_list.line), state, reason))
    for name, member_reports in reports.items():
        yield Part.of("member", name), _said(member_reports)


def _nodes(samples: Samples, topology: Topology) -> Told:
    node_lists = [sample for history in samples.of("nodes").values() for sample in history if sample.answered]
    node_name_sets = [{*map(str, sample.answer.get("nodes", ()))} for sample in node_lists]
    known = {machine.name for machine in topology.machines}
    if not any(known & node_names for node_names in node_name_sets):
        return  # this cluster does not name its Nodes after the machines
    for name in sorted(known):
        states = (_unless(name not in node_names) for node_names in node_name_sets)
        reason = "the API does not list it"
        yield (
            Part.of("node", name),
            _said((sample, state, reason) for sample, state in zip(node_lists, states, strict=True)),
        )


def _ways(samples: Samples, topology: Topology) -> Told:
    """Detect slow paths: a machine's pods respond more slowly than at first, and API load does not explain it."""
    chains = samples.of("chain")
    api_latencies = _own_waits(samples, topology)
    for chain in (workload for workload in topology.workloads if workload.machines):
        history = [
            sample for sample in chains.get(chain.name, ()) if sample.answered and "waited_s" in sample.answer
        ]
        windows = [history[n : n + TOGETHER] for n in range(len(history) - TOGETHER + 1)]
        min_latencies = [min(float(sample.answer["waited_s"]) for sample in window) for window in windows]
        baseline_s = min(min_latencies[: 2 * TOGETHER], default=0.0)
        reports = []
        for window, latency_s in zip(windows, min_latencies, strict=True):
            concurrent = api_latencies[
                bisect_left(api_latencies, (window[0].sent,)) : bisect_left(api_latencies, (window[-1].got,))
            ]
            api_delay_s = 3 * median(latency for _, latency in concurrent) if concurrent else 0.0
            if latency_s < baseline_s + 2 * SLOW_S or latency_s > baseline_s + api_delay_s:
                state = _unless(latency_s >= baseline_s + 2 * SLOW_S, State.DEGRADED)
                reports.append((window[-1], state, "answers are late"))
        # The first requests are slow because they open connections.
        connected = dropwhile(lambda report: report[1] is not State.UP, reports)
        yield Part.of("way", chain.machines[0]), _said(connected)


def _own_waits(samples: Samples, topology: Topology) -> list[tuple[float, float]]:
    """Return the (response time, latency) of probes that stay within the control plane.

    Individual API servers cannot be probed through Omni. In that case, use the latency of Vault pods on
    control-plane nodes, less its minimum.
    """
    if latencies := sorted((sample.got, sample.latency) for sample in samples.answers("api-server")):
        return latencies
    vaults = samples.of("vault")
    pods = [
        sample
        for machine in topology.control_plane
        for sample in vaults.get(machine.name, ())
        if sample.answered
    ]
    min_latency = min((sample.latency for sample in pods), default=0.0)
    return sorted((sample.got, sample.latency - min_latency) for sample in pods)


def widths(samples: Samples) -> Told:
    """Detect machines that repeatedly lose large requests while small ones succeed."""
    for name, history in samples.of("width").items():
        marks: list[Mark[State]] = []
        for large, group in groupby(history, key=lambda sample: sample.answer.get("large")):
            run = list(group)
            if large or (large is not None and len(run) >= AGAIN):
                marks += _said(
                    (sample, _unless(not large), "small requests succeed, large ones fail") for sample in run
                )
            else:
                marks += (Mark(sample.sent, sample.got, None, sample) for sample in run)
        yield Part.of("width", name), marks


def disks_of(samples: Samples, topology: Topology) -> Told:
    """Detect data disks from the spec that a machine no longer lists. Other disks are ignored."""
    for name, history in samples.of("disks").items():
        disks = topology.machine(name).disks if name in topology else ()
        planned = {disk.name for disk in disks if not disk.system}
        seen = set[str]()
        reports = []
        for sample in (sample for sample in history if sample.answered and sample.answer.get("disks")):
            present = planned.intersection(map(str, sample.answer["disks"]))
            seen = seen | present
            if seen:
                reports.append(
                    (
                        sample,
                        _unless(present != seen),
                        f"Talos no longer lists {', '.join(sorted(seen - present))}",
                    )
                )
        yield Part.of("disk", name), _said(reports)


def _tunnels(samples: Samples, topology: Topology) -> Told:
    """Yield the state of each tunnel. It is down if either end reports it as down."""
    for pair, reports in tunnels_down(samples, topology).items():
        yield (
            Part.of("tunnel", *pair),
            _said((sample, _unless(down), "its peer is down") for sample, down in reports),
        )


def tunnels_down(
    samples: Samples, topology: Topology, silent: Callable[[float], Iterable[str]] = lambda _: ()
) -> dict[tuple[str, ...], list[tuple[Sample, bool]]]:
    """Return for each machine pair whether either end reports the tunnel as down. Ignore unresponsive peers."""
    down: dict[tuple[str, str], bool] = {}
    reports: dict[tuple[str, ...], list[tuple[Sample, bool]]] = {}
    for sample in samples.answers("mesh"):
        machine = sample.component
        for peer, state in sample.answer.get("peers", {}).items():
            if peer in topology and peer != machine:
                down[machine, peer] = state == "down" and peer not in silent(sample.got)
                either = down[machine, peer] or down.get((peer, machine), False)
                reports.setdefault(tuple(sorted((machine, peer))), []).append((sample, either))
    return reports
