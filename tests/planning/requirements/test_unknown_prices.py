"""Unknown prices are reported, with a hint on how to supply them, and never treated as zero."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

from meshlab.cli import app
from meshlab.live.target import Target
from meshlab.model import Site, Topology
from meshlab.model.spec import dump, reference
from meshlab.planning.cost import CostItem, borrowed, monthly_cost
from meshlab.planning.explore import Limits, explore
from meshlab.planning.explore.words import not_priced, row
from meshlab.planning.whatif import Change, Quick
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.preview import summary
from meshlab.provision.run.brief import brief
from meshlab.views.whatif_tables import words

MISSING = "EC2 m7a.xlarge"
MONTH = 31_557_600.0 / 12


def names(missing: tuple[str, ...]) -> list[str]:
    return [text.partition(":")[0] for text in missing]


def priced(cluster: Topology) -> Topology:
    """Add a price for Omni, which has no bundled one."""
    return cluster.with_component(replace(cluster.of(type(cluster["omni"]))[0], monthly_cost=250.0))  # type: ignore[call-arg]


def masters(**said: str) -> Topology:
    cluster = priced(reference())
    for machine in cluster.control_plane:
        cluster = cluster.with_component(replace(machine, **said))
    return cluster


@pytest.fixture(scope="module")
def odd() -> Topology:
    return masters(instance_type="m7a.xlarge")


def item(bill: tuple[CostItem, ...], name: str) -> CostItem:
    [match] = [line for line in bill if line.item == name]
    return match


def test_an_instance_without_a_price_makes_the_total_a_least_one(odd: Topology) -> None:
    *items, total = monthly_cost(odd, samples=500)
    assert item(tuple(items), "EC2 m7a.xlarge").to_dict()["monthly"] is None
    assert names(total.missing) == [MISSING]
    assert monthly_cost(priced(reference()), samples=500)[-1].missing == ()


def test_cost_says_at_least_and_names_what_has_no_price(odd: Topology, tmp_path: Path) -> None:
    spec = tmp_path / "odd.yaml"
    spec.write_text(dump(odd), encoding="utf-8")
    output = CliRunner().invoke(app, ["cost", str(spec), "--samples", "200"]).stdout
    assert "at least" in output and output.count("m7a.xlarge") == 2
    data = json.loads(CliRunner().invoke(app, ["cost", str(spec), "--samples", "200", "--json"]).stdout)
    assert data["total_is_at_least"] is True and names(data["not_in_it"]) == [MISSING]


def test_more_of_what_has_no_price_is_no_design_to_recommend(odd: Topology) -> None:
    result = explore(odd, ["masters=3,5"], asked=Limits(budget=5_000), samples=200, worlds=200)
    [larger] = [candidate for candidate in result.designs if candidate.design.name == "masters=5"]
    assert larger.rejected is not None and larger.rejected.constraint == "price"
    assert larger.rejected.value - larger.rejected.limit == 2 and MISSING in larger.rejected.reason
    assert row(result.today, result)[-2].startswith("at least ")
    assert any(MISSING in text for text in not_priced(result))


def test_the_panel_says_what_is_not_in_its_price(odd: Topology) -> None:
    text = words(Quick(odd, worlds=200, few=100)(Change(), 24 * MONTH))
    assert "cost: at least" in text and MISSING in text


def test_a_plan_for_approval_never_offers_an_unknown_price_as_nothing(odd: Topology, tmp_path: Path) -> None:
    """Only three 100 GiB volumes, three addresses and a KMS key have prices: 24.00 + 10.95 + 1 USD."""
    plan = plan_bringup(odd, Target("here", tmp_path), looked=False)
    assert plan.unpriced == ("m7a.xlarge: add its price to data/prices.csv",)
    output = brief(plan)
    assert "at least +35.95 USD" in output and "price unknown: m7a.xlarge" in output
    assert "+0.00" not in output + summary(plan)


def test_another_region_has_its_own_prices_where_the_table_has_them() -> None:
    """m6i.xlarge in Ireland: 0.214 USD an hour, 0.192 in Virginia."""
    cluster = reference()
    irish = cluster.with_component(replace(cluster["us-east-1"], region="eu-west-1"))  # type: ignore[call-arg]
    assert item(monthly_cost(irish, samples=200), "EC2 m6i.xlarge").monthly.mid == pytest.approx(
        3 * 0.214 * 730.5
    )
    assert borrowed(irish) == ()


def test_a_region_that_the_table_lacks_is_priced_as_another_and_that_is_said() -> None:
    cluster = reference()
    mumbai = cluster.with_component(replace(cluster["us-east-1"], region="ap-south-1"))  # type: ignore[call-arg]
    note = "no ap-south-1 prices for gp3, m6i.xlarge; using us-east-1 list prices"
    assert borrowed(mumbai) == (note,)
    assert note in not_priced(explore(mumbai, ["masters=3,5"], samples=200, worlds=200))


def test_another_cloud_has_no_prices_of_aws() -> None:
    cluster = priced(reference())
    site = Site(name="us-east-1", place="cloud", provider="Hetzner", region="nbg1", network="10.20.0.0/16")
    moved = cluster.with_component(site)
    for machine in moved.control_plane:
        moved = moved.with_component(replace(machine, instance_type="cpx41"))
    bill = monthly_cost(moved, samples=200)
    assert names(bill[-1].missing) == ["Hetzner cpx41", "Hetzner, volumes, addresses and traffic"]
    assert not [line for line in bill if line.item.startswith(("EC2", "EBS"))]
    [note] = borrowed(moved)
    assert "Hetzner" in note and "no prices or failure rates" in note


def test_a_server_larger_than_those_of_the_table_has_no_price() -> None:
    cluster = reference()
    large = cluster.with_component(replace(cluster.machine("worker-1"), cores=64))
    assert item(monthly_cost(large, samples=200), "servers of 64 cores").missing


def test_iops_beyond_what_gp3_comes_with_are_paid_for() -> None:
    cluster = reference()
    machine = cluster.machine("master-1")
    disks = (replace(machine.disks[0], iops=6_000, throughput=225 * 2.0**20),)
    bill = monthly_cost(cluster.with_component(replace(machine, disks=disks)), samples=200)
    assert item(bill, "EBS gp3, more IOPS").monthly.mid == pytest.approx(3_000 * 0.005)
    assert item(bill, "EBS gp3, more throughput").monthly.mid == pytest.approx(100 * 0.04)
