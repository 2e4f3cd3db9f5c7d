"""The search of stated dimensions, and the models behind its variants."""

from __future__ import annotations

import math
from dataclasses import replace
from datetime import date
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import meshlab
from fakes.priced_clusters import make_busy_reference
from meshlab.api.analysis.explore import search_designs
from meshlab.capacity.explore import DIMENSIONS, parse_limits
from meshlab.capacity.explore.data_centre import erlang_loss, with_blockchain_replicas, with_spare_workers
from meshlab.capacity.explore.designs import generate_designs
from meshlab.capacity.explore.dimensions import select_dimensions
from meshlab.capacity.explore.measures import DesignMeasurer
from meshlab.model import Distribution, InputError, MachineGroup, Reliability, Topology, UnknownComponent
from meshlab.model.inputs import Inputs
from meshlab.model.profiles import CHAINS
from meshlab.model.reference_date import today
from meshlab.model.spec import reference
from meshlab.simulate.availability import availability
from support.forecasts import forecast
from support.searches import get_designs

YEAR = 31_557_600.0
SMALL_SEARCH = ["masters=3,5", "zones=3,regions", "chain-replicas=1,2", "spare-workers=0,1", "tor=shared,own"]

REFERENCE = meshlab.reference()
NO_LIMITS = {"budget": None, "min_availability": (), "max_latency": (), "load": 0, "service": "", "seed": 0}


def with_only_machine_failures(topology: Topology, rate: float, repair: float) -> Topology:
    """Give all machines the same reliability, and make every other component perfectly reliable."""
    for component in topology:
        reliability = (
            Reliability(rate, Distribution.constant(repair)) if component.kind == "machine" else None
        )
        topology = topology.with_component(replace(component, reliability=reliability))
    return topology


def compute_unavailability(topology: Topology, service: str) -> float:
    return availability(topology, service, top=0, samples=1)[service].unavailability


def test_result_is_independent_of_option_order() -> None:
    varied = ["masters=3,5", "disk=gp3,io2"]
    first, second = (
        search_designs(reference(), order, horizon_s=YEAR, samples=200, **NO_LIMITS).to_dict()
        for order in (varied, varied[::-1])
    )
    assert first == second


def test_variants_have_a_frontier_with_prices_and_a_path() -> None:
    search = REFERENCE.explore(masters=[3, 5], spare_workers=[0, 1], horizon="12mo", samples=200)
    frontier = search.frontier()
    assert list(frontier.index) == ["today", "spare-workers=1"], (
        "the region's outages dwarf those of two nodes"
    )
    assert search.recommended == "today" and search.next_step == "spare-workers=1"
    price = search.path("spare-workers=1")["usd_once"].sum()
    assert frontier["usd_once"].tolist() == [0, pytest.approx(price)] and price > 10_000
    assert len(search.design("spare-workers=1", stage=1).workers) == 4


def test_a_worker_that_no_service_needs_is_returned() -> None:
    cluster = meshlab.new_cluster("lab", workers=5, cores=8, memory="16GiB", monthly_cost=40)
    search = cluster.add_workload("shop", replicas=4, memory="2GiB").explore(workers=[4, 5], samples=200)
    assert search.recommended == "workers=4"
    assert search.frontier().loc["workers=4", ["extra_usd_per_month", "payback_months"]].tolist() == [-40, 0]


@pytest.mark.long
@given(st.floats(0.01, 50), st.floats(60, 86_400))
@settings(max_examples=15, deadline=None)
def test_etcd_availability_matches_k_of_n(per_year: float, repair: float) -> None:
    three = with_only_machine_failures(reference(), per_year / YEAR, repair)
    five = DIMENSIONS["masters"].change(three, "5")
    p = per_year / YEAR * repair / (1 + per_year / YEAR * repair)
    lost = {
        n: sum(math.comb(n, k) * p**k * (1 - p) ** (n - k) for k in range(n - n // 2, n + 1)) for n in (3, 5)
    }
    # Computing 1 - p in floating point leaves an absolute error of about 1e-16.
    assert compute_unavailability(three, "etcd") == pytest.approx(lost[3], rel=1e-9, abs=1e-15)
    assert compute_unavailability(five, "etcd") == pytest.approx(lost[5], rel=1e-9, abs=1e-15)
    assert compute_unavailability(five, "etcd") <= compute_unavailability(three, "etcd") + 1e-15


@given(st.floats(0.01, 50), st.floats(0.01, 50), st.sampled_from(["shared", "own"]))
@settings(max_examples=10, deadline=None)
def test_second_replica_never_lowers_availability(machine: float, site: float, tor: str) -> None:
    cluster = reference()
    for component in cluster:
        if component.kind in ("machine", "site"):
            rate = (machine if component.kind == "machine" else site) / YEAR
            cluster = cluster.with_component(
                replace(component, reliability=Reliability(rate, Distribution.constant(7_200)))
            )
    once, twice = (DIMENSIONS["tor"].change(with_blockchain_replicas(cluster, n), tor) for n in "12")
    for chain in ("solana", "ethereum", "tron"):
        assert compute_unavailability(twice, chain) <= compute_unavailability(once, chain)


def test_dedicated_switches_reduce_replica_downtime() -> None:
    replicated = with_blockchain_replicas(reference(), "2")
    dedicated, shared = (DIMENSIONS["tor"].change(replicated, value) for value in ("own", "shared"))
    assert compute_unavailability(dedicated, "tron") < compute_unavailability(shared, "tron")


def test_three_regions_get_latencies_and_timers() -> None:
    multi_region = DIMENSIONS["zones"].change(reference(), "regions")
    sites = {machine.site for machine in multi_region.control_plane}
    assert len(sites) == 3
    for a in sites:
        for b in sites - {a}:
            link = multi_region.link_between(a, b)
            assert link is not None
            assert 0.030 <= 2 * link.latency.quantile(0.5) <= 0.090
            assert link.source
    assert multi_region.raft_group("etcd").heartbeat >= 0.1
    assert multi_region.raft_group("etcd").election >= 10 * 0.0714


def test_new_machines_have_unique_addresses() -> None:
    for design in generate_designs(
        reference(), select_dimensions(reference(), [*SMALL_SEARCH, "spare-workers=2"])
    ):
        addresses = [machine.address for machine in design.topology.machines]
        assert len(set(addresses)) == len(addresses), design.name


@pytest.mark.parametrize(("servers", "offered"), [(1, 0.01), (2, 0.5), (5, 3.0)])
def test_erlang_loss_matches_truncated_poisson(servers: int, offered: float) -> None:
    terms = [offered**k / math.factorial(k) for k in range(servers + 1)]
    assert erlang_loss(servers, offered) == pytest.approx(terms[-1] / sum(terms))


def test_repair_time_with_spare_matches_simulation() -> None:
    """Simulate the mean outage of three frequently failing workers that share one spare.

    The spare is busy for about 15 % of the 80,000 failures. The mean has a standard error of about 0.5 %, so
    the 4 % tolerance exceeds six standard errors. As Erlang's formula assumes, failures keep arriving during
    repairs.
    """
    rate = 1 / 100_000
    repair = Distribution.lognormal(15_000.0, 0.8)
    cluster = reference()
    for worker in cluster.workers:
        cluster = cluster.with_component(replace(worker, reliability=Reliability(rate, repair)))
    measured = tuple((f"{role}.resync", Distribution.constant(2_000.0)) for role in CHAINS)
    with_spare = with_spare_workers(replace(cluster, inputs=Inputs(parameters=measured)), "1")
    mean_repairs_s = [with_spare.machine(f"worker-{i}").reliability.repair.mean for i in (1, 2, 3)]  # type: ignore[union-attr]

    rng = np.random.default_rng(8)
    count = 80_000
    arrivals = np.cumsum(rng.exponential(1 / (3 * rate), count))
    repair_s = np.asarray(repair.sample(rng, count))
    takeover = rng.triangular(900, 1800, 5400, count)
    free_at = 0.0
    times = np.empty(count)
    for i in range(count):
        if arrivals[i] >= free_at:
            free_at = arrivals[i] + repair_s[i]
            times[i] = min(repair_s[i], takeover[i] + 2_000.0)
        else:
            times[i] = repair_s[i]
    assert float(np.mean(mean_repairs_s)) == pytest.approx(float(times.mean()), rel=0.04)


def test_rejections_name_limit_and_value() -> None:
    def find_reasons(horizon: str = "12mo", **options: Any) -> dict[str, str]:
        search = REFERENCE.explore(zones=[1, 3, "regions"], horizon=horizon, samples=400, **options)
        designs = get_designs(search).items()
        return {name: design["rejected"]["reason"] for name, design in designs if design["rejected"]}

    assert "is down 21." in find_reasons(min_availability={"etcd": 0.99998})["zones=1"]
    assert set(find_reasons(max_latency={"etcd-put": "20ms"})) == {"zones=regions"}
    assert "budget of 100" in find_reasons(budget=100.0)["today"]
    assert "120-month horizon" in find_reasons(horizon="120mo")["today"]


def test_the_closest_design_misses_the_fewest_limits() -> None:
    search = make_busy_reference().explore(masters=[3, 5], spare_workers=[0, 1], budget=2_385, samples=400)
    nearest = search.to_dict()["recommendation"]["nearest"]
    assert search.recommended is None
    assert (nearest["design"], nearest["misses"]) == ("today", ["horizon", "n+1"])
    assert all(reason in search.title for reason in nearest["reasons"])


def test_capacity_shortfall_rejects_design() -> None:
    search = REFERENCE.update("worker-1", memory="16GiB").explore(masters=3, samples=200)
    rejected = get_designs(search)["today"]["rejected"]
    assert (rejected["constraint"], rejected["limit"]) == ("fits", 2.0**34)
    assert search.recommended is None


def test_a_promise_or_a_budget_buys_more_voters_where_they_help() -> None:
    cluster = meshlab.new_cluster("lab", cores=8, memory="16GiB", monthly_cost=40)
    for machine in cluster.control_plane:
        cluster = cluster.update(machine.name, fails="12/y", fails_between=None, repair="8h")

    def explore(**limits: Any) -> Any:
        return cluster.explore(masters=[3, 5], samples=200, **limits)

    assert explore().recommended == "today"
    assert explore(budget=10_000).recommended == "masters=5"
    promised = explore(min_availability={"etcd": 0.9998})
    assert promised.recommended == "masters=5" and "no clear difference" not in promised.title


def test_no_service_gets_worse_unasked() -> None:
    """One zone is cheaper, and three regions have less downtime at the same price."""
    for limits in ({}, {"budget": 2_400}):
        search = REFERENCE.explore(zones=[1, 3, "regions"], horizon="12mo", samples=400, **limits)
        assert search.recommended == "today"
        assert "worse for etcd" in repr(search) and "worse for vault-write" in repr(search)


def test_invalid_arguments_suggest_corrections() -> None:
    with pytest.raises(InputError, match="did you mean 'masters'"):
        select_dimensions(reference(), ["mastres=3"])
    with pytest.raises(InputError, match="did you mean 'workers'"):
        select_dimensions(reference(), ["vault=worker"])
    with pytest.raises(InputError, match="use disk=gp3,io2"):
        select_dimensions(reference(), ["disk"])
    with pytest.raises(InputError, match="did you mean 'etcd'"):
        parse_limits(24, None, ["etdc=0.9"], [], ["etcd", "vault"])
    with pytest.raises(InputError, match="between 0 and 1"):
        parse_limits(24, None, ["etcd=1.5"], [], ["etcd"])
    with pytest.raises(UnknownComponent, match="did you mean 'solana'"):
        REFERENCE.explore(masters=3, service="solanna", samples=200)


def test_tor_does_not_apply_to_spec_with_switches() -> None:
    cluster = reference()
    rack = MachineGroup(name="rack", technology="switch", machines=("worker-1", "worker-2"))
    with pytest.raises(InputError, match="does not apply"):
        select_dimensions(cluster.with_component(rack), ["tor=own"])
    assert "tor" not in select_dimensions(cluster.with_component(rack))


def test_faster_uplink_allows_second_replicas() -> None:
    search = REFERENCE.explore(chain_replicas=2, uplink=["1Gbps", "10Gbps"], horizon="12mo", samples=400)
    rejected = get_designs(search)["chain-replicas=2"]["rejected"]
    assert (rejected["constraint"], rejected["value"], rejected["limit"]) == ("fits", 2e9, 1e9)
    assert search.recommended == "chain-replicas=2, uplink=10Gbps"


def test_more_memory_meets_horizon_at_extra_cost() -> None:
    """worker-1's memory may run out within two years. The rejection suggests a fix."""
    search = make_busy_reference().explore(worker_memory=["1x", "1.5x"], samples=2_000)
    assert search.recommended == "worker-memory=1.5x"
    assert "worker-1's memory" in search.title and "--vary worker-memory=" in search.title
    assert search.design(search.recommended)["solana"].memory == 576 * 2**30
    # The bill adds 256 GiB, plus 64 GiB beyond the memory included in worker-2's server size.
    assert 320 * 4 / 60 < search.to_frame().loc[search.recommended, "extra_usd_per_month"] < 320 * 20 / 36


@pytest.mark.long
@pytest.mark.nightly
def test_default_search_varies_exhausted_resource() -> None:
    search = make_busy_reference().explore(horizon="26mo", min_availability={"etcd": 0.9999}, samples=1_000)
    assert "worker-memory=1.5x" in search.recommended


def test_negligible_gain_is_not_recommended() -> None:
    """Dedicated switches save 1e-5 minutes of mesh downtime per year. Shared ones only model today's in more detail."""
    search = REFERENCE.explore(tor=["shared", "own"], budget=10_000, horizon="12mo", samples=400)
    assert search.recommended == "today"
    assert any("more detailed than the current design" in note for note in search.notes)


def test_first_exhaustion_matches_independent_sampling() -> None:
    """Sample the five earliest resources independently with NumPy, 20,000 times each.

    The medians have standard errors below 1 %. The tolerance allows 4 %, plus the effect of the omitted resources.
    """
    cluster = make_busy_reference().topology
    time_left = DesignMeasurer(cluster, today(), 4_000, 0, 0.0).estimate_time_left(cluster)
    rows = [
        row for row in forecast(make_busy_reference()) if row.subject not in ("solana", "ethereum", "tron")
    ]
    assert time_left.quantile(0.5) <= min(resource.days_left.mid for resource in rows) / 30.4375
    rng = np.random.default_rng(6)
    draw = lambda low, mid, high: rng.triangular(low, mid, high, 20_000)  # noqa: E731
    memory = (512 - 384 - 0.375) / 384 / draw(0, 0.1, 0.22) * 12
    daily = draw(1.61, 1.79, 3.2) / 1000
    since = (today() - date(2024, 11, 1)).days
    disk = (7.68 - draw(2.2, 2.3, 2.42) - since * daily) / daily / 30.4375
    cores = (16 - 8.15) / 8 / draw(0, 0, 0.15) * 12
    quota = (2.147 - draw(0.05, 0.2, 1)) / draw(0, 0.00012, 0.0012) / 30.4375
    chains = (
        (draw(268, 456, 669), draw(0, 0.14, 0.31)),
        (draw(5, 15, 50), draw(0, 0.12, 0.5)),
        (draw(1, 5, 20), draw(0, 0.24, 0.38)),
    )
    uplink = (1000 - sum(rate for rate, _ in chains)) / sum(rate * growth for rate, growth in chains) * 12
    first = float(np.median(np.minimum.reduce([memory, disk, cores, quota, uplink])))
    assert time_left.quantile(0.5) < first * 1.01
    assert time_left.quantile(0.5) == pytest.approx(first, rel=0.06)


@pytest.mark.parametrize("missing", ["dc-1", "us-east-1", "vault", "us-east-1b"])
def test_partial_topology_can_be_explored(missing: str) -> None:
    cluster = reference().without(missing)
    choices = select_dimensions(cluster)
    name = next(iter(choices))
    result = search_designs(cluster, [f"{name}={choices[name][-1]}"], horizon_s=YEAR, **NO_LIMITS)
    assert get_designs(result)["today"]["choices"][name] == DIMENSIONS[name].today(cluster)
