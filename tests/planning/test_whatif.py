"""What-if changes to a topology, and their cached evaluation."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.availability import availability
from meshlab.model.spec import reference
from meshlab.model.tables.loading import load_growth_table
from meshlab.planning import fits, forecast, monthly_cost
from meshlab.planning.latency import REQUESTS, latency
from meshlab.planning.whatif import (
    Change,
    WhatIfEvaluator,
    apply_change,
    forecast_with_growth,
    get_max_inter_site_latency,
    list_inter_site_links,
)
from meshlab.review import review

YEAR = 31_557_600.0


@pytest.fixture(scope="module")
def evaluator() -> WhatIfEvaluator:
    """An evaluator whose caches hold earlier changes, as in an interactive panel."""
    warmed = WhatIfEvaluator(reference(), samples=900, comparison_samples=300)
    for change in (Change(workers=1), Change(load=60.0), Change(distance=2.0), Change(growth=2.0)):
        warmed(change, YEAR)
    return warmed


def test_empty_change_keeps_topology() -> None:
    assert apply_change(reference(), Change()) == reference()


def test_distance_scales_only_inter_site_links() -> None:
    cluster = reference()
    far = apply_change(cluster, Change(distance=10.0))
    (link,) = list_inter_site_links(cluster)
    assert (
        get_max_inter_site_latency(far)
        == pytest.approx(10 * get_max_inter_site_latency(cluster))
        == pytest.approx(0.04)
    )
    assert [x for x in far.links if x not in cluster.links] == [far[link.name]]


def test_added_workers_run_second_replicas() -> None:
    expanded = apply_change(reference(), Change(workers=3))
    assert [m.name for m in expanded.workers][3:] == ["worker-4", "worker-5", "worker-6"]
    assert len({m.address for m in expanded.machines}) == 9
    assert {w.name: w.machines for w in expanded.workloads if not w.group} == {
        "solana": ("worker-1", "worker-6"),
        "ethereum": ("worker-2", "worker-5"),
        "tron": ("worker-3", "worker-4"),
    }
    assert not [f for f in review(expanded) if f.rule == "machine-overcommitted"]


def test_second_replica_removes_machine_downtime() -> None:
    """The worker's downtime becomes negligible. That of the data centre and its uplink remains."""
    before, after = (
        availability(design, "tron")["tron"]
        for design in (reference(), apply_change(reference(), Change(workers=1)))
    )
    worker = reference()["worker-3"]
    flawless = reference().with_component(replace(worker, reliability=None))
    assert after.unavailability == pytest.approx(
        availability(flawless, "tron")["tron"].unavailability, rel=0.01
    )
    assert before.unavailability - after.unavailability > 0.99 * worker.reliability.unavailability


def test_growth_factor_matches_scaled_table(monkeypatch: pytest.MonkeyPatch) -> None:
    """Scaling time must equal multiplying every growth and wear rate, starting from the same sizes."""
    undated = {key: replace(row, day=None) for key, row in load_growth_table().items()}
    monkeypatch.setitem(forecast.__globals__, "load_growth_table", lambda _: undated)
    scaled = forecast_with_growth(reference(), horizon=5 * YEAR, growth=3.0, samples=2_000)
    table = {
        key: replace(row, low=3 * row.low, mid=3 * row.mid, high=3 * row.high)
        if key.quantity == "writes" or key.quantity.endswith("growth")
        else row
        for key, row in undated.items()
    }
    monkeypatch.setitem(forecast.__globals__, "load_growth_table", lambda _: table)
    for actual, expected in zip(scaled, forecast(reference(), horizon=5 * YEAR, samples=2_000), strict=True):
        assert actual.days_left.mid == pytest.approx(expected.days_left.mid, rel=1e-9)
        assert actual.within_horizon == pytest.approx(expected.within_horizon, abs=1 / 2_000)


def test_zero_growth_never_exhausts_resources() -> None:
    resources = forecast_with_growth(reference(), horizon=5 * YEAR, growth=0.0, samples=500)
    assert all(
        resource.days_left.mid == float("inf") and resource.within_horizon == 0 for resource in resources
    )


def test_result_is_independent_of_earlier_calls() -> None:
    target = Change(growth=2.0, load=100.0, distance=3.0, workers=1)
    warmed = WhatIfEvaluator(reference(), samples=300)
    for change in (Change(), Change(load=100.0), Change(workers=2), Change(distance=3.0)):
        warmed(change, YEAR)
    assert warmed(target, YEAR) == WhatIfEvaluator(reference(), samples=300)(target, YEAR)


@pytest.mark.parametrize(
    "change",
    [
        Change(),
        Change(growth=0.5),
        Change(load=120.0),
        Change(load=900.0, distance=6.0),
        Change(growth=3.0, load=40.0, workers=2),
    ],
)
def test_cached_result_matches_fresh_models(evaluator: WhatIfEvaluator, change: Change) -> None:
    """Results match exactly, except for latencies, which scale the plan's values by the sampled change."""
    design = apply_change(reference(), change)
    sampling = {"samples": evaluator.samples, "seed": evaluator.seed}
    result = evaluator(change, YEAR)
    assert result.services == availability(design, top=1)
    assert result.total == monthly_cost(design, **sampling)[-1]
    assert result.fits == fits(design)
    resources = forecast_with_growth(design, horizon=YEAR, growth=change.growth, **sampling)
    assert sorted(result.resources, key=repr) == sorted(resources, key=repr)
    for actual in result.requests:
        precise = latency(reference(), actual.request, **sampling).p50.value
        before, after = (
            latency(topology, actual.request, load=load, samples=evaluator.comparison_samples).p50.value
            for topology, load in ((reference(), 0.0), (design, change.load))
        )
        if actual.saturated:
            assert actual.p50.value == after == float("inf")
        else:
            assert actual.p50.value == pytest.approx(precise * after / before)


def test_unchanged_design_matches_plan_exactly() -> None:
    result = WhatIfEvaluator(reference())(Change(), 2 * YEAR)
    assert result.total == monthly_cost(reference())[-1]
    assert result.requests == tuple(latency(reference(), kind) for kind in REQUESTS)
    assert sorted(result.resources, key=repr) == sorted(forecast(reference(), horizon=2 * YEAR), key=repr)
    assert {name: service.interval for name, service in result.services.items()} == {
        name: service.interval for name, service in availability(reference()).items()
    }


def test_unaffected_latencies_do_not_change() -> None:
    """Half of the API clients are remote, so the median of a small sample can jump between the two groups."""
    evaluate = WhatIfEvaluator(reference())
    before = {result.request: result for result in evaluate(Change(), YEAR).requests}
    after = {result.request: result for result in evaluate(Change(distance=1.01), YEAR).requests}
    assert after["kubectl-omni"] == before["kubectl-omni"]
    assert after["etcd-put"] == before["etcd-put"]
    assert after["api-read"].p50.value == pytest.approx(before["api-read"].p50.value, rel=0.02)
