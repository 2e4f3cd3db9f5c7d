"""Simulate a `Scenario` on a cluster and predict its timelines. Each layer of the model feeds the next:

faults → underlay → overlay → quorums → control plane → workloads → objectives

Start with `run.run.simulate`, then `run.replicate`, which connects the layers.
"""

from __future__ import annotations

from meshlab.simulate.layers.objectives import ServiceOutlook
from meshlab.simulate.run.prediction import Prediction
from meshlab.simulate.run.run import simulate
from meshlab.simulate.run.steady_state import compute_steady_state
from meshlab.simulate.scenario.file import load_scenario, parse_scenario
from meshlab.simulate.scenario.scenario import Fault, Scenario

__all__ = [
    "Fault",
    "Prediction",
    "Scenario",
    "ServiceOutlook",
    "compute_steady_state",
    "load_scenario",
    "parse_scenario",
    "simulate",
]
