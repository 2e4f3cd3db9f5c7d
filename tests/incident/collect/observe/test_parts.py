"""Test that samples identify the failing member, server, disk or path."""

from __future__ import annotations

import pytest

from fakes.probe_samples import (
    FAULT_START_S,
    REFUSED,
    TIMED_OUT,
    ResponseOverrides,
    merge_samples,
    record_sparsely,
    sample_probe,
)
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.model import State, Timeline, Topology


def find_unhealthy_parts(timeline: Timeline) -> dict[str, State]:
    return {entry.component: entry.state for entry in timeline.parts if entry.state is not State.UP}


@pytest.mark.parametrize(
    ("changes", "parts"),
    [
        ({}, {}),
        ({("etcd", "master-2"): REFUSED}, {"etcd on master-2": State.DOWN}),
        ({("etcd", "master-2"): TIMED_OUT}, {"etcd on master-2": State.UNREACHABLE}),
        ({("etcd", "master-2"): {"leader": "0"}}, {"etcd on master-2": State.NO_LEADER}),
        ({("vault", "master-3"): {"sealed": True}}, {"vault on master-3": State.SEALED}),
        ({(probe, "master-2"): TIMED_OUT for probe in ("machine", "etcd", "vault", "mesh")}, {}),
    ],
)
def test_failures_are_attributed_to_parts(
    cluster: Topology, changes: ResponseOverrides, parts: dict[str, State]
) -> None:
    assert find_unhealthy_parts(samples_to_timeline(record_sparsely(changes), cluster)) == parts


@pytest.mark.parametrize(("lost_s", "is_found"), [(1.0, False), (40.0, True)])
def test_low_mtu_requires_repeated_losses(cluster: Topology, lost_s: float, is_found: bool) -> None:
    samples = sample_probe(
        "width", "worker-1", 60.0, lambda t: ("answered", {"large": not 0 < t - 10.1 < lost_s}, 0.01)
    )
    timeline = samples_to_timeline(merge_samples(samples, end=60.0), cluster)
    assert [entry.kind for entry in timeline.events] == ["narrow", "wide"] * is_found


@pytest.mark.parametrize(("gone", "is_found"), [("nvme0n1", True), ("sdb", False)])
def test_only_disks_in_spec_are_reported_missing(cluster: Topology, gone: str, is_found: bool) -> None:
    def list_disks(time: float) -> list[str]:
        return [entry for entry in ("nvme0n1", "sda", "sdb") if entry != gone or time < FAULT_START_S]

    samples = sample_probe("disks", "worker-1", 60.0, lambda t: ("answered", {"disks": list_disks(t)}, 0.01))
    timeline = samples_to_timeline(merge_samples(samples, end=60.0), cluster)
    assert [entry.text for entry in timeline.events] == ["a data disk of worker-1 is gone"] * is_found


@pytest.mark.parametrize(("until_s", "states"), [(1.0, [State.UP]), (9.0, [State.UNREACHABLE, State.UP])])
def test_single_startup_timeout_is_ignored(cluster: Topology, until_s: float, states: list[State]) -> None:
    healthy = ("answered", {"stage": "running", "ready": True}, 0.01)
    samples = sample_probe("machine", "master-1", 60.0, lambda t: TIMED_OUT if t < until_s else healthy)
    assert [
        entry.state
        for entry in samples_to_timeline(merge_samples(samples, end=60.0), cluster).get_intervals("master-1")
    ] == states


@pytest.mark.parametrize(("block_s", "states"), [(0.4, [State.UP, State.DEGRADED]), (12.0, [State.UP])])
def test_chain_stalls_after_five_block_times(cluster: Topology, block_s: float, states: list[State]) -> None:
    samples = sample_probe(
        "chain",
        "solana",
        60.0,
        lambda t: ("answered", {"height": min(t, FAULT_START_S), "block_s": block_s}, 0.01),
    )
    assert [
        entry.state
        for entry in samples_to_timeline(merge_samples(samples, end=60.0), cluster).get_intervals("solana")
    ] == states


def test_missed_probe_does_not_reset_stall(cluster: Topology) -> None:
    old = "answered", {"height": 7, "block_s": 3.0}, 0.01
    samples = sample_probe("chain", "tron", 60.0, lambda t: TIMED_OUT if t % 10 > 9 else old)
    intervals = samples_to_timeline(merge_samples(samples, end=60.0), cluster).get_intervals("tron")
    assert sum(entry.length for entry in intervals if entry.state is State.DEGRADED) > 25.0
