"""The failed requests of a year: classes of failures, the daily cycle, callers, and uncertain rates."""

from __future__ import annotations

import math
from dataclasses import replace

import numpy as np
import pytest

import meshlab
from meshlab.model import Distribution
from meshlab.model.inputs import Inputs
from meshlab.simulate.availability.chains import single_failures
from meshlab.simulate.availability.chains.daily_cycle import DailyCycle
from meshlab.simulate.availability.long_run import estimate_chain_year, sample_chain_year
from meshlab.simulate.availability.trees.rates import collect_rates
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.verdict import losses

CHAIN = "ethereum"
BASE = meshlab.load("hardened").remove("solana", "tron")
BASE = BASE.update(CHAIN, requests_per_second=50, max_requests_per_second=100, request_timeout="5s")


def estimate(cluster=BASE, **keys):
    return estimate_chain_year((cluster.update(CHAIN, **keys) if keys else cluster).topology, CHAIN)


def list_classes(cluster) -> list[set[str]]:
    topology = cluster.topology
    classes = single_failures.list_failure_classes(
        SettledState(topology), topology.platform.get_service(CHAIN)
    )
    return [set(failures.events) for failures in classes]


def test_a_daily_cycle_matches_the_integral() -> None:
    """A survivor has 125 % at the peak and sheds the excess. Its load is 0.875 + 0.375 cos(t)."""
    end = math.acos(1 / 3)
    expected = (0.375 * math.sin(end) - 0.125 * end) / math.pi / 0.875
    shed = DailyCycle(0.4).average(lambda level: max(1 - 1 / (1.25 * level), 0.0))
    assert shed == pytest.approx(expected, rel=0.01)


def test_an_overload_fails_requests_only_in_the_busy_hours() -> None:
    keys = {"requests_per_second": 125, "proxy": {"max-in-flight": 50}, "abandoned_requests": "dropped"}
    constant, cycling = estimate(**keys), estimate(**keys, daily_low="40%")
    assert cycling.degraded / constant.degraded == pytest.approx(0.073 / 0.2, rel=0.1)
    assert cycling.outage == constant.outage


def test_classes_of_machines_give_the_figure_of_single_machines(monkeypatch) -> None:
    cluster = BASE.add_site("dc-2", like="dc-1", network="10.43.0.0/24").update("worker-6", site="dc-2")
    cluster = cluster.update(CHAIN, machines=["worker-2", "worker-5", "worker-6"], requests_per_second=220)
    cluster = cluster.update("worker-5", fails="2/y", fails_between=["1/y", "4/y"]).update(
        CHAIN, planned_restarts="12/y"
    )
    assert {"worker-2", "worker-5"} in list_classes(cluster)
    assert {"worker-6"} in list_classes(cluster)
    grouped = estimate(cluster)
    monkeypatch.setattr(losses, "network_classes", lambda _, machines, key: [[m] for m in machines])
    cluster = cluster.update(CHAIN, request_timeout="5s")  # An edited copy has its own table of losses.
    assert {"worker-2"} in list_classes(cluster)
    assert grouped.by_event == pytest.approx(estimate(cluster).by_event)


@pytest.mark.parametrize(
    "keys", [{"request_retries": 3}, {"connections": "pooled"}, {"proxy": {"health-check": "2s"}}]
)
def test_callers_and_a_proxy_hide_most_of_a_failover(keys) -> None:
    assert estimate(**keys).failover < estimate().failover / 2


def test_an_overload_that_does_not_recover_counts_until_an_operator_intervenes() -> None:
    keys = {"requests_per_second": 120, "abandoned_requests": "finished"}
    assert not estimate(**keys).unrecovered
    stuck = BASE.update(CHAIN, **keys, request_retries=3)
    failures_per_s = sum(collect_rates(stuck)[name].failure_rate for name in ("worker-2", "worker-5"))
    assert estimate(stuck).unrecovered == pytest.approx(
        failures_per_s * 1800 * math.exp(0.8**2 / 2), rel=0.02
    )

    row = stuck.update(CHAIN, proxy={"max-in-flight": 8}).availability(CHAIN).to_frame().loc[CHAIN]
    assert row["failed_request_fraction_without_proxy"] == estimate(stuck).failed_fraction
    assert row["failed_request_fraction"] < row["failed_request_fraction_without_proxy"]


def test_one_chain_has_the_figure_of_availability() -> None:
    cluster = BASE.update(CHAIN, requests_per_second=120, daily_low="40%")
    assert (
        estimate(cluster).failed_fraction
        == cluster.availability().to_frame().loc[CHAIN, "failed_request_fraction"]
    )


def test_a_draw_is_the_figure_of_a_spec_with_the_drawn_rates() -> None:
    def state_resync(cluster):
        """A spec with fewer failures of a machine keeps its lost disks, and a short resync makes those negligible."""
        resync = (f"{CHAIN}.resync", Distribution.constant(600.0))
        return replace(cluster.topology, inputs=Inputs(parameters=(resync,)))

    cluster = BASE.update(CHAIN, requests_per_second=120, software_faults="0/y")
    topology = state_resync(cluster)
    draws = sample_chain_year(topology, CHAIN, estimate_chain_year(topology, CHAIN), samples=50)
    pick = int(np.argmin(draws.inputs["`fails` of worker-1"]))
    shared = {"worker-1": ("worker-2", "worker-5"), "dc-1": ("dc-1",), "isp-a": ("isp-a", "isp-b")}
    assert set(draws.inputs) == {f"`fails` of {name}" for name in shared}
    for first, names in shared.items():
        for name in names:
            rate = cluster[name].reliability.rate * draws.inputs[f"`fails` of {first}"][pick]
            cluster = cluster.update(name, fails=f"{rate * 86_400}/d", fails_between=None)
    expected = estimate_chain_year(state_resync(cluster), CHAIN).failed_fraction
    assert draws.failed_fractions[pick] == pytest.approx(expected, rel=0.05)
