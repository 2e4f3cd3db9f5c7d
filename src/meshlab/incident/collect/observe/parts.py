"""Derive the states of a cluster's parts from probe samples.

A part is a unit below the level of a machine or service, such as one etcd member, API server or tunnel (see
`simulate.run.parts`). A mark is the state that one sample shows, with the time span of its request.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import dropwhile, groupby
from statistics import median

from meshlab.incident.collect.observe import readings
from meshlab.incident.collect.observe.samples import ProbeSample, WatchSamples
from meshlab.incident.collect.observe.segments import ProbeMark, build_marks
from meshlab.model import State, Topology
from meshlab.simulate.run.parts import DEGRADED_LATENCY_S, ClusterPart

PartMarks = Iterator[tuple[ClusterPart, list[ProbeMark[State]]]]

TIMEOUT_THRESHOLD_S = 1.8
"""A request that fails sooner was refused, because the shortest probe timeout is two seconds."""
SLOW_PATH_WINDOW = 5
"""Consecutive slow responses that indicate a slow path. A busy machine causes only isolated ones."""
MIN_LARGE_PACKET_LOSSES = 3
"""Consecutive lost large requests that indicate a low MTU. Random packet loss causes only isolated ones."""
# "fresh" is uninitialized, "gone" is missing or not listening, and "silent" is unresponsive.
_VAULT_POD_STATES = {
    "sealed": State.SEALED,
    "fresh": State.SEALED,
    "gone": State.DOWN,
    "silent": State.UNREACHABLE,
}


def build_part_marks(
    samples: WatchSamples,
    topology: Topology,
    members: Mapping[str, Sequence[ProbeMark[readings.EtcdMemberReport]]],
    member_names: Mapping[str, str],
    is_unresponsive: Callable[[str, float], bool],
) -> PartMarks:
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
    machine_parts = (
        *_evaluate_etcd_members(members),
        *_evaluate_servers(samples),
        *_evaluate_kubelets_and_boots(samples),
        *_evaluate_network_paths(samples, topology),
    )
    for part, marks in (
        *machine_parts,
        *evaluate_disks(samples, topology),
        *evaluate_mtu(samples),
        *_evaluate_tunnels(samples, topology),
    ):
        yield part, [_clear_if_unresponsive(mark, part, is_unresponsive) for mark in marks]
    yield from _evaluate_membership(samples, member_names)
    yield from _evaluate_nodes(samples, topology)


def _clear_if_unresponsive(
    mark: ProbeMark[State], part: ClusterPart, is_unresponsive: Callable[[str, float], bool]
) -> ProbeMark[State]:
    times = (mark.sample.sent_at, mark.sample.received_at)
    unresponsive = any(is_unresponsive(name, time) for name in part.machines for time in times)
    return replace(mark, value=None) if unresponsive else mark


def _build_marks(reports: Iterable[tuple[ProbeSample, State, str]]) -> list[ProbeMark[State]]:
    return [
        ProbeMark(sample.sent_at, sample.received_at, state, sample, "" if state is State.UP else reason)
        for sample, state, reason in reports
    ]


def _evaluate_etcd_members(
    members: Mapping[str, Sequence[ProbeMark[readings.EtcdMemberReport]]],
) -> PartMarks:
    for name, marks in members.items():
        yield (
            ClusterPart.create("etcd", name),
            [
                ProbeMark(mark.first, mark.last, _classify_etcd_member(mark), mark.sample, mark.reason)
                for mark in marks
            ],
        )


def _classify_etcd_member(mark: ProbeMark[readings.EtcdMemberReport]) -> State | None:
    if mark.value is None:
        return None
    if mark.value == readings.NO_RESPONSE:
        return State.UNREACHABLE if mark.sample.latency > TIMEOUT_THRESHOLD_S else State.DOWN
    if not mark.value.leader:
        return State.NO_LEADER
    return State.DEGRADED if mark.value.stalled else State.UP


def _evaluate_servers(samples: WatchSamples) -> PartMarks:
    for name, history in samples.group_by_component("vault").items():
        marks = readings.build_vault_marks(history)
        states = (_VAULT_POD_STATES.get(mark.value, State.UP) if mark.value else None for mark in marks)
        pairs = zip(marks, states, strict=True)
        yield (
            ClusterPart.create("vault", name),
            [ProbeMark(mark.first, mark.last, state, mark.sample, mark.reason) for mark, state in pairs],
        )
    for name, history in samples.group_by_component("api-server").items():
        yield ClusterPart.create("api", name), build_marks(history, _classify_api_server)


def _classify_api_server(sample: ProbeSample) -> tuple[State | None, str]:
    if sample.answered:
        return (State.UP, "") if sample.answer.get("ready") else (State.DEGRADED, "it is not ready")
    return State.DEGRADED if sample.latency > TIMEOUT_THRESHOLD_S else State.DOWN, sample.error


def _evaluate_kubelets_and_boots(samples: WatchSamples) -> PartMarks:
    for name, history in samples.group_by_component("machine").items():
        answered_samples = [sample for sample in history if sample.answered]
        running_samples = (sample for sample in answered_samples if sample.answer.get("stage") == "running")
        kubelet_reports = (
            (sample, "kubelet" in readings.find_down_services(sample)) for sample in running_samples
        )
        yield (
            ClusterPart.create("kubelet", name),
            _build_marks(
                (sample, _choose_state(is_down), "reported by Talos") for sample, is_down in kubelet_reports
            ),
        )
        with_boot_id = [sample for sample in answered_samples if sample.answer.get("boot_id")]
        first_boot_id = with_boot_id[0].answer["boot_id"] if with_boot_id else ""
        boots = (
            (sample, _choose_state(sample.answer["boot_id"] != first_boot_id, State.BOOTING))
            for sample in with_boot_id
        )
        yield (
            ClusterPart.create("boot", name),
            _build_marks((sample, state, "its boot ID changed") for sample, state in boots),
        )


def _choose_state(failed: bool, failed_state: State = State.DOWN) -> State:
    return failed_state if failed else State.UP


def _evaluate_membership(samples: WatchSamples, member_names: Mapping[str, str]) -> PartMarks:
    """Yield each member's role in the leader's member list. A list stays valid until that leader's next one."""
    reports: dict[str, list[tuple[ProbeSample, State, str]]] = {name: [] for name in member_names.values()}
    latest_list = None
    for sample in samples.select_etcd_leaders():
        latest_list = sample if "voters" in sample.answer else latest_list
        if latest_list is not None and latest_list.component == sample.component:
            voters, learners = (
                {member_names.get(str(id)) for id in latest_list.answer.get(key, ())}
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
        yield ClusterPart.create("member", name), _build_marks(member_reports)


def _evaluate_nodes(samples: WatchSamples, topology: Topology) -> PartMarks:
    node_lists = [
        sample
        for history in samples.group_by_component("nodes").values()
        for sample in history
        if sample.answered
    ]
    node_name_sets = [{*map(str, sample.answer.get("nodes", ()))} for sample in node_lists]
    machine_names = {machine.name for machine in topology.machines}
    if not any(machine_names & node_names for node_names in node_name_sets):
        return  # this cluster does not name its Nodes after the machines
    for name in sorted(machine_names):
        states = (_choose_state(name not in node_names) for node_names in node_name_sets)
        reason = "the API does not list it"
        yield (
            ClusterPart.create("node", name),
            _build_marks((sample, state, reason) for sample, state in zip(node_lists, states, strict=True)),
        )


def _evaluate_network_paths(samples: WatchSamples, topology: Topology) -> PartMarks:
    """Detect slow paths: a machine's pods respond more slowly than at first, and API load does not explain it."""
    blockchain_samples = samples.group_by_component("chain")
    api_latencies = _collect_control_plane_latencies(samples, topology)
    for component, (_, machine) in readings.list_probed_replicas(topology).items():
        history = [
            sample
            for sample in blockchain_samples.get(component, ())
            if sample.answered and "waited_s" in sample.answer
        ]
        windows = [
            history[start : start + SLOW_PATH_WINDOW] for start in range(len(history) - SLOW_PATH_WINDOW + 1)
        ]
        min_latencies = [min(float(sample.answer["waited_s"]) for sample in window) for window in windows]
        baseline_s = min(min_latencies[: 2 * SLOW_PATH_WINDOW], default=0.0)
        reports = []
        for window, latency_s in zip(windows, min_latencies, strict=True):
            concurrent_latencies = api_latencies[
                bisect_left(api_latencies, (window[0].sent_at,)) : bisect_left(
                    api_latencies, (window[-1].received_at,)
                )
            ]
            api_delay_s = (
                3 * median(latency for _, latency in concurrent_latencies) if concurrent_latencies else 0.0
            )
            if latency_s < baseline_s + 2 * DEGRADED_LATENCY_S or latency_s > baseline_s + api_delay_s:
                state = _choose_state(latency_s >= baseline_s + 2 * DEGRADED_LATENCY_S, State.DEGRADED)
                reports.append((window[-1], state, "answers are late"))
        # The first requests are slow because they open connections.
        reports_after_warmup = dropwhile(lambda report: report[1] is not State.UP, reports)
        # A "way" part is the network path to a machine.
        yield ClusterPart.create("way", machine), _build_marks(reports_after_warmup)


def _collect_control_plane_latencies(samples: WatchSamples, topology: Topology) -> list[tuple[float, float]]:
    """Return the (response time, latency) of probes that stay within the control plane.

    Individual API servers cannot be probed through Omni. In that case, use the latency of Vault pods on
    control-plane nodes, less its minimum.
    """
    if latencies := sorted(
        (sample.received_at, sample.latency) for sample in samples.select_answered("api-server")
    ):
        return latencies
    vaults = samples.group_by_component("vault")
    pods = [
        sample
        for machine in topology.control_plane
        for sample in vaults.get(machine.name, ())
        if sample.answered
    ]
    min_latency = min((sample.latency for sample in pods), default=0.0)
    return sorted((sample.received_at, sample.latency - min_latency) for sample in pods)


def evaluate_mtu(samples: WatchSamples) -> PartMarks:
    """Detect machines that repeatedly lose large requests while small ones succeed. "width" means the path MTU."""
    for name, history in samples.group_by_component("width").items():
        marks: list[ProbeMark[State]] = []
        for large_request_ok, group in groupby(history, key=lambda sample: sample.answer.get("large")):
            consecutive_samples = list(group)
            if large_request_ok or (
                large_request_ok is not None and len(consecutive_samples) >= MIN_LARGE_PACKET_LOSSES
            ):
                marks += _build_marks(
                    (sample, _choose_state(not large_request_ok), "small requests succeed, large ones fail")
                    for sample in consecutive_samples
                )
            else:
                marks += (
                    ProbeMark(sample.sent_at, sample.received_at, None, sample)
                    for sample in consecutive_samples
                )
        yield ClusterPart.create("width", name), marks


def evaluate_disks(samples: WatchSamples, topology: Topology) -> PartMarks:
    """Detect data disks from the spec that a machine no longer lists. Other disks are ignored."""
    for name, history in samples.group_by_component("disks").items():
        disks = topology.machine(name).disks if name in topology else ()
        spec_disks = {disk.name for disk in disks if not disk.system}
        seen_disks = set[str]()
        reports = []
        for sample in (sample for sample in history if sample.answered and sample.answer.get("disks")):
            present_disks = spec_disks.intersection(map(str, sample.answer["disks"]))
            seen_disks = seen_disks | present_disks
            if seen_disks:
                reports.append(
                    (
                        sample,
                        _choose_state(present_disks != seen_disks),
                        f"Talos no longer lists {', '.join(sorted(seen_disks - present_disks))}",
                    )
                )
        yield ClusterPart.create("disk", name), _build_marks(reports)


def _evaluate_tunnels(samples: WatchSamples, topology: Topology) -> PartMarks:
    """Yield the state of each tunnel. It is down if either end reports it as down."""
    for pair, reports in collect_tunnel_reports(samples, topology).items():
        yield (
            ClusterPart.create("tunnel", *pair),
            _build_marks((sample, _choose_state(down), "its peer is down") for sample, down in reports),
        )


def collect_tunnel_reports(
    samples: WatchSamples,
    topology: Topology,
    unresponsive_at: Callable[[float], Iterable[str]] = lambda _: (),
) -> dict[tuple[str, ...], list[tuple[ProbeSample, bool]]]:
    """Return for each machine pair whether either end reports the tunnel as down. Ignore unresponsive peers."""
    is_down_by_direction: dict[tuple[str, str], bool] = {}
    reports: dict[tuple[str, ...], list[tuple[ProbeSample, bool]]] = {}
    for sample in samples.select_answered("mesh"):
        machine = sample.component
        for peer, state in sample.answer.get("peers", {}).items():
            if peer in topology and peer != machine:
                is_down_by_direction[machine, peer] = state == "down" and peer not in unresponsive_at(
                    sample.received_at
                )
                is_down_at_either_end = is_down_by_direction[machine, peer] or is_down_by_direction.get(
                    (peer, machine), False
                )
                reports.setdefault(tuple(sorted((machine, peer))), []).append((sample, is_down_at_either_end))
    return reports
