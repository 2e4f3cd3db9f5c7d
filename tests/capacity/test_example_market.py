"""Invented inputs never pass for the owner's facts."""

from __future__ import annotations

from pathlib import Path

import pytest

import meshlab
from meshlab.api.scaffold import init_project
from meshlab.base.reporting.blocks import to_plain_text
from meshlab.capacity.examples import list_example_notes
from support.hosted import LARGE, build_hosted_cluster, with_offers


@pytest.fixture(scope="module")
def dear() -> meshlab.Cluster:
    """Two servers that cost more than the example's."""
    cluster = build_hosted_cluster().update("ethereum", requests_per_second=600, max_requests_per_second=2000)
    return cluster.update("worker-2", monthly_cost=3000).update("worker-5", monthly_cost=3000)


def test_offers_in_the_spec_or_beside_it_replace_the_examples(tmp_path: Path) -> None:
    stated = with_offers(build_hosted_cluster(), LARGE)
    (tmp_path / "offers.csv").write_text("name,cores,memory,storage,monthly-cost\nown,8,32GiB,1TB,90\n")
    beside = meshlab.load(build_hosted_cluster().save(tmp_path / "cluster.yaml"))
    for cluster in (stated, beside):
        assert cluster.with_inputs(example_offers=True) == cluster


def test_a_design_keeps_and_labels_only_the_examples_that_it_uses(
    dear: meshlab.Cluster, tmp_path: Path
) -> None:
    search = dear.with_inputs(example_offers=True).explore()
    assert search.design("today").to_dict() == dear.to_dict()
    design = meshlab.load(search.design(search.recommended).save(tmp_path / "design.yaml"))
    assert [offer["name"] for offer in design.to_dict()["offers"]] == ["example-medium"]
    assert any("invented" in item["source"] for item in design.cost(samples=100).to_dict()["items"])
    report = dear.report(tmp_path / "page.md", against={"chosen": design}, horizon="3mo", samples=100)
    ordered = [machine.name for machine in design.machines if machine.offer]
    [note] = list_example_notes(design)
    assert ordered and all(name in note for name in ordered) and note in report.title
    plan = report.pages[0].report
    assert "invented" in plan.sources[note].text
    changes = [to_plain_text(item) for item in plan.sections[1].blocks[0].items]
    assert changes == [f"Stage {n}: {text}." for n, text in search.path(search.recommended)["change"].items()]


def test_the_rates_of_the_example_project_are_labelled_until_they_are_replaced(tmp_path: Path) -> None:
    cluster = meshlab.load(init_project(tmp_path, "hardened").directory / "cluster.yaml")
    cluster = cluster.remove("solana").update("ethereum", requests_per_second=900)
    cluster = cluster.update("tron", requests_per_second=300, max_requests_per_second=800)
    report = cluster.report(against={"same": cluster}, horizon="3mo", samples=100)
    assert "The request rates or limits of ethereum are examples, not measurements." in report.notes
    assert "no move to decide" in report.title and "N+1" in report.title
