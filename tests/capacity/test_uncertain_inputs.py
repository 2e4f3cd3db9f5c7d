"""Repair times and request limits vary, and a gain that is lost in their range is no clear difference."""

from __future__ import annotations

import numpy as np
import pytest

import meshlab
from meshlab.simulate.availability.long_run import estimate_chain_year
from meshlab.simulate.availability.uncertain_inputs import InputSampler

TRON = meshlab.load("hardened").remove("ethereum", "worker-2", "worker-5", "solana", "worker-1", "worker-4")


def test_a_draw_of_the_repair_time_gives_the_downtime_of_that_spec() -> None:
    def build(repair_s: float) -> meshlab.Cluster:
        cluster = meshlab.new_cluster("lab", control_plane=1).update("dc-1", fails="0/y", fails_between=None)
        return cluster.update("control-plane-1", fails="2/y", fails_between=None, repair=f"{repair_s}s")

    sampler = InputSampler(20, seed=0)
    downtimes = sampler.sample_service(build(3600).topology, "etcd")
    [factors] = sampler.measurable.values()
    expected = build(3600 * factors[0]).availability("etcd").to_frame().loc["etcd", "downtime_min_per_year"]
    assert 525_960 * downtimes[0] == pytest.approx(expected) and np.ptp(factors) > 0.5


def test_a_draw_of_the_request_limit_gives_the_overload_of_that_spec() -> None:
    """The two replicas serve the peak at the stated limit, but not at the low one."""
    cluster = TRON.update("tron", requests_per_second=1800, max_requests_per_second=1000)
    sampler = InputSampler(200, seed=0)
    failed = sampler.sample_chain(cluster.topology, "tron", estimate_chain_year(cluster.topology, "tron"))
    [limits] = (draws for key, draws in sampler.measurable.items() if key.name == "the request limit of tron")
    weaker = estimate_chain_year(cluster.update("tron", max_requests_per_second=700).topology, "tron")
    assert np.median(failed[limits < 1]) == pytest.approx(weaker.failed_fraction, rel=0.1)
    assert np.median(failed[limits >= 1]) < weaker.failed_fraction / 10


@pytest.mark.parametrize(("rate", "is_clear"), [(1050, False), (2100, True)])
def test_a_gain_that_depends_on_the_request_limit_asks_for_a_load_test(rate: int, is_clear: bool) -> None:
    """With a higher limit than stated, one replica serves 1,050 requests per second, but never 2,100."""
    search = TRON.update("tron", requests_per_second=rate, max_requests_per_second=1000).explore(
        horizon="1mo", samples=200
    )
    assert search.design(search.recommended)["tron"].replicas > 2
    assert ("no clear difference" in search.title) != is_clear
    assert search.measurement == (None if is_clear else "the request limit of tron")
    assert any("Load-test" in note for note in search.notes) != is_clear


def test_a_gain_within_the_range_is_no_clear_difference() -> None:
    search = meshlab.reference().explore(spare_workers=[0, 1], budget=3200, horizon="12mo", samples=200)
    frame = search.to_frame()["failed_request_fraction"]
    assert search.recommended == "spare-workers=1" and frame["spare-workers=1"] < 0.95 * frame["today"]
    assert "no clear difference in failed requests" in search.title
    assert search.measurement == "the repair time of the servers in dc-1"
