"""Unknown prices are reported, with a hint on how to supply them, and never treated as zero."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.capacity.cost import CostItem, describe_price_fallbacks, monthly_cost
from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.commands.cli import app
from meshlab.live.target import Target
from meshlab.model import Site, Topology
from meshlab.model.resolved_design import resolve
from meshlab.model.spec import dump, reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.preview import summarize_plan
from meshlab.provision.run.approval_summary import format_approval_summary
from meshlab.views.whatif_tables import render_tables, render_verdict
from support.searches import get_designs

MISSING = "EC2 m7a.xlarge"
MONTH = 31_557_600.0 / 12


def get_item_names(missing: tuple[str, ...]) -> list[str]:
    return [text.partition(":")[0] for text in missing]


def with_omni_price(cluster: Topology) -> Topology:
    """Add a price for Omni, which has no bundled one."""
    return cluster.with_component(
        replace(cluster.get_components(type(cluster["omni"]))[0], monthly_cost=250.0)
    )  # type: ignore[call-arg]


def with_control_plane_fields(**fields: str) -> Topology:
    cluster = with_omni_price(reference())
    for machine in cluster.control_plane:
        cluster = cluster.with_component(replace(machine, **fields))
    return cluster


@pytest.fixture(scope="module")
def unpriced_cluster() -> Topology:
    return with_control_plane_fields(instance_type="m7a.xlarge")


def find_item(bill: tuple[CostItem, ...], name: str) -> CostItem:
    [match] = [line for line in bill if line.item == name]
    return match


def test_unpriced_instance_makes_total_lower_bound(unpriced_cluster: Topology) -> None:
    *items, total = monthly_cost(unpriced_cluster, samples=500)
    assert find_item(tuple(items), "EC2 m7a.xlarge").to_dict()["monthly"] is None
    assert get_item_names(total.missing) == [MISSING]
    assert monthly_cost(with_omni_price(reference()), samples=500)[-1].missing == ()


def test_cost_command_names_unpriced_items(unpriced_cluster: Topology, tmp_path: Path) -> None:
    spec = tmp_path / "odd.yaml"
    spec.write_text(dump(unpriced_cluster), encoding="utf-8")
    output = CliRunner().invoke(app, ["cost", str(spec), "--samples", "200"]).stdout
    assert "plus 1 item without a price" in output
    assert output.count("m7a.xlarge") == 3  # its row, and the note with its remedy
    data = json.loads(CliRunner().invoke(app, ["cost", str(spec), "--samples", "200", "--json"]).stdout)
    assert data["total_is_at_least"] is True and get_item_names(data["not_in_it"]) == [MISSING]


def test_design_adding_unpriced_items_is_rejected(unpriced_cluster: Topology, tmp_path: Path) -> None:
    spec = tmp_path / "odd.yaml"
    spec.write_text(dump(unpriced_cluster), encoding="utf-8")
    search = meshlab.load(spec).explore(masters=[3, 5], budget=5_000, samples=200)
    rejected = get_designs(search)["masters=5"]["rejected"]
    assert (rejected["constraint"], rejected["value"] - rejected["limit"]) == ("price", 2)
    assert MISSING in rejected["reason"] and "would need prices" in search.title
    assert any("lower bounds" in note and MISSING in note for note in search.notes)


def test_panel_names_unpriced_items(unpriced_cluster: Topology) -> None:
    result = EvaluatedDesign(resolve(unpriced_cluster), Conditions(24 * MONTH, samples=200))
    html = render_verdict(result, result) + render_tables(result, result)
    assert "at least" in html and MISSING in html


def test_provisioning_plan_flags_unknown_price(unpriced_cluster: Topology, tmp_path: Path) -> None:
    """Only three 100 GiB volumes, three addresses and a KMS key have prices: 24.00 + 10.96 + 1 USD."""
    plan = plan_bringup(unpriced_cluster, Target("here", tmp_path), compare_live=False)
    assert plan.unpriced == ("EC2 m7a.xlarge: add m7a.xlarge to your prices",)
    output = format_approval_summary(plan)
    assert "at least +35.96 USD" in output and "price unknown: EC2 m7a.xlarge" in output
    assert "+0.00" not in output + summarize_plan(plan)


def test_regional_price_is_used_when_listed() -> None:
    """m6i.xlarge in Ireland: 0.214 USD an hour, 0.192 in Virginia."""
    cluster = reference()
    irish = cluster.with_component(replace(cluster["us-east-1"], region="eu-west-1"))  # type: ignore[call-arg]
    assert find_item(monthly_cost(irish, samples=200), "EC2 m6i.xlarge").monthly.mid == pytest.approx(
        3 * 0.214 * 730.5
    )
    assert describe_price_fallbacks(irish) == ()


def test_unlisted_region_falls_back_with_note() -> None:
    cluster = reference()
    mumbai = cluster.with_component(replace(cluster["us-east-1"], region="ap-south-1"))  # type: ignore[call-arg]
    note = "no ap-south-1 prices for gp3, m6i.xlarge; using us-east-1 list prices"
    assert describe_price_fallbacks(mumbai) == (note,)


def test_other_cloud_does_not_use_aws_prices() -> None:
    cluster = with_omni_price(reference())
    site = Site(name="us-east-1", place="cloud", provider="Hetzner", region="nbg1", network="10.20.0.0/16")
    moved = cluster.with_component(site)
    for machine in moved.control_plane:
        moved = moved.with_component(replace(machine, instance_type="cpx41"))
    bill = monthly_cost(moved, samples=200)
    assert get_item_names(bill[-1].missing) == ["Hetzner cpx41", "Hetzner, volumes, addresses and traffic"]
    assert not [line for line in bill if line.item.startswith(("EC2", "EBS"))]
    [note] = describe_price_fallbacks(moved)
    assert "Hetzner" in note and "no prices or failure rates" in note


def test_oversized_server_is_unpriced() -> None:
    cluster = reference()
    large = cluster.with_component(replace(cluster.machine("worker-1"), cores=64))
    assert find_item(monthly_cost(large, samples=200), "servers of 64 cores").missing


def test_extra_gp3_performance_is_billed() -> None:
    cluster = reference()
    machine = cluster.machine("master-1")
    disks = (replace(machine.disks[0], iops=6_000, throughput=225 * 2.0**20),)
    bill = monthly_cost(cluster.with_component(replace(machine, disks=disks)), samples=200)
    assert find_item(bill, "EBS gp3, more IOPS").monthly.mid == pytest.approx(3_000 * 0.005)
    assert find_item(bill, "EBS gp3, more throughput").monthly.mid == pytest.approx(100 * 0.04)
