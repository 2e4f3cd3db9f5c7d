"""Faults that change a chain's traffic: load steps, slow replicas, errors, and loss towards the internet."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

import meshlab
from meshlab.base.errors import InputError
from meshlab.simulate.layers.traffic import Traffic, TrafficHistory
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.dump import dump_scenario
from meshlab.simulate.scenario.file import load_scenario, parse_scenario
from meshlab.simulate.scenario.scenario import Fault, Scenario, collect_effects

HARDENED = meshlab.load("hardened").topology
FAULTS = (
    Fault.load("ethereum", "5m", 3, "20s"),
    Fault.slow("ethereum", "5m", 4, "10m", machine="worker-2"),
    Fault.errors("tron", "6m", "20%"),
    Fault.degrade("internet", "dc-1", "7m", loss="20%", lasts="1m"),
)


def load_faults(*faults: dict[str, Any]) -> Scenario:
    return load_scenario({"horizon": "1h", "faults": [{"at": "5m", **fault} for fault in faults]}, HARDENED)


def test_the_faults_survive_a_file() -> None:
    scenario = Scenario("traffic", 3600, (*FAULTS, Fault.load("tron", 0, 1)))
    assert parse_scenario(dump_scenario(scenario), HARDENED) == scenario


def test_each_fault_affects_its_own_service_replica_and_window() -> None:
    effects = collect_effects(FAULTS, HARDENED)
    history = TrafficHistory(effects.requests, effects.internet)
    assert history.list_change_times("ethereum") == [300, 320, 420, 480, 900]
    assert history.at("ethereum", 299) == history.at("ethereum", 900) == Traffic()
    spike = history.at("ethereum", 300)
    assert (spike.load, spike.get_slowdown("worker-2"), spike.get_slowdown("worker-5")) == (3, 4, 1)
    tron = history.at("tron", 420)
    assert [tron.get_error_share(machine) for machine in HARDENED.workload("tron").machines] == [0.2, 0.2]
    assert (tron.load, tron.get_internet_loss("dc-1"), tron.get_internet_loss("us-east-1")) == (1, 0.2, 0)


def test_loss_towards_the_internet_affects_tunnels_but_not_routed_links() -> None:
    assert [path.loss for path in collect_effects(FAULTS, HARDENED).paths] == [0.2]
    routed = HARDENED
    for link in HARDENED.links:
        routed = routed.with_component(replace(link, routed=True))
    assert not collect_effects(FAULTS, routed).paths


@pytest.mark.parametrize(("loss", "is_down"), [("2%", False), ("100%", True)])
def test_a_site_that_loses_every_packet_has_stale_chains(loss: str, is_down: bool) -> None:
    scenario = load_faults({"degrade": ["dc-1", "internet"], "loss": loss, "for": "10m"})
    assert (simulate(HARDENED, scenario, replicates=1).services["ethereum"].p50 >= 600) == is_down


@pytest.mark.parametrize(
    ("fault", "word"),
    [
        ({"load": "ethereum"}, "times"),
        ({"load": "ethereum", "times": "thrice"}, "number"),
        ({"load": "ethereum", "times": 0}, "above 0"),
        ({"load": "ethereum", "times": 10**400}, "at most"),
        ({"load": "ethereum", "times": float("nan")}, "above 0"),
        ({"load": "ethereum", "times": 2, "machine": "worker-2"}, "machine"),
        ({"load": "worker-2", "times": 2}, "chain"),
        ({"slow": "ethereum", "times": 0.5}, "from 1"),
        ({"slow": "etcd", "times": 2, "machine": "master-1"}, "chain"),
        ({"slow": "kubelet", "times": 2, "machine": "master-1"}, "chain"),
        ({"slow": "ethereum", "times": 2, "machine": "worker-1"}, "does not run"),
        ({"errors": "ethereum", "share": 20}, "between 0 and 1"),
        ({"errors": "ethereum", "share": "0%"}, "above 0"),
        ({"degrade": ["worker-2", "internet"], "loss": "2%"}, "only a site"),
        ({"degrade": ["internet", "internet"], "loss": "2%"}, "both endpoints"),
    ],
)
def test_an_invalid_fault_is_refused(fault: dict[str, Any], word: str) -> None:
    with pytest.raises(InputError, match=word):
        load_faults(fault)
