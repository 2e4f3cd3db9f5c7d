"""In an MTU black hole, tunnels stay up while kubelets lose contact one by one."""

from __future__ import annotations

import pytest

from meshlab.model import InputError, State, Timeline
from meshlab.model.spec import reference
from meshlab.simulate import parse_scenario, simulate
from meshlab.simulate.scenario.written import dump_scenario


def histories(fault: str) -> tuple[Timeline, ...]:
    scenario = parse_scenario(f"horizon: 2h\nfaults: [{{at: 1m, {fault}}}]\n", reference())
    assert parse_scenario(dump_scenario(scenario), reference()) == scenario
    return simulate(reference(), scenario, replicates=4, seed=3).timelines


def test_the_mesh_looks_well_and_pods_are_told_to_go_which_they_hear_when_it_is_mended() -> None:
    for timeline in histories("narrow: [dc-1, us-east-1], for: 30m"):
        assert [interval.state for interval in timeline.of("mesh")] == [State.UP]
        (stuck,) = (
            interval for interval in timeline.of("kubelet on worker-2") if interval.state is not State.UP
        )
        assert 60.0 < stuck.start < 360.0 and stuck.end == 1860.0
        assert "large packets" in stuck.cause
        assert timeline.downtime("ethereum", end=1860.0) == 0.0 < timeline.downtime("ethereum")


def test_the_way_to_one_worker_spares_the_others() -> None:
    for timeline in histories("narrow: [us-east-1, worker-1], for: 30m"):
        assert timeline.downtime("ethereum") == 0.0 < timeline.downtime("solana")


def test_between_voters_it_is_refused_for_nothing_is_known_of_it() -> None:
    with pytest.raises(InputError, match="MTU black hole between master-1 and master-2"):
        histories("narrow: [master-1, master-2]")
