"""A headline about a chain agrees with `fail`, `simulate` and the orders."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.model.chains.serving import find_total_loss
from meshlab.model.messages.warning_note import WarningNote
from meshlab.planning.chains import summarize_chains
from meshlab.planning.reference_date import today
from meshlab.planning.report.consequences import Consequence
from meshlab.views.topology.drawing import TopologyDrawer
from meshlab.views.topology.shapes import Label
from support.chain_designs import CURRENT, EXPOSED, add_replica, build_pair, build_two_sites, with_users


@pytest.fixture(scope="module")
def unequal() -> meshlab.Cluster:
    """Two replicas for 1,800 requests a second and one for 2,500, each in its own site, with a peak of 3,800."""
    cluster = build_two_sites().add_site("dc-3", like="dc-1").add_machine("big", like="worker-2", site="dc-3")
    cluster = cluster.update("ethereum", requests_per_second=3800, max_requests_per_second=1800)
    large = {
        "machines": ["big"],
        "max_requests_per_second": 2500,
        "consensus_image": CURRENT,
        "expose": EXPOSED,
    }
    cluster = cluster.add_workload("large", role="ethereum", mode="full", storage="4TiB", **large)
    return with_users(cluster, {"name": "all", "latency": {"dc-1": "5ms", "dc-2": "9ms", "dc-3": "20ms"}})


def test_the_headline_names_a_site_that_has_every_replica() -> None:
    pair = build_pair()
    assert find_total_loss(pair.topology, pair["ethereum"]).name == "dc-1"
    assert not pair.fail("dc-1").states["ethereum"].serving
    assert "dc-1" in pair.chains().title
    assert "dc-1" not in build_two_sites().chains().title


def test_of_losses_with_the_same_load_the_largest_replica_is_the_worst(unequal) -> None:
    [row, _] = summarize_chains(unequal.topology, today())
    assert row.worst_loss == "node big"
    assert unequal.fail("big").requests["ethereum"].fails_requests


def test_a_chain_is_not_overloaded_while_a_larger_replica_takes_the_excess(unequal) -> None:
    after = unequal.fail("worker-2")
    assert after.workloads().loc["ethereum", "load"] > 1
    assert not after.requests["ethereum"].fails_requests
    assert "overloaded" not in after.title
    assert "overloaded" in unequal.fail("big").title


def test_an_overload_that_outlasts_the_simulation_gives_lower_bounds() -> None:
    rates = {"requests_per_second": 2900, "max_requests_per_second": 1500, "request_retries": 3}
    busy = meshlab.load("hardened").update("solana", **rates)
    outage = busy.simulate(fail="worker-1", duration="20m", replicates=1)
    solana = outage.to_frame().loc["solana"]
    assert solana["downtime_p50_s"] > 0 and not solana["recovered"]
    assert outage.title.count("at least") == 2


def test_a_recovery_includes_the_time_in_which_few_requests_fail() -> None:
    proxy = {"max-in-flight": 20, "retries": 1, "health-check": "2s"}
    cluster = add_replica(build_pair())
    cluster = cluster.update("ethereum", requests_per_second=900, max_requests_per_second=600, proxy=proxy)
    outage = cluster.simulate(fail="worker-2", duration="6h", replicates=1)
    [run] = outage._courses["ethereum"].runs
    assert run.failing_s < 60 and run.trickle_s > 6 * 3600


def test_request_capacity_that_the_orders_raise_is_no_further_risk() -> None:
    busy = build_pair().update("ethereum", requests_per_second=7700).add_demand(at="12mo", scale=2)
    report = busy.report(horizon="24mo")
    assert busy.size_workers("24mo").fixed["ethereum"].replicas > 4
    assert Consequence.EXHAUSTION not in [risk.consequence for risk in report._report.summary.risks]


def test_the_search_warns_when_it_removes_a_proxy() -> None:
    narrow = build_pair().update("ethereum", proxy={"max-in-flight": 4})
    search = narrow.explore()
    assert search.design(search.recommended)["ethereum"].proxy is None
    assert [note for note in search.notes if isinstance(note, WarningNote) and "`simulate`" in note]


def test_users_in_no_group_are_in_the_summary_and_the_diagram() -> None:
    cluster = with_users(build_pair(), {"name": "brazil", "share": "40%"})
    shapes = TopologyDrawer(cluster.topology).draw({}).shapes
    assert {"brazil", "other users"} <= {shape.text for shape in shapes if isinstance(shape, Label)}
    assert "other users (60%)" in repr(cluster)
