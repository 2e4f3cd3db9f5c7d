"""Simulate maintenance with fixed durations, so that tests can state exact times."""

from __future__ import annotations

from meshlab.model import Topology
from meshlab.model.timeline import Timeline
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.scenario import Fault, Scenario

BOOT_S, INSTALL_S, ATTACH_S, DETACH_S = 60.0, 40.0, 6.0, 3.0


def build_fixed_parameters(topology: Topology) -> Parameters:
    """Return parameters with which every pod uses its whole grace period."""
    values = {
        **{f"machine.{machine.name}.boot": BOOT_S for machine in topology.machines},
        "talos.install": INSTALL_S,
        "volume.attach": ATTACH_S,
        "volume.detach": DETACH_S,
        "pod.stop-exponent": 1.0,
    }
    parameters = Parameters.defaults().joined(topology)
    for name, value in values.items():
        parameters = parameters.with_value(name, value, "[E] fixed for the test")
    return parameters


def run_once(topology: Topology, *faults: Fault, horizon: float = 3600.0) -> Timeline:
    scenario = Scenario("test", horizon, faults)
    return simulate(topology, scenario, replicates=1, parameters=build_fixed_parameters(topology)).timelines[
        0
    ]


def list_outages(timeline: Timeline, service: str) -> list[tuple[float, float]]:
    return [(i.start, i.end) for i in timeline.get_intervals(service) if not i.state.serving]
