"""In an MTU black hole, tunnels stay up while kubelets lose contact one by one."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.model import InputError, State, Timeline
from meshlab.model.spec import reference
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.dump import dump_scenario
from meshlab.simulate.scenario.file import parse_scenario


def simulate_timelines(fault: str) -> tuple[Timeline, ...]:
    scenario = parse_scenario(f"horizon: 2h\nfaults: [{{at: 1m, {fault}}}]\n", reference())
    assert parse_scenario(dump_scenario(scenario), reference()) == scenario
    # Only imported chain pods are evicted, because they lack tolerations.
    cluster = meshlab.reference().update("ethereum", object="StatefulSet/geth")
    return simulate(
        cluster.update("solana", object="StatefulSet/agave"), scenario, replicates=4, seed=3
    ).timelines


def test_mesh_stays_up_and_pods_restart_after_repair() -> None:
    for timeline in simulate_timelines("narrow: [dc-1, us-east-1], for: 30m"):
        assert [interval.state for interval in timeline.get_intervals("mesh")] == [State.UP]
        (stuck,) = (
            interval
            for interval in timeline.get_intervals("kubelet on worker-2")
            if interval.state is not State.UP
        )
        assert 60.0 < stuck.start < 360.0 and stuck.end == 1860.0
        assert "large packets" in stuck.cause
        assert timeline.downtime("ethereum", end=1860.0) == 0.0 < timeline.downtime("ethereum")


def test_black_hole_to_one_worker_spares_others() -> None:
    for timeline in simulate_timelines("narrow: [us-east-1, worker-1], for: 30m"):
        assert timeline.downtime("ethereum") == 0.0 < timeline.downtime("solana")


def test_black_hole_between_voters_is_rejected() -> None:
    with pytest.raises(InputError, match="MTU black hole between master-1 and master-2"):
        simulate_timelines("narrow: [master-1, master-2]")
