"""The shortcuts of a steady state agree with the long ways: separate replicas, fine steps, and every level of a day."""

from __future__ import annotations

import math

import pytest

from meshlab.simulate.availability.chains.daily_cycle import DailyCycle
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.requests import dynamics
from meshlab.simulate.requests.dynamics import MergedRouting, merge_equal_replicas
from meshlab.simulate.requests.endpoints import UnnoticedInstant
from meshlab.simulate.requests.model import ChainRequests, find_modelled_service
from support.generated_designs import three_site_design

CAPACITY = 6 * 2000
"""The requests per second that the six replicas of a chain can serve."""


def build_requests(**settings) -> tuple[SettledState, ChainRequests]:
    healthy = SettledState(three_site_design(18).update("tron", **settings).topology)
    return healthy, ChainRequests(healthy, find_modelled_service(healthy.topology, "tron"))


def test_equal_replicas_of_a_site_are_merged():
    _, chain = build_requests(requests_per_second=CAPACITY)
    merged = merge_equal_replicas(chain.usual.routing)
    assert len(set(merged.machines.values())) == 3
    for routes in merged.routing.routes:
        assert sum(route.share for route in routes) == pytest.approx(1)
        assert {route.replicas for route in routes} == {2}


@pytest.mark.parametrize("proxy", [None, {"max-in-flight": 10, "retries": 1}], ids=["direct", "proxy"])
@pytest.mark.parametrize("load", [0.8, 1.3])
def test_merging_changes_no_failed_share(monkeypatch, proxy, load):
    def settle():
        healthy, chain = build_requests(requests_per_second=load * CAPACITY, proxy=proxy)
        state = SettledState(healthy.topology, ["tron-1"], healthy=healthy)
        return chain.compute_failed_fraction(chain.settle(UnnoticedInstant(state, chain.service)))

    def keep_apart(routing):
        machines = {route.machine: route.machine for routes in routing.routes for route in routes}
        return MergedRouting(routing, machines, {name: name for name in routing.servers})

    merged = settle()
    monkeypatch.setattr(dynamics, "merge_equal_replicas", keep_apart)
    assert 0 < merged == pytest.approx(settle(), rel=1e-4)


@pytest.mark.parametrize(("load", "retries"), [(1.1, 0), (1.3, 2)])
def test_the_cycle_of_the_probes_matches_ten_times_finer_steps(monkeypatch, request, load, retries):
    def settle():
        dynamics._find_steady_state.cache_clear()
        _, chain = build_requests(requests_per_second=load * CAPACITY, request_retries=retries)
        return chain.compute_failed_fraction(chain.usual), chain.usual.step.unready

    request.addfinalizer(dynamics._find_steady_state.cache_clear)
    coarse = settle()
    monkeypatch.setattr(dynamics, "_COARSE_SHARE", dynamics._COARSE_SHARE / 10)
    monkeypatch.setattr(dynamics, "_COARSE_STEPS_PER_REMOVAL", dynamics._COARSE_STEPS_PER_REMOVAL * 10)
    assert min(coarse) > 0
    assert coarse == pytest.approx(settle(), abs=0.03)


@pytest.mark.parametrize("retries", [0, 3])
def test_the_cycle_of_a_fifo_queue_just_above_its_limit_matches_finer_steps(monkeypatch, request, retries):
    """The steps that suit a shared CPU give a share that is 13 to 20 percentage points too low."""

    def settle():
        dynamics._find_steady_state.cache_clear()
        _, chain = build_requests(
            requests_per_second=1.02 * CAPACITY,
            queueing="fifo",
            request_timeout="10s",
            request_retries=retries,
        )
        return chain.compute_failed_fraction(chain.usual)

    request.addfinalizer(dynamics._find_steady_state.cache_clear)
    usual = settle()
    monkeypatch.setattr(dynamics, "_FIFO_REFINEMENT", 20)
    assert 0.3 < usual == pytest.approx(settle(), abs=0.03)


@pytest.mark.parametrize(("load", "retries"), [(0.3, 2), (0.42, 3)])
def test_a_collapse_that_dies_out_after_three_removals_is_no_steady_state(load, retries):
    _, chain = build_requests(
        requests_per_second=load * CAPACITY,
        request_timeout="30s",
        request_retries=retries,
        proxy={"retries": 1},
    )
    for machine, probe in chain.probes.items():
        chain.probes[machine] = probe._replace(failure_threshold=3)
    period = chain.settle_routing(chain.usual.routing, overloaded=True)
    assert chain.compute_failed_fraction(period) == pytest.approx(0, abs=1e-6)


@pytest.mark.parametrize(
    ("share", "full_level"),
    [
        (lambda level: max(1 - 0.8 / level, 0), 0.8),
        (lambda level: 0.9 * (level > 0.7), 0.8),
        (lambda level: 0.01 * level**30, math.inf),
    ],
    ids=["shedding", "early collapse", "rejected bursts"],
)
def test_a_day_needs_at_most_half_of_its_levels(share, full_level):
    day, evaluated = DailyCycle(0.45), []
    mean = day.average(lambda level: evaluated.append(level) or share(level), full_level)
    requests = [level / 2 if level in (max(day.levels), min(day.levels)) else level for level in day.levels]
    exact = sum(count * share(level) for count, level in zip(requests, day.levels, strict=True))
    assert mean == pytest.approx(exact / sum(requests), rel=0.02)
    assert len(evaluated) <= len(day.levels) / 2
