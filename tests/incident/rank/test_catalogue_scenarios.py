"""The fault catalogue and the simulator cover the same faults."""

from __future__ import annotations

import pytest

from meshlab.incident.catalogue.table import FAULTS
from meshlab.model import State, Topology
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import parse_scenario
from meshlab.simulate.scenario.kinds.maintenance import MaintenanceKind
from meshlab.simulate.scenario.kinds.requests import RequestFaultKind
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Scenario


def build_scenario(steps: tuple[str, ...], cluster: Topology) -> Scenario:
    faults = ", ".join(f"{{at: 1m, {fault}}}" for fault in steps)
    return parse_scenario(f"horizon: 20m\nfaults: [{faults}]\n", cluster)


SIMULATED = {fault_id: fault.scenario for fault_id, fault in FAULTS.items() if fault.scenario}


@pytest.mark.parametrize("steps", sorted(set(SIMULATED.values())), ids=lambda steps: steps[0])
def test_each_scenario_affects_a_component(steps: tuple[str, ...], cluster: Topology) -> None:
    (timeline,) = simulate(cluster, build_scenario(steps, cluster), replicates=1, seed=0).timelines
    assert {interval.state for interval in timeline.intervals} > {State.UP}


def test_fault_ids_and_scenario_kinds_correspond(
    cluster: Topology,
) -> None:
    faults = {fault_id: build_scenario(steps, cluster).faults for fault_id, steps in SIMULATED.items()}
    only_stated = MaintenanceKind | RequestFaultKind
    unplanned_kinds = {name for name, kind in KINDS.items() if not isinstance(kind, only_stated)}
    assert {fault.kind for group in faults.values() for fault in group} == unplanned_kinds


def test_every_fault_of_the_logs_has_an_injection() -> None:
    faults = (fault for fault in FAULTS.values() if fault.group != "objects")
    assert [fault.id for fault in faults if not (fault.injection.effect or fault.injection.symptoms)] == []
