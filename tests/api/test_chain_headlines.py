"""A headline about a chain agrees with `fail`, `simulate` and the orders."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.api.result import format_seconds
from meshlab.capacity.chains import summarize_chains
from meshlab.capacity.report.document import Consequence
from meshlab.model.reference_date import today
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.requests.course import round_requests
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
    assert pair.chains().to_frame().loc["ethereum", "survives"] == "machine"
    assert not pair.fail("dc-1").states["ethereum"].serving
    assert "dc-1" in pair.chains().title
    assert "dc-1" not in build_two_sites().chains().title


def test_of_losses_with_the_same_load_the_largest_replica_is_the_worst(unequal) -> None:
    [row, _] = summarize_chains(unequal.topology, today())
    assert row.worst_row.loss.name == "big"
    assert unequal.fail("big").requests["ethereum"].failed_fraction > 0.01


def test_a_chain_is_not_overloaded_while_a_larger_replica_takes_the_excess(unequal) -> None:
    after = unequal.fail("worker-2")
    assert after.workloads().loc["ethereum", "load"] < 1
    assert after.states["ethereum"] == "up"
    assert unequal.fail("big").states["ethereum"] != "up"


def test_an_overload_that_outlasts_the_simulation_gives_lower_bounds() -> None:
    rates = {"requests_per_second": 2900, "max_requests_per_second": 1500, "request_retries": 3}
    busy = meshlab.load("hardened").update("solana", **rates)
    outage = busy.simulate(fail="worker-1", duration="20m", replicates=1)
    solana = outage.to_frame().loc["solana"]
    assert solana["downtime_p50_s"] > 0 and not solana["recovers"]
    assert "at least" in outage.title


def test_the_headline_times_only_the_degradation_if_few_requests_fail_for_long() -> None:
    proxy = {"max-in-flight": 20, "retries": 1, "health-check": "2s"}
    cluster = add_replica(build_pair())
    cluster = cluster.update("ethereum", requests_per_second=900, max_requests_per_second=600, proxy=proxy)
    outage = cluster.simulate(fail="worker-2", duration="6h", replicates=1)
    degraded_s = outage.to_frame().loc["ethereum", "degraded_p50_s"]
    assert degraded_s < 60
    assert f"for {format_seconds(degraded_s)}, and under 1 %" in outage.title


def test_a_slow_overload_is_down_from_the_same_time_however_long_it_lasts() -> None:
    busy = build_pair().update("ethereum", requests_per_second=5000, max_requests_per_second=4000)
    brief, longer = (busy.simulate(fail="worker-2", duration=d, replicates=1) for d in ("30m", "2h"))
    peak = brief.requests().query("service == 'ethereum'")["failed_fraction"].max()
    assert f"up to {format_failed_share(peak)}" in brief.title
    down = longer.requests().query("service == 'ethereum' and failed_fraction >= 0.95")
    assert down["failed_fraction"].iloc[0] == pytest.approx(0.95, abs=1e-4)


@pytest.fixture(scope="module")
def rejecting() -> meshlab.Cluster:
    """By Erlang's formula, its proxy rejects 6 % of the requests, and 42 % after the loss of a replica."""
    service_time = {"median": "4ms", "p99": "5ms"}
    rates = {"requests_per_second": 3000, "max_requests_per_second": 4000}
    return build_pair().update("ethereum", proxy={"max-in-flight": 8}, service_time=service_time, **rates)


def test_the_cost_of_a_scenario_leaves_out_standing_failures(rejecting) -> None:
    outage = rejecting.simulate(fail="worker-2", duration="10m", replicates=1)
    added = outage.to_frame().loc["ethereum", "added_failed_requests_p50"]
    assert added == pytest.approx((0.42 - 0.06) * 3000 * 1000, rel=0.2)
    assert f"{round_requests(added):,.0f} more" in outage.title and "at least" not in outage.title


def test_availability_names_the_cause_of_standing_failures(rejecting) -> None:
    assert "max-in-flight" in rejecting.availability("ethereum").title


def test_the_slowest_hop_is_the_port_if_that_is_full() -> None:
    cluster = build_pair().update("ethereum", requests_per_second=1150, max_requests_per_second=4000)
    cluster = cluster.update("ethereum", response_size="100kB")
    for name in cluster["ethereum"].machines:
        cluster = cluster.update(name, network_rate="1Gbps")
    assert "port" in cluster.latency(fail="worker-2").to_frame().loc["ethereum", "slowest_hop"]


def test_the_orders_have_plain_headings_and_the_next_step_says_what_to_order() -> None:
    sizing = build_pair().update("ethereum", requests_per_second=7700).size_workers()
    assert "order_by" not in repr(sizing) and "order by" in repr(sizing)
    assert "replica" in repr(sizing).partition("Next step")[2].splitlines()[0]


def test_request_capacity_that_the_orders_raise_is_no_further_risk() -> None:
    busy = build_pair().update("ethereum", requests_per_second=7700).add_demand(at="12mo", scale=2)
    report = busy.report(horizon="24mo")
    assert busy.size_workers("24mo").fixed["ethereum"].replicas > 4
    assert Consequence.EXHAUSTION not in [risk.consequence for risk in report._report.summary.risks]


def test_users_in_no_group_are_in_the_summary_and_the_diagram() -> None:
    cluster = with_users(build_pair(), {"name": "brazil", "share": "40%"})
    shapes = TopologyDrawer(cluster.topology).draw({}).shapes
    assert {"brazil", "other users"} <= {shape.text for shape in shapes if isinstance(shape, Label)}
    assert "other users (60%)" in repr(cluster)
