"""A design has one downtime, latency and cost figure, whatever a search varies and whichever command asks."""

from __future__ import annotations

from random import Random

import pytest

import meshlab
from meshlab.capacity.cost import monthly_cost
from meshlab.capacity.explore import EvaluatedDesign, default_search, explore
from meshlab.capacity.explore.dimensions import list_applicable_dimensions
from meshlab.capacity.explore.formatting import format_design_row, format_scope_notes
from meshlab.model import Topology
from meshlab.simulate.availability import availability
from meshlab.simulate.latency import latency

SAMPLES = 200


def make_starter() -> Topology:
    return meshlab.new_cluster("lab", cores=16, memory="32GiB", monthly_cost=40).add_workload(
        "web", replicas=6, cores=6, memory="8Gi"
    )


def search(cluster: Topology, dimensions: dict[str, tuple[str, ...]]) -> tuple[EvaluatedDesign, ...]:
    varied = [f"{name}={','.join(values)}" for name, values in dimensions.items()]
    return explore(cluster, varied, samples=SAMPLES, baseline_samples=2 * SAMPLES).designs


def get_figures(design: EvaluatedDesign) -> list[float]:
    metrics = design.measures
    return [design.downtime_minutes, metrics.cost_mid, *(tail.p99 for tail in metrics.latency.values())]


@pytest.mark.parametrize("make_cluster", [make_starter, meshlab.reference])
def test_a_design_has_the_same_figures_in_every_search(make_cluster) -> None:
    """Each dimension is searched alone, and then with a random second one."""
    cluster = make_cluster()
    dimensions = {name: values[:2] for name, values in list_applicable_dimensions(cluster).items()}
    assert "tor" in dimensions
    rng = Random(0)
    results: dict[str, list[list[float]]] = {}
    for name in dimensions:
        conflicts = {"voters": {"masters", "zones"}, "masters": {"voters"}, "zones": {"voters"}}
        partner = rng.choice(sorted(dimensions.keys() - {name, *conflicts.get(name, ())}))
        for names in ((name,), (name, partner)):
            for design in search(cluster, {key: dimensions[key] for key in names}):
                results.setdefault(design.design.name, []).append(get_figures(design))
    assert sum(len(figures) > 1 for figures in results.values()) > len(dimensions) // 2
    for name, (first, *others) in results.items():
        assert all(figures == pytest.approx(first, rel=1e-9) for figures in others), name


@pytest.mark.parametrize("dimensions", [{"masters": ("3", "5")}, {"workers": ("2", "4")}, {"tor": ("own",)}])
def test_figures_agree_with_the_other_analyses(dimensions: dict[str, tuple[str, ...]]) -> None:
    cluster = make_starter()
    designs = search(cluster, dimensions)
    for design in designs:
        web = availability(design.design.topology)["web"]
        assert design.downtime_minutes == pytest.approx(web.downtime_minutes_per_year)
    today = designs[0].measures
    assert today.cost_mid == pytest.approx(monthly_cost(cluster, samples=2 * SAMPLES)[-1].monthly.mid)
    for kind, tail in today.latency.items():
        assert tail.p99 == pytest.approx(latency(cluster, kind, samples=2 * SAMPLES).p99.value)


def test_the_frame_has_the_downtime_of_the_application_and_names_it() -> None:
    cluster = make_starter()
    comparison = cluster.explore(masters=[3, 5], samples=SAMPLES)
    downtimes = cluster.availability().to_frame()["downtime_min_per_year"]
    assert comparison.to_frame().loc["today", "downtime_min_per_year"] == pytest.approx(downtimes["web"])
    [definition] = format_scope_notes(comparison.exploration)
    assert "web" in definition


def test_a_large_cluster_keeps_the_fix_and_names_what_was_not_varied(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = make_starter()
    monkeypatch.setattr(default_search, "MAX_SEARCHED_PODS", 2 * default_search.count_pods(cluster))
    result = explore(cluster, samples=SAMPLES, baseline_samples=SAMPLES)
    today, fixed = result.designs
    assert fixed.design.topology == result.sizing.fix.apply(cluster)
    assert today.rejected and result.recommendation.design == fixed.design.name
    assert "masters" in result.to_dict()["omitted_dimensions"] and "masters" in format_scope_notes(result)[1]


def test_failed_requests_are_shown_and_miss_a_latency_limit() -> None:
    cluster = meshlab.reference()
    for name in ("master-1", "master-2"):
        cluster = cluster.update(name, not_ready=True)
    result = cluster.explore(disk=["gp3"], max_latency={"api-write": "1s"}, samples=SAMPLES).exploration
    assert result.to_dict()["designs"][0]["latency_p99_s"]["api-write"]["failing"] == 1
    assert "100 % fail" in format_design_row(result.today, result)
    assert "100 % of api-write" in format_scope_notes(result)[0]
    assert "max-latency api-write" in {miss.constraint for miss in result.today.missed_limits}


@pytest.mark.parametrize("down", [["cp-1"], ["cp-1", "cp-2"]])
def test_no_design_is_recommended_while_quorum_is_lost(down: list[str]) -> None:
    cluster = meshlab.load("starter").remove("web", "jobs")
    for name in down:
        cluster = cluster.update(name, not_ready=True)
    comparison = cluster.explore(masters=[3, 5], samples=SAMPLES)
    has_quorum = len(down) == 1
    assert (comparison.recommended is not None) == has_quorum
    assert set(comparison.to_frame()["verdict"] == "rejected: quorum") == {not has_quorum}


@pytest.mark.parametrize("dimensions", [{}, {"workers": [2, 3], "worker_size": ["1x", "2x"]}])
def test_the_recommendation_agrees_with_the_cheapest_priced_fix(dimensions: dict[str, list[object]]) -> None:
    """A third worker adds microseconds of downtime, and a resized worker loses its price."""
    assert meshlab.load("starter").explore(samples=SAMPLES, **dimensions).recommended == "workers=3"
