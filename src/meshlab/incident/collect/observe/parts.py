"""Derive the states of a cluster's parts from probe samples.

A part is a unit below the level of a machine or service, such as one etcd member, disk or tunnel (see
`simulate.run.parts`). A mark is the state that one sample shows, with the time span of its request.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Any

from meshlab.incident.collect.observe import readings
from meshlab.incident.collect.observe.samples import ProbeSample, WatchSamples
from meshlab.incident.collect.observe.segments import ProbeMark
from meshlab.model import Machine, State, Topology
from meshlab.simulate.run.parts import ClusterPart

PartMarks = Iterator[tuple[ClusterPart, list[ProbeMark[State]]]]

TIMEOUT_THRESHOLD_S = 1.8
"""A request that fails sooner was refused, because the shortest probe timeout is two seconds."""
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
    members: Mapping[str, Sequence[ProbeMark[readings.EtcdMemberReport]]],
    is_unresponsive: Callable[[str, float], bool],
) -> PartMarks:
    """Yield each etcd member and Vault server with its states, which are unknown while its machine is unresponsive.

    `members` has the status reports of each etcd member.
    """

    def convert(part: ClusterPart, mark: ProbeMark[Any], state: State | None) -> ProbeMark[State]:
        times = (mark.sample.sent_at, mark.sample.received_at)
        unresponsive = any(is_unresponsive(name, time) for name in part.machines for time in times)
        return replace(mark, value=None if unresponsive else state)

    for name, marks in members.items():
        part = ClusterPart.create("etcd", name)
        yield part, [convert(part, mark, _classify_etcd_member(mark)) for mark in marks]
    for name, history in samples.group_by_component("vault").items():
        part = ClusterPart.create("vault", name)
        yield (
            part,
            [convert(part, mark, _classify_vault(mark)) for mark in readings.build_vault_marks(history)],
        )


def _classify_etcd_member(mark: ProbeMark[readings.EtcdMemberReport]) -> State | None:
    if mark.value is None:
        return None
    if mark.value == readings.NO_RESPONSE:
        return State.UNREACHABLE if mark.sample.latency > TIMEOUT_THRESHOLD_S else State.DOWN
    if not mark.value.leader:
        return State.NO_LEADER
    return State.DEGRADED if mark.value.stalled else State.UP


def _classify_vault(mark: ProbeMark[readings.VaultPodStatus]) -> State | None:
    return _VAULT_POD_STATES.get(mark.value, State.UP) if mark.value else None


def iter_large_packet_losses(history: Sequence[ProbeSample]) -> Iterator[tuple[ProbeSample, bool]]:
    """Yield the MTU probes of a machine that decide whether it loses large requests while small ones succeed."""
    for has_passed, group in groupby(history, key=lambda sample: sample.answer.get("large")):
        run = list(group)
        if has_passed or (has_passed is not None and len(run) >= MIN_LARGE_PACKET_LOSSES):
            yield from ((sample, not has_passed) for sample in run)


def iter_disk_losses(history: Sequence[ProbeSample], machine: Machine) -> Iterator[tuple[ProbeSample, bool]]:
    """Yield each list of a machine's disks, and whether it lacks a data disk of the spec that an earlier one had."""
    data_disks = {disk.name for disk in machine.disks if not disk.system}
    seen = set[str]()
    for sample in (sample for sample in history if sample.answered and sample.answer.get("disks")):
        present = data_disks.intersection(map(str, sample.answer["disks"]))
        seen |= present
        yield sample, present != seen


def collect_tunnel_reports(
    samples: WatchSamples, topology: Topology, unresponsive_at: Callable[[float], Iterable[str]]
) -> dict[tuple[str, ...], list[tuple[ProbeSample, bool]]]:
    """Return for each machine pair whether either end reports the tunnel as down. Ignore unresponsive peers."""
    is_down_by_direction: dict[tuple[str, str], bool] = {}
    reports: dict[tuple[str, ...], list[tuple[ProbeSample, bool]]] = {}
    for sample in samples.select_answered("mesh"):
        machine = sample.component
        for peer, state in sample.answer.get("peers", {}).items():
            if peer in topology and peer != machine:
                is_down = state == "down" and peer not in unresponsive_at(sample.received_at)
                is_down_by_direction[machine, peer] = is_down
                is_down_at_either_end = is_down or is_down_by_direction.get((peer, machine), False)
                reports.setdefault(tuple(sorted((machine, peer))), []).append((sample, is_down_at_either_end))
    return reports
