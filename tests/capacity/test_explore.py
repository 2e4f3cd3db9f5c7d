"""Invariants of design exploration, and the Pareto front against a naive implementation."""

from __future__ import annotations

import math
from dataclasses import replace
from datetime import date
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fakes.priced_clusters import make_busy_reference
from meshlab.capacity.cost import monthly_cost
from meshlab.capacity.explore import DIMENSIONS, Exploration, Limits, explore, parse_limits
from meshlab.capacity.explore.data_centre import erlang_loss, with_blockchain_replicas, with_spare_workers
from meshlab.capacity.explore.designs import generate_designs
from meshlab.capacity.explore.dimensions import select_dimensions
from meshlab.capacity.explore.measures import DesignMeasurer
from meshlab.capacity.explore.pareto import compute_objectives, find_dominators
from meshlab.model import Distribution, InputError, MachineGroup, Reliability, Topology, UnknownComponent
from meshlab.model.inputs import Inputs
from meshlab.model.profiles import CHAINS
from meshlab.model.reference_date import today
from meshlab.model.spec import reference
from meshlab.simulate.availability import availability
from meshlab.simulate.latency import latency
from support.forecasts import forecast

YEAR = 31_557_600.0
SMALL_SEARCH = ["masters=3,5", "zones=3,regions", "chain-replicas=1,2", "spare-workers=0,1", "tor=shared,own"]

YEAR_AHEAD = Limits(horizon=12.0)
"""The reference design meets this horizon; worker-1's memory may run out within two years."""
UNCONSTRAINED = Limits(horizon=0.0)
"""With a horizon, the data centre's uplink would rule out a second replica of every chain."""


@pytest.fixture(scope="module")
def exploration() -> Exploration:
    return explore(reference(), SMALL_SEARCH, limits=UNCONSTRAINED, samples=400)


def with_only_machine_failures(topology: Topology, rate: float, repair: float) -> Topology:
    """Give all machines the same reliability, and make every other component perfectly reliable."""
    for component in topology:
        reliability = (
            Reliability(rate, Distribution.constant(repair)) if component.kind == "machine" else None
        )
        topology = topology.with_component(replace(component, reliability=reliability))
    return topology


def compute_unavailability(topology: Topology, service: str) -> float:
    return DesignMeasurer(200, 0).measure_downtime(topology)[service].point


def test_result_is_independent_of_option_order(exploration: Exploration) -> None:
    reordered = explore(reference(), list(reversed(SMALL_SEARCH)), limits=UNCONSTRAINED, samples=400)
    assert reordered.to_dict() == exploration.to_dict()


def test_explore_does_not_modify_topology() -> None:
    cluster = reference()
    explore(cluster, ["masters=5", "vault=workers"], samples=200)
    assert cluster == reference()


def test_pareto_front_matches_naive_comparison(exploration: Exploration) -> None:
    feasible = [candidate for candidate in exploration.designs[1:] if candidate.rejected is None]
    assert (
        exploration.today.front == exploration.base.front
    )  # the refined baseline represents the current design
    points = compute_objectives([candidate.measures for candidate in feasible], exploration.services)

    def is_dominated(i: int) -> bool:
        for j, other in enumerate(points):
            no_worse = all(b <= a for a, b in zip(points[i], other, strict=True))
            better = any(b < a for a, b in zip(points[i], other, strict=True))
            if j != i and no_worse and better:
                return True
        return False

    assert [not candidate.front for candidate in feasible] == [is_dominated(i) for i in range(len(points))]
    assert not any(candidate.front for candidate in exploration.designs if candidate.rejected)


def test_dominator_is_on_front_and_no_worse(exploration: Exploration) -> None:
    points = dict(
        zip(
            (candidate.design.name for candidate in exploration.designs),
            compute_objectives(
                [candidate.measures for candidate in exploration.designs], exploration.services
            ),
            strict=True,
        )
    )
    dominated = [candidate for candidate in exploration.designs if candidate.dominated_by]
    assert dominated
    for candidate in dominated:
        assert exploration[str(candidate.dominated_by)].front
        assert all(
            a <= b
            for a, b in zip(points[str(candidate.dominated_by)], points[candidate.design.name], strict=True)
        )


@given(st.lists(st.tuples(*[st.integers(0, 3)] * 3), min_size=1, max_size=12))
@settings(max_examples=100, deadline=None)
def test_front_of_random_points_is_not_dominated(points: list[tuple[int, ...]]) -> None:
    table = [tuple(float(x) for x in point) for point in points]
    dominated_by = find_dominators(table)
    for i, dominator in enumerate(dominated_by):
        better = [
            j
            for j, other in enumerate(table)
            if other != table[i] and all(a <= b for a, b in zip(other, table[i], strict=True))
        ]
        assert (dominator is None) == (not better)
        if dominator is not None:
            assert dominator in better
            assert dominated_by[dominator] is None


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


def test_dedicated_switches_reduce_replica_downtime(exploration: Exploration) -> None:
    dedicated = exploration["chain-replicas=2, tor=own"]
    shared = exploration["chain-replicas=2, tor=shared"]
    for chain in ("solana", "ethereum", "tron"):
        assert dedicated.measures.downtime[chain].point < shared.measures.downtime[chain].point


def test_cost_is_positive_and_rises_with_machines(exploration: Exploration) -> None:
    for candidate in exploration.designs:
        assert float(candidate.measures.cost.min()) > 0
    for name in ("masters=5, tor=shared", "chain-replicas=2, tor=shared"):
        assert (exploration[name].measures.cost > exploration.base.measures.cost).all()


def test_current_design_matches_other_commands() -> None:
    today = explore(reference(), ["masters=3"], samples=4_000).today
    exact = availability(reference())
    for service, downtime in today.measures.downtime.items():
        assert downtime.point == pytest.approx(exact[service].unavailability, rel=1e-9)
    *_, total = monthly_cost(reference())
    shown = [today.measures.cost_quantile(p) for p in (0.05, 0.5, 0.95)]
    assert shown == pytest.approx([total.monthly.low, total.monthly.mid, total.monthly.high])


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
    def find_reasons(**options: Any) -> dict[str, str]:
        constraints = parse_limits(
            options.get("horizon", 12.0),
            options.get("budget"),
            options.get("least", []),
            options.get("most", []),
            ("etcd", "kubernetes-api"),
        )
        result = explore(reference(), ["zones=1,3,regions"], limits=constraints, samples=400)
        return {
            candidate.design.name: candidate.rejected.reason
            for candidate in result.designs
            if candidate.rejected
        }

    assert "(22 minutes" in find_reasons(least=["etcd=0.99998"])["zones=1"]
    assert set(find_reasons(most=["etcd-put=20ms"])) == {"zones=regions"}
    assert "budget of 100" in find_reasons(budget=100.0)["today"]
    assert "120-month horizon" in find_reasons(horizon=120.0)["today"]


def test_capacity_shortfall_rejects_design() -> None:
    cluster = reference()
    small = cluster.with_component(replace(cluster.machine("worker-1"), memory=2.0**34))
    result = explore(small, ["masters=3"], samples=200)
    rejected = result.today.rejected
    assert rejected is not None
    assert (rejected.constraint, rejected.limit) == ("fits", 2.0**34)
    assert result.recommendation.design is None


def test_only_feasible_design_is_recommended() -> None:
    constraints = parse_limits(12, None, ["etcd=0.999999"], [], ("etcd",))
    advice = explore(
        reference(), ["zones=3,regions", "masters=3,5"], limits=constraints, samples=400
    ).recommendation
    assert advice.design == "zones=regions"
    assert "misses a requirement" in advice.why
    assert advice.comparison is not None
    assert advice.comparison.saved["etcd"].low > 0
    assert advice.comparison.p99_change_s["etcd-put"].low > 0.1  # the slowdown is reported


def test_unaccepted_regression_is_not_recommended() -> None:
    advice = explore(reference(), ["zones=3,regions"], limits=YEAR_AHEAD, samples=400).recommendation
    assert advice.design == "today"
    [multi_region] = advice.alternatives
    assert "--max-latency" in multi_region.why


def test_paired_sampling_narrows_difference() -> None:
    """With common random numbers, the difference is more certain than either design's value."""
    result = explore(reference(), ["spare-workers=0,1"], limits=YEAR_AHEAD, samples=400)
    comparison = result.recommendation.comparison
    assert comparison is not None
    costs = result["spare-workers=1"].measures.cost
    unpaired_bound = np.quantile(costs, 0.95) - np.quantile(result.today.measures.cost, 0.05)
    assert comparison.costs.high < unpaired_bound
    assert comparison.improvement_probability == 1.0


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
        explore(reference(), ["masters=3"], service="solanna", samples=200)


def test_tor_does_not_apply_to_spec_with_switches() -> None:
    cluster = reference()
    rack = MachineGroup(name="rack", technology="switch", machines=("worker-1", "worker-2"))
    with pytest.raises(InputError, match="does not apply"):
        select_dimensions(cluster.with_component(rack), ["tor=own"])
    assert "tor" not in select_dimensions(cluster.with_component(rack))


def test_faster_uplink_allows_second_replicas() -> None:
    year = Limits(horizon=12)
    result = explore(reference(), ["chain-replicas=2", "uplink=1Gbps,10Gbps"], limits=year, samples=1_000)
    narrow = result["chain-replicas=2"]
    wide = result["chain-replicas=2, uplink=10Gbps"]
    assert narrow.rejected is not None
    assert (narrow.rejected.constraint, narrow.rejected.value, narrow.rejected.limit) == ("fits", 2e9, 1e9)
    assert wide.rejected is None
    assert wide.measures.cost_mid > narrow.measures.cost_mid


def test_more_memory_meets_horizon_at_extra_cost() -> None:
    """worker-1's memory may run out within two years. The rejection suggests a fix."""
    result = explore(make_busy_reference(), ["worker-memory=1x,1.5x"], samples=2_000)
    today = result.today
    larger = result["worker-memory=1.5x"]
    assert today.rejected is not None and today.rejected.constraint == "horizon"
    assert "worker-1's memory" in today.rejected.reason and "--vary worker-memory=" in today.rejected.reason
    assert larger.rejected is None
    assert larger.design.topology.workload("solana").memory == 576 * 2**30
    # The bill adds 256 GiB, plus 64 GiB beyond the memory included in worker-2's server size.
    extra_cost = larger.measures.cost_mid - today.measures.cost_mid
    assert 320 * 4 / 60 < extra_cost < 320 * 20 / 36
    assert result.recommendation.design == "worker-memory=1.5x"


@pytest.mark.long
@pytest.mark.nightly
def test_default_search_varies_exhausted_resource() -> None:
    lasting = explore(make_busy_reference(), (), limits=Limits(horizon=12), samples=300)
    assert not any("worker-memory" in candidate.design.choices for candidate in lasting.designs)
    result = explore(make_busy_reference(), (), limits=Limits(horizon=26), samples=1_000)
    assert any(candidate.design.choices.get("worker-memory") == "1.5x" for candidate in result.designs)
    # A single zone would be cheaper, but has more downtime.
    assert result.recommendation.design == "worker-memory=1.5x"


def test_negligible_gain_is_not_recommended() -> None:
    """Dedicated switches reliably save 1e-5 minutes of mesh downtime per year, for 200 USD per month."""
    advice = explore(reference(), ["tor=shared,own"], limits=YEAR_AHEAD, samples=400).recommendation
    assert advice.design == "today"


def test_current_p99_matches_latency_command() -> None:
    today = explore(reference(), ["masters=3"], samples=2_000).today
    for kind, tail in today.measures.latency.items():
        expected = latency(reference(), kind).p99
        assert (tail.p99, tail.low, tail.high) == pytest.approx((expected.value, expected.low, expected.high))


def test_first_exhaustion_matches_independent_sampling() -> None:
    """Sample the five earliest resources independently with NumPy, 20,000 times each.

    The medians have standard errors below 1 %. The tolerance allows 4 %, plus the effect of the omitted resources.
    """
    measures = DesignMeasurer(20_000, 0)(make_busy_reference())
    rows = [
        row for row in forecast(make_busy_reference()) if row.subject not in ("solana", "ethereum", "tron")
    ]
    assert measures.exhaustion_quantile(0.5) <= min(resource.days_left.mid for resource in rows) / 30.4375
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
    assert measures.exhaustion_quantile(0.5) < first * 1.01
    assert measures.exhaustion_quantile(0.5) == pytest.approx(first, rel=0.06)


@pytest.mark.parametrize("missing", ["dc-1", "us-east-1", "vault", "us-east-1b"])
def test_partial_topology_can_be_explored(missing: str) -> None:
    cluster = reference().without(missing)
    choices = select_dimensions(cluster)
    name = next(iter(choices))
    result = explore(cluster, [f"{name}={choices[name][-1]}"], samples=200)
    assert result.to_dict()["designs"]
    assert result.today.design.choices[name] == DIMENSIONS[name].today(cluster)
