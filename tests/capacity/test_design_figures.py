"""A design has one downtime, latency and cost figure, whatever a search varies and whichever command asks."""

from __future__ import annotations

from random import Random

import pytest

import meshlab
from meshlab.capacity.cost import monthly_cost
from meshlab.capacity.explore import designs
from meshlab.capacity.explore.dimensions import list_applicable_dimensions
from meshlab.simulate.availability import availability
from meshlab.simulate.latency import latency
from support.searches import get_designs

SAMPLES = 200
FIGURES = ["downtime_min_per_year", "usd_per_month", "api_write_p99_ms", "etcd_put_p99_ms"]


def make_starter() -> meshlab.Cluster:
    return meshlab.new_cluster("lab", cores=16, memory="32GiB", monthly_cost=40).add_workload(
        "web", replicas=6, cores=6, memory="8Gi"
    )


@pytest.mark.parametrize(
    "make_cluster", [make_starter, pytest.param(meshlab.reference, marks=pytest.mark.nightly)]
)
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
            frame = cluster.explore(samples=SAMPLES, **{key: dimensions[key] for key in names}).to_frame()
            for design, row in frame.iterrows():
                results.setdefault(design, []).append(row[FIGURES].tolist())
    assert sum(len(figures) > 1 for figures in results.values()) > len(dimensions) // 2
    for name, (first, *others) in results.items():
        assert all(figures == pytest.approx(first, rel=1e-9) for figures in others), name


@pytest.mark.parametrize("dimensions", [{"masters": ("3", "5")}, {"workers": ("2", "4")}, {"tor": ("own",)}])
def test_figures_agree_with_the_other_analyses(dimensions: dict[str, tuple[str, ...]]) -> None:
    search = make_starter().explore(samples=SAMPLES, **dimensions)
    for name, row in search.to_frame().iterrows():
        design = search.design(name).topology
        p99s = (1000 * latency(design, kind, samples=SAMPLES).p99.value for kind in ("api-write", "etcd-put"))
        expected = [
            availability(design)["web"].downtime_minutes_per_year,
            monthly_cost(design)[-1].monthly.mid,
            *p99s,
        ]
        assert row[FIGURES].tolist() == pytest.approx(expected)
    assert any("Downtime is that of web" in note for note in search.notes)


def test_a_large_cluster_keeps_the_fix_and_names_what_was_not_varied(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = make_starter()
    monkeypatch.setattr(designs, "MAX_SEARCHED_PODS", 2 * designs.count_pods(cluster))
    search = cluster.explore(samples=SAMPLES)
    assert list(search.to_frame()["verdict"]) == ["rejected: n+1", "recommended"]
    assert search.design(search.recommended).topology == cluster.size_workers().fixed.topology
    assert "masters" in search.to_dict()["omitted_dimensions"]
    assert any(note.startswith("Not varied") and "masters" in note for note in search.notes)


def test_failed_requests_are_shown_and_miss_a_latency_limit() -> None:
    cluster = meshlab.reference()
    for name in ("master-1", "master-2"):
        cluster = cluster.update(name, not_ready=True)
    search = cluster.explore(disk=["gp3"], max_latency={"api-write": "1s"}, samples=SAMPLES)
    today = get_designs(search)["today"]
    assert today["latency_p99_s"]["api-write"]["failing"] == 1 and "max-latency api-write" in today["missed"]
    assert any("100 % of api-write" in note for note in search.notes)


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
