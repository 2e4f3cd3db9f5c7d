"""What-if changes to a topology, and their cached evaluation."""

from __future__ import annotations

from dataclasses import replace
from importlib import import_module

import pytest

from meshlab.capacity.cost import monthly_cost
from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.capacity.forecast import fits
from meshlab.capacity.whatif.change import (
    Change,
    apply_change,
    get_max_inter_site_latency,
    list_inter_site_links,
    resolve_change,
)
from meshlab.model.resolved_design import resolve
from meshlab.model.spec import reference
from meshlab.model.tables.loading import load_growth_table
from meshlab.review import review
from meshlab.simulate.availability import availability
from meshlab.simulate.latency import REQUESTS, latency
from support.forecasts import forecast, forecast_with_growth

YEAR = 31_557_600.0
DESIGN = resolve(reference())
"""All cases share it, so each one meets the cached figures of the earlier ones, as in the panel."""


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


def test_an_added_worker_copies_one_that_serves() -> None:
    cluster = reference().with_component(replace(reference().workload("tron"), starts="2099-01-01"))
    assert apply_change(cluster, Change(workers=1)).workload("ethereum").replicas == 2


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
    monkeypatch.setattr(
        import_module("meshlab.capacity.forecast.forecast"), "load_growth_table", lambda _: undated
    )
    scaled = forecast_with_growth(reference(), horizon=5 * YEAR, growth=3.0, samples=2_000)
    table = {
        key: replace(row, low=3 * row.low, mid=3 * row.mid, high=3 * row.high)
        if key.quantity == "writes" or key.quantity.endswith("growth")
        else row
        for key, row in undated.items()
    }
    monkeypatch.setattr(
        import_module("meshlab.capacity.forecast.forecast"), "load_growth_table", lambda _: table
    )
    for actual, expected in zip(scaled, forecast(reference(), horizon=5 * YEAR, samples=2_000), strict=True):
        assert actual.days_left.mid == pytest.approx(expected.days_left.mid, rel=1e-9)
        assert actual.within_horizon == pytest.approx(expected.within_horizon, abs=1 / 2_000)


def test_zero_growth_never_exhausts_resources() -> None:
    resources = forecast_with_growth(reference(), horizon=5 * YEAR, growth=0.0, samples=500)
    assert all(
        resource.days_left.mid == float("inf") and resource.within_horizon == 0 for resource in resources
    )


@pytest.mark.parametrize(
    ("change", "load"),
    [
        (Change(), 0.0),
        (Change(growth=0.5), 120.0),
        (Change(distance=6.0), 900.0),
        (Change(growth=3.0, workers=2), 40.0),
    ],
)
def test_cached_result_matches_fresh_models(change: Change, load: float) -> None:
    design = apply_change(reference(), change)
    conditions = Conditions(YEAR, change.growth, load, samples=300)
    result = EvaluatedDesign(resolve_change(DESIGN, change.design), conditions)
    assert result.services == availability(design, top=1)
    assert result.cost == monthly_cost(design, samples=300)[-1]
    assert result.fits == fits(design)
    resources = forecast_with_growth(design, horizon=YEAR, growth=change.growth, samples=300)
    assert sorted(result.resources, key=repr) == sorted(resources, key=repr)
    assert result.measure_latencies(REQUESTS) == [
        latency(design, kind, load=load, samples=300) for kind in REQUESTS
    ]
