"""The vocabulary and the simulator speak of the same faults."""

from __future__ import annotations

import pytest

from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.watched import kind_of, word_of
from meshlab.model import State, Topology
from meshlab.simulate import Scenario, parse_scenario, simulate
from meshlab.simulate.scenario.kinds.table import KINDS


def scenario(played: tuple[str, ...], cluster: Topology) -> Scenario:
    faults = ", ".join(f"{{at: 1m, {fault}}}" for fault in played)
    return parse_scenario(f"horizon: 20m\nfaults: [{faults}]\n", cluster)


SIMULATED = {word: fault.scenario for word, fault in FAULTS.items() if fault.scenario}


@pytest.mark.parametrize("played", sorted(set(SIMULATED.values())), ids=lambda played: played[0])
def test_each_example_shows_in_some_part(played: tuple[str, ...], cluster: Topology) -> None:
    (timeline,) = simulate(cluster, scenario(played, cluster), replicates=1, seed=0).timelines
    assert {interval.state for interval in timeline.intervals} > {State.UP}


def test_every_kind_of_a_scenario_has_a_word_and_every_word_that_a_watch_names_is_played(
    cluster: Topology,
) -> None:
    faults = {word: scenario(played, cluster).faults for word, played in SIMULATED.items()}
    assert {fault.kind for some in faults.values() for fault in some} == KINDS.keys()
    assert {word_of(one, cluster) for one in candidates(cluster) if one.fault} <= SIMULATED.keys()
    named = {kind_of(one.fault, cluster) for one in candidates(cluster) if one.fault}
    named |= {kind_of(fault, cluster) for some in faults.values() for fault in some}
    assert {word: kind_of(faults[word][0], cluster) for word in named} == {word: word for word in named}


def test_every_fault_has_an_injection() -> None:
    assert [one.id for one in FAULTS.values() if not (one.injection.effect or one.injection.symptoms)] == []
