"""Test that samples identify the failing member, server, disk or tunnel."""

from __future__ import annotations

import pytest

from fakes.watching import (
    BEGINS_S,
    IDS,
    MACHINES,
    MASTERS,
    REFUSES,
    SILENT,
    Changes,
    asked,
    situation,
    written,
)
from meshlab.incident.collect.observe.observed import observed
from meshlab.model import State, Timeline, Topology

PEERS = {"peers": {other: "down" if other == "worker-2" else "up" for other in MACHINES[1:]}}
TWO = {"voters": [IDS[name] for name in MASTERS[:2]], "learners": []}


def amiss(seen: Timeline) -> dict[str, State]:
    return {entry.component: entry.state for entry in seen.parts if entry.state is not State.UP}


@pytest.mark.parametrize(
    ("changes", "parts"),
    [
        ({}, {}),
        ({("etcd", "master-2"): REFUSES}, {"etcd on master-2": State.DOWN}),
        ({("etcd", "master-2"): SILENT}, {"etcd on master-2": State.UNREACHABLE}),
        ({("etcd", "master-2"): {"leader": "0"}}, {"etcd on master-2": State.NO_LEADER}),
        ({("etcd", "master-1"): TWO}, {"master-3 in etcd": State.DOWN}),
        ({("etcd", "master-1"): TWO | {"learners": [IDS["master-3"]]}}, {"master-3 in etcd": State.SYNCING}),
        ({("vault", "master-3"): {"sealed": True}}, {"vault on master-3": State.SEALED}),
        ({("machine", "worker-1"): {"boot_id": "another"}}, {"boot of worker-1": State.BOOTING}),
        ({("mesh", "master-1"): PEERS}, {"master-1--worker-2": State.DOWN}),
        ({(probe, "master-2"): SILENT for probe in ("machine", "etcd", "vault", "mesh")}, {}),
    ],
)
def test_each_answer_is_of_one_part_and_nothing_is_known_of_those_of_a_silent_machine(
    cluster: Topology, changes: Changes, parts: dict[str, State]
) -> None:
    assert amiss(observed(situation(changes), cluster)) == parts


@pytest.mark.parametrize(("busy", "parts"), [(False, {"way to worker-1": State.DEGRADED}), (True, {})])
def test_late_answers_tell_of_a_slow_way_unless_the_api_itself_is_late(
    cluster: Topology, busy: bool, parts: dict[str, State]
) -> None:
    chain = asked(
        "chain", "solana", 60.0, lambda t: ("answered", {"waited_s": 0.3 if t > BEGINS_S else 0.02}, 0.3)
    )
    ready = asked(
        "api-server", "master-1", 60.0, lambda t: ("answered", {"ready": True}, 0.25 if busy else 0.01)
    )
    assert amiss(observed(written(chain, ready, end=60.0), cluster)) == parts


@pytest.mark.parametrize(("busy", "parts"), [(False, {"way to worker-1": State.DEGRADED}), (True, {})])
def test_where_no_api_server_is_asked_vaults_pods_tell_whether_all_is_late(
    cluster: Topology, busy: bool, parts: dict[str, State]
) -> None:
    """Omni hides individual API servers and adds a constant delay that does not indicate load."""
    chain = asked(
        "chain", "solana", 60.0, lambda t: ("answered", {"waited_s": 0.43 if t > BEGINS_S else 0.15}, 0.3)
    )
    healthy = {"initialized": True, "sealed": False, "standby": False}
    pod = asked("vault", "master-1", 60.0, lambda t: ("answered", healthy, 0.4 if busy and t > 15 else 0.15))
    assert amiss(observed(written(chain, pod, end=60.0), cluster)) == parts


@pytest.mark.parametrize(("lost_s", "parts"), [(1.0, {}), (40.0, {"large packets to worker-1": State.DOWN})])
def test_a_way_is_narrow_where_large_questions_are_lost_again_and_again(
    cluster: Topology, lost_s: float, parts: dict[str, State]
) -> None:
    samples = asked(
        "width", "worker-1", 60.0, lambda t: ("answered", {"large": not 0 < t - 10.1 < lost_s}, 0.01)
    )
    timeline = observed(written(samples, end=60.0), cluster)
    assert amiss(timeline) == parts
    assert [entry.kind for entry in timeline.events] == ["narrow", "wide"] * len(parts)


@pytest.mark.parametrize(("gone", "parts"), [("nvme0n1", {"data disk of worker-1": State.DOWN}), ("sdb", {})])
def test_only_a_disk_of_the_design_is_missed(cluster: Topology, gone: str, parts: dict[str, State]) -> None:
    def list_disks(time: float) -> list[str]:
        return [entry for entry in ("nvme0n1", "sda", "sdb") if entry != gone or time < BEGINS_S]

    samples = asked("disks", "worker-1", 60.0, lambda t: ("answered", {"disks": list_disks(t)}, 0.01))
    timeline = observed(written(samples, end=60.0), cluster)
    assert amiss(timeline) == parts
    assert [entry.text for entry in timeline.events] == ["a data disk of worker-1 is gone"] * len(parts)


@pytest.mark.parametrize(("until_s", "states"), [(1.0, [State.UP]), (9.0, [State.UNREACHABLE, State.UP])])
def test_one_first_question_that_ran_out_of_time_is_no_silence(
    cluster: Topology, until_s: float, states: list[State]
) -> None:
    healthy = ("answered", {"stage": "running", "ready": True}, 0.01)
    samples = asked("machine", "master-1", 60.0, lambda t: SILENT if t < until_s else healthy)
    assert [entry.state for entry in observed(written(samples, end=60.0), cluster).of("master-1")] == states


def test_a_node_that_the_api_lists_no_more_is_down(cluster: Topology) -> None:
    listed = asked(
        "nodes", "kubernetes-api", 60.0, lambda t: ("answered", {"nodes": MACHINES[t > BEGINS_S :]}, 0.01)
    )
    assert amiss(observed(written(listed, end=60.0), cluster)) == {"Node object of master-1": State.DOWN}


@pytest.mark.parametrize(("block_s", "states"), [(0.4, [State.UP, State.DEGRADED]), (12.0, [State.UP])])
def test_a_healthy_node_without_five_new_blocks_stands(
    cluster: Topology, block_s: float, states: list[State]
) -> None:
    samples = asked(
        "chain",
        "solana",
        60.0,
        lambda t: ("answered", {"height": min(t, BEGINS_S), "block_s": block_s}, 0.01),
    )
    assert [entry.state for entry in observed(written(samples, end=60.0), cluster).of("solana")] == states


def test_a_question_that_is_missed_does_not_make_an_old_block_new(cluster: Topology) -> None:
    old = "answered", {"height": 7, "block_s": 3.0}, 0.01
    samples = asked("chain", "tron", 60.0, lambda t: SILENT if t % 10 > 9 else old)
    intervals = observed(written(samples, end=60.0), cluster).of("tron")
    assert sum(entry.length for entry in intervals if entry.state is State.DEGRADED) > 25.0


def test_first_answers_that_had_to_make_their_connections_tell_of_no_slow_way(cluster: Topology) -> None:
    chain = asked(
        "chain", "solana", 60.0, lambda t: ("answered", {"waited_s": 0.4 if t < 3.5 else 0.02}, 0.4)
    )
    assert amiss(observed(written(chain, end=60.0), cluster)) == {}
