"""Service names come from the cluster's spec and are not fixed to those of the reference cluster."""

from __future__ import annotations

from dataclasses import replace

from meshlab.model import SERVICES, Topology
from meshlab.model.spec import reference
from meshlab.simulate.availability import availability
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.scenario import Scenario


def make_renamed_cluster() -> Topology:
    cluster = reference()
    solana = replace(cluster.workload("solana"), name="sol-main")
    return cluster.without("solana").with_component(solana)


def test_reference_has_documented_services() -> None:
    assert reference().service_names == SERVICES


def test_availability_reports_renamed_chain() -> None:
    results = availability(make_renamed_cluster())
    baseline = availability(reference())
    assert "sol-main" in results and "solana" not in results
    assert results["sol-main"].unavailability == baseline["solana"].unavailability


def test_simulation_reports_renamed_chain() -> None:
    services = simulate(make_renamed_cluster(), Scenario(name="quiet", horizon=60.0), replicates=1).services
    assert "sol-main" in services
