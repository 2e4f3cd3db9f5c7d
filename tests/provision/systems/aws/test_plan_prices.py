"""A plan bills what `cost()` does, at the project's own prices."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

import meshlab
from meshlab.capacity.cost import monthly_cost
from meshlab.capacity.cost.price_notes import list_bill_notes
from meshlab.live.target import Target
from meshlab.model import Disk, Topology
from meshlab.model.spec import data_file
from meshlab.provision.modelled.change import get_default_mode
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.aws.quotes import quote_public_address
from meshlab.provision.systems.aws.steps import add_aws_steps
from support.provision.aws_account import build_aws_steps

GIB = 2**30
MACHINE_ITEMS = ("EC2 ", "EBS gp3", "EBS io2", "public IPv4", "machine master")
PRICES = """item,region,price,unit
m6i.2xlarge,,0.25,USD/h
m7a.2xlarge,,300,USD/month
gp3,,0.05,USD/GB-month
gp3,eu-west-1,0.06,USD/GB-month
public-ipv4,,0.002,USD/h
kms-key,,3,USD/month
hosted-zone,,2,USD/month
"""


def load_project(
    folder: Path, prices: str = PRICES, spec: str = "hardened.yaml", region: str = "us-east-1"
) -> Topology:
    (folder / "cluster.yaml").write_text(data_file(spec).read_text().replace("us-east-1", region))
    (folder / "prices.csv").write_text(prices)
    return meshlab.load(folder / "cluster.yaml").topology


def change_master(cluster: Topology, **changes: object) -> Topology:
    return cluster.with_component(replace(cluster.machine("master-2"), **changes))


def plan_steps(cluster: Topology) -> dict[str, Step]:
    return {step.id: step for step in build_aws_steps(cluster, Target("here", Path("absent")), "bring-up")}


def sum_machine_items(cluster: Topology) -> float:
    return sum(item.monthly.mid for item in monthly_cost(cluster) if item.item.startswith(MACHINE_ITEMS))


CHANGES = {
    "a type with the bundled price": {"instance_type": "m6i.4xlarge"},
    "a type that only the project prices": {"instance_type": "m7a.2xlarge"},
    "a type that is priced by its size": {"instance_type": "m6i.8xlarge"},
    "a larger volume": {"disks": (Disk("xvda", 300 * GIB, "gp3", system=True, iops=5000),)},
    "an io2 volume": {"disks": (Disk("xvda", 100 * GIB, "io2", system=True, iops=4000),)},
}


@pytest.mark.parametrize("region", ["us-east-1", "eu-west-1"])
@pytest.mark.parametrize("change", CHANGES)
def test_instances_and_their_changes_cost_what_the_bill_says(
    tmp_path: Path, region: str, change: str
) -> None:
    before = load_project(tmp_path, region=region)
    after = change_master(before, **CHANGES[change])
    old_steps, steps = plan_steps(before), plan_steps(after)

    planned = sum(steps[f"aws/{machine.name}"].cost.monthly for machine in after.control_plane)
    edits = (
        steps["aws/master-2"].read_operation().compare_with(old_steps["aws/master-2"].read_operation(), after)
    )

    assert planned == pytest.approx(sum_machine_items(after))
    assert sum(edit.cost.monthly for edit in edits) == pytest.approx(planned - sum_machine_items(before))
    assert edits and not any(step.cost.missing for step in steps.values())


@pytest.mark.parametrize("row", ["master-2,99,99,99,USD/month", "m6i.2xlarge,0.1,0.2,0.6,USD/h"])
def test_a_machine_with_its_own_price_or_a_range_agrees_with_the_bill(tmp_path: Path, row: str) -> None:
    cluster = load_project(tmp_path, f"item,low,mid,high,unit\n{row}\n")
    steps = plan_steps(cluster)
    planned = sum(steps[f"aws/{machine.name}"].cost.monthly for machine in cluster.control_plane)
    assert planned == pytest.approx(sum_machine_items(cluster))


def test_keys_zones_and_addresses_have_the_prices_of_the_project(tmp_path: Path) -> None:
    cluster = load_project(tmp_path, spec="starter.yaml")
    steps = plan_steps(cluster)
    assert (steps["aws/disk-key"].cost.monthly, steps["aws/endpoint"].cost.monthly) == (3, 2)
    assert quote_public_address(cluster).per_hour == 0.002
    assert not any("kms-key" in note or "hosted-zone" in note for note in list_bill_notes(cluster))


@pytest.mark.parametrize("spec", ["starter.yaml", "hardened.yaml", "reference.yaml"])
def test_the_bill_has_everything_that_the_plan_creates(tmp_path: Path, spec: str) -> None:
    cluster = load_project(tmp_path, spec=spec)
    builder = PlanBuilder(cluster, Target("here", Path("absent")), mode=get_default_mode(cluster))
    add_aws_steps(builder)
    items = (*MACHINE_ITEMS, "KMS keys", "private DNS zone")
    billed = sum(item.monthly.mid for item in monthly_cost(cluster) if item.item.startswith(items))
    assert sum(step.cost.monthly for step in builder.steps) == pytest.approx(billed)


def test_a_change_to_a_type_without_a_price_has_an_unknown_cost(tmp_path: Path) -> None:
    before = load_project(tmp_path)
    after = change_master(before, instance_type="m7a.xlarge2")
    current, desired = (plan_steps(cluster)["aws/master-2"].read_operation() for cluster in (before, after))
    [edit] = desired.compare_with(current, after)
    assert edit.cost.missing and not edit.cost.monthly


@pytest.mark.parametrize(
    ("step", "change"),
    [
        ("aws/vpc", {"cidr": "10.99.0.0/16"}),
        ("aws/subnet-us-east-1a", {"cidr": "10.99.1.0/24"}),
        ("aws/endpoint", {"dns_name": "other.example.com"}),
        ("aws/cp-1", {"address": "10.99.1.9"}),
    ],
)
def test_a_change_that_aws_cannot_make_is_refused_without_aws(
    tmp_path: Path, step: str, change: dict
) -> None:
    cluster = load_project(tmp_path, spec="starter.yaml")
    operation = plan_steps(cluster)[step].read_operation()
    assert operation.compare_with(operation, cluster) == ()
    with pytest.raises(StepFailed, match="cannot"):
        replace(operation, **change).compare_with(operation, cluster)
