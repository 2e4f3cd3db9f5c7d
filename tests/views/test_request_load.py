"""The panels and the plot show the failed requests that the analyses compute."""

from __future__ import annotations

import pytest

import meshlab
from support.chain_designs import build_pair, build_two_sites


def test_a_click_shows_the_requests_that_a_dead_pod_fails():
    panel = build_pair().fail("worker-2").widget()
    assert "50 %" not in panel.table()
    panel.set("us-east-1", True)
    assert "50 %" in panel.table()


def test_the_player_shows_the_load_of_each_moment():
    result = build_pair().simulate(fail="worker-2", duration="20m", replicates=3)
    panel = result.widget()
    panel.widget()
    verdicts = []
    for time_s in (70.0, 600.0):
        panel.diagram.time = time_s
        verdicts.append(str(panel.diagram.get_state()))
    assert ["50 % of 3,000" in verdict for verdict in verdicts] == [True, False]
    assert f"{round(result.to_frame().loc['ethereum', 'failed_requests_p50'], -2):,.0f}" in panel.table()


def test_the_plot_draws_the_frame():
    result = build_pair().simulate(fail="worker-2", duration="20m", replicates=3)
    rates, latency = result.plot_requests().axes
    [served] = (line for line in rates.lines if line.get_label().startswith("served"))
    assert list(served.get_ydata()) == list(result.requests()["served_per_s"])
    assert {line.get_label() for line in latency.lines} == {"p50", "p99"}


def test_the_plot_explains_a_served_rate_above_the_limit():
    cluster = meshlab.load("hardened").update("tron", requests_per_second=1200, max_requests_per_second=1000)
    faults = [{"at": "1m", "load": "tron", "times": 3, "for": "20s"}]
    result = cluster.simulate({"name": "spike", "horizon": "10m", "faults": faults}, replicates=1)
    rates, _ = result.plot_requests("tron").axes
    [limit] = (line for line in rates.lines if line.get_label() == "limit of all replicas")
    assert result.requests()["served_per_s"].max() > limit.get_ydata()[0] == 2000
    assert any("queued" in text.get_text() for text in rates.get_legend().get_texts())


def test_the_plot_leaves_out_the_requests_that_time_out_in_any_case():
    cluster = meshlab.load("hardened")
    for chain in ("ethereum", "tron"):
        cluster = cluster.update(
            chain, requests_per_second=1200, max_requests_per_second=1000, request_timeout="1s"
        )
    faults = [{"at": "1h", "fail": "worker-3", "for": "20m"}]
    result = cluster.simulate({"name": "crash", "horizon": "4d", "faults": faults}, replicates=1)
    assert result.to_frame().loc["ethereum", "failed_requests_p50"] > 0
    rates, _ = result.plot_requests().axes
    assert rates.get_title("left") == "tron" and rates.get_xlim()[1] < 12 * 3600


def test_the_heading_has_the_failed_requests_of_a_chain_that_stays_up():
    cluster = build_two_sites().update("ethereum", requests_per_second=5000)
    result = cluster.simulate(fail=["us-east-1", "worker-2"], duration="1h", replicates=1)
    assert result._courses["ethereum"].describe_failed() in result.title


@pytest.mark.parametrize(("rate", "needs_operator"), [(400, False), (1200, True)])
def test_a_recovery_that_waits_for_a_manual_restore_says_so(rate, needs_operator):
    cluster = meshlab.load("hardened").update("tron", requests_per_second=rate, max_requests_per_second=1000)
    faults = [{"at": "1h", "lose-disk": "worker-3", "for": "2h"}]
    result = cluster.simulate({"name": "resync", "horizon": "4d", "faults": faults}, replicates=1)
    assert ("manual" in result.title) == needs_operator
