"""Test that samples identify the failing member, server, disk or tunnel."""

from __future__ import annotations

import pytest

from fakes.probe_samples import (
    FAULT_START_S,
    IDS,
    MACHINES,
    MASTERS,
    REFUSED,
    TIMED_OUT,
    ResponseOverrides,
    merge_samples,
    record_with_overrides,
    sample_probe,
)
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.model import State, Timeline, Topology

PEERS = {"peers": {other: "down" if other == "worker-2" else "up" for other in MACHINES[1:]}}
TWO_VOTERS = {"voters": [IDS[name] for name in MASTERS[:2]], "learners": []}


def find_unhealthy_parts(timeline: Timeline) -> dict[str, State]:
    return {entry.component: entry.state for entry in timeline.parts if entry.state is not State.UP}


@pytest.mark.parametrize(
    ("changes", "parts"),
    [
        ({}, {}),
        ({("etcd", "master-2"): REFUSED}, {"etcd on master-2": State.DOWN}),
        ({("etcd", "master-2"): TIMED_OUT}, {"etcd on master-2": State.UNREACHABLE}),
        ({("etcd", "master-2"): {"leader": "0"}}, {"etcd on master-2": State.NO_LEADER}),
        ({("etcd", "master-1"): TWO_VOTERS}, {"master-3 in etcd": State.DOWN}),
        (
            {("etcd", "master-1"): TWO_VOTERS | {"learners": [IDS["master-3"]]}},
            {"master-3 in etcd": State.SYNCING},
        ),
        ({("vault", "master-3"): {"sealed": True}}, {"vault on master-3": State.SEALED}),
        ({("machine", "worker-1"): {"boot_id": "another"}}, {"boot of worker-1": State.BOOTING}),
        ({("mesh", "master-1"): PEERS}, {"master-1--worker-2": State.DOWN}),
        ({(probe, "master-2"): TIMED_OUT for probe in ("machine", "etcd", "vault", "mesh")}, {}),
    ],
)
def test_failures_are_attributed_to_parts(
    cluster: Topology, changes: ResponseOverrides, parts: dict[str, State]
) -> None:
    assert find_unhealthy_parts(samples_to_timeline(record_with_overrides(changes), cluster)) == parts


@pytest.mark.parametrize(("busy", "parts"), [(False, {"way to worker-1": State.DEGRADED}), (True, {})])
def test_slow_path_is_detected_unless_api_is_slow(
    cluster: Topology, busy: bool, parts: dict[str, State]
) -> None:
    chain = sample_probe(
        "chain", "solana", 60.0, lambda t: ("answered", {"waited_s": 0.3 if t > FAULT_START_S else 0.02}, 0.3)
    )
    ready = sample_probe(
        "api-server", "master-1", 60.0, lambda t: ("answered", {"ready": True}, 0.25 if busy else 0.01)
    )
    assert find_unhealthy_parts(samples_to_timeline(merge_samples(chain, ready, end=60.0), cluster)) == parts


@pytest.mark.parametrize(("busy", "parts"), [(False, {"way to worker-1": State.DEGRADED}), (True, {})])
def test_vault_latency_is_fallback_baseline(cluster: Topology, busy: bool, parts: dict[str, State]) -> None:
    """Omni hides individual API servers and adds a constant delay that does not indicate load."""
    chain = sample_probe(
        "chain",
        "solana",
        60.0,
        lambda t: ("answered", {"waited_s": 0.43 if t > FAULT_START_S else 0.15}, 0.3),
    )
    healthy = {"initialized": True, "sealed": False, "standby": False}
    pod = sample_probe(
        "vault", "master-1", 60.0, lambda t: ("answered", healthy, 0.4 if busy and t > 15 else 0.15)
    )
    assert find_unhealthy_parts(samples_to_timeline(merge_samples(chain, pod, end=60.0), cluster)) == parts


@pytest.mark.parametrize(("lost_s", "parts"), [(1.0, {}), (40.0, {"large packets to worker-1": State.DOWN})])
def test_low_mtu_requires_repeated_losses(cluster: Topology, lost_s: float, parts: dict[str, State]) -> None:
    samples = sample_probe(
        "width", "worker-1", 60.0, lambda t: ("answered", {"large": not 0 < t - 10.1 < lost_s}, 0.01)
    )
    timeline = samples_to_timeline(merge_samples(samples, end=60.0), cluster)
    assert find_unhealthy_parts(timeline) == parts
    assert [entry.kind for entry in timeline.events] == ["narrow", "wide"] * len(parts)


@pytest.mark.parametrize(("gone", "parts"), [("nvme0n1", {"data disk of worker-1": State.DOWN}), ("sdb", {})])
def test_only_disks_in_spec_are_reported_missing(
    cluster: Topology, gone: str, parts: dict[str, State]
) -> None:
    def list_disks(time: float) -> list[str]:
        return [entry for entry in ("nvme0n1", "sda", "sdb") if entry != gone or time < FAULT_START_S]

    samples = sample_probe("disks", "worker-1", 60.0, lambda t: ("answered", {"disks": list_disks(t)}, 0.01))
    timeline = samples_to_timeline(merge_samples(samples, end=60.0), cluster)
    assert find_unhealthy_parts(timeline) == parts
    assert [entry.text for entry in timeline.events] == ["a data disk of worker-1 is gone"] * len(parts)


@pytest.mark.parametrize(("until_s", "states"), [(1.0, [State.UP]), (9.0, [State.UNREACHABLE, State.UP])])
def test_single_startup_timeout_is_ignored(cluster: Topology, until_s: float, states: list[State]) -> None:
    healthy = ("answered", {"stage": "running", "ready": True}, 0.01)
    samples = sample_probe("machine", "master-1", 60.0, lambda t: TIMED_OUT if t < until_s else healthy)
    assert [
        entry.state
        for entry in samples_to_timeline(merge_samples(samples, end=60.0), cluster).get_intervals("master-1")
    ] == states


def test_unlisted_node_is_down(cluster: Topology) -> None:
    listed = sample_probe(
        "nodes",
        "kubernetes-api",
        60.0,
        lambda t: ("answered", {"nodes": MACHINES[t > FAULT_START_S :]}, 0.01),
    )
    assert find_unhealthy_parts(samples_to_timeline(merge_samples(listed, end=60.0), cluster)) == {
        "Node object of master-1": State.DOWN
    }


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


def test_connection_setup_is_not_a_slow_path(cluster: Topology) -> None:
    chain = sample_probe(
        "chain", "solana", 60.0, lambda t: ("answered", {"waited_s": 0.4 if t < 3.5 else 0.02}, 0.4)
    )
    assert find_unhealthy_parts(samples_to_timeline(merge_samples(chain, end=60.0), cluster)) == {}
