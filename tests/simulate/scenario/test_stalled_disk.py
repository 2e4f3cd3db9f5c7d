"""A stalled disk blocks writers while the machine keeps running."""

from __future__ import annotations

from functools import cache

import pytest

from meshlab.model import State, Timeline, Topology
from meshlab.model.spec import reference as read_reference
from meshlab.simulate.layers.clients import get_client_intervals
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.scenario import Fault, Scenario

LEADERS = {"etcd": "master-1", "vault": "master-1"}


@cache
def reference() -> Topology:
    return read_reference()


def simulate_timelines(machine: str, lasts: float) -> tuple[Timeline, ...]:
    faults = (Fault.stall_disk(machine, 60.0, lasts),)
    return simulate(reference(), Scenario("stall", 600.0, faults, LEADERS), replicates=5, seed=3).timelines


def test_short_stall_causes_no_election() -> None:
    """etcd's followers campaign no earlier than 1 s after the last heartbeat."""
    for timeline in simulate_timelines("master-1", 0.5):
        assert not [e for e in timeline.events if e.kind in ("leader", "controller")]
        assert timeline.downtime("etcd") == pytest.approx(0.5)
        (write,) = get_client_intervals(timeline, "etcd", "write")
        assert write.length == pytest.approx(0.5)


def test_long_stall_replaces_etcd_leader_and_blocks_vault() -> None:
    """etcd writes in the loop that sends heartbeats; hashicorp/raft does not (its issue 503)."""
    for timeline in simulate_timelines("master-1", 40.0):
        assert [i.state for i in timeline.get_intervals("etcd")] == [
            State.UP,
            State.NO_LEADER,
            State.DEGRADED,
            State.UP,
        ]
        assert timeline.downtime("etcd") < 5.0
        assert [(i.state, i.length) for i in timeline.get_intervals("vault")][1] == (
            State.DOWN,
            pytest.approx(40.0),
        )
        assert not [e for e in timeline.events if e.component == "vault"]


def test_machine_and_mesh_stay_up() -> None:
    for timeline in simulate_timelines("master-1", 40.0):
        for name in ("master-1", "mesh", "solana"):
            assert [i.state for i in timeline.get_intervals(name)] == [State.UP]


def test_follower_stall_only_degrades() -> None:
    for timeline in simulate_timelines("master-2", 40.0):
        for group in ("etcd", "vault"):
            assert [i.state for i in timeline.get_intervals(group)] == [State.UP, State.DEGRADED, State.UP]


def test_chain_node_resumes_without_restart() -> None:
    for timeline in simulate_timelines("worker-3", 30.0):
        assert timeline.get_intervals("tron")[1].state is State.DOWN
        assert timeline.get_intervals("tron")[1].length == pytest.approx(30.0)
        assert timeline.state_at("worker-3", 70.0) is State.UP
