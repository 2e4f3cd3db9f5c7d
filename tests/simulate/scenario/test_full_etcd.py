"""An etcd over its quota serves reads and rejects writes until it is repaired."""

from __future__ import annotations

import pytest

from meshlab.model import State
from meshlab.model.spec import reference
from meshlab.simulate.layers.clients import get_client_intervals
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.scenario import Fault, Scenario

FULL = Fault.fill("etcd", 60.0, 600.0)


def simulate_timelines(*faults: Fault):
    leaders = {"etcd": "master-1", "vault": "master-1"}
    scenario = Scenario("full", 1200.0, (FULL, *faults), leaders)
    return simulate(reference(), scenario, replicates=4, seed=2).timelines


def test_quota_alarm_blocks_writes_but_not_reads() -> None:
    """The capped applier of etcd 3.6 rejects puts. The emulator's etcd tests confirm this on a real etcd."""
    for timeline in simulate_timelines():
        for service in ("etcd", "kubernetes-api"):
            up, full, recovered = timeline.get_intervals(service)
            assert (up.state, full.state, recovered.state) == (State.UP, State.DOWN, State.UP)
            assert (full.start, full.end) == (60.0, 660.0)
            (write,) = get_client_intervals(timeline, service, "write")
            assert write.length == pytest.approx(600.0)
        assert get_client_intervals(timeline, "etcd", "linearizable read") == ()
        assert [i.state for i in timeline.get_intervals("vault")] == [State.UP]
        assert not [event for event in timeline.events if event.kind == "leader"]


def test_elections_continue_but_node_lifecycle_stops() -> None:
    """No controller-manager can acquire its lease, so lost nodes are not tainted."""
    for timeline in simulate_timelines(Fault.fail("master-1", 100.0), Fault.fail("worker-1", 100.0)):
        assert [i.state for i in timeline.get_intervals("etcd")] == [
            State.UP,
            State.DOWN,
            State.NO_LEADER,
            State.DOWN,
            State.DEGRADED,
        ]
        assert all(event.time >= 660.0 for event in timeline.events if event.kind == "node")
