"""Elastic IPs and the endpoint's private DNS zone, against the AWS emulator."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from meshlab.live.aws import compute, names, network
from meshlab.live.aws.session import AwsSession
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.components import LoadBalancer
from meshlab.model.spec import data_file, parse
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.draft import Draft, Mode
from meshlab.provision.plan.plan import Action
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws import preflight
from meshlab.provision.systems.aws.addresses import ENDPOINT, ElasticAddress, leaves_name_step
from meshlab.provision.systems.aws.steps import policy
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Result
from support.clock import until
from support.message_values import values
from support.provision.aws_account import Account, account

__all__ = ["account"]
NAME = "kubernetes.hybrid.internal"
MASTERS = ("10.20.1.11", "10.20.2.11", "10.20.3.11")


def resolves_to(account: Account) -> dict[str, list[str]]:
    with account.connections() as connections:
        zones = names.private_zones(connections.aws)
        return {
            record.name: sorted(record.values)
            for zone in zones
            for record in names.records(connections.aws, zone.id)
        }


def test_the_endpoints_name_leads_to_the_masters_that_the_spec_has(
    account: Account, cluster: Topology
) -> None:
    assert account.carry(account.plan(cluster, only=ENDPOINT)) is Outcome.DONE
    assert resolves_to(account) == {NAME: list(MASTERS)}
    moved = cluster.with_component(replace(cluster.machine("master-3"), address="10.20.3.12"))

    plan = account.compared(account.plan(moved, only=ENDPOINT, serial=1))

    assert [step.id for step in plan.changes] == [ENDPOINT]
    assert account.carry(plan) is Outcome.DONE
    assert resolves_to(account) == {NAME: [*MASTERS[:2], "10.20.3.12"]}


def test_a_master_that_is_retired_is_taken_out_of_the_name(account: Account, cluster: Topology) -> None:
    draft = Draft(cluster, account.target, mode="direct")
    leaves_name_step(draft, cluster.machine("master-3"), MASTERS[:2])
    leaving = replace(account.plan(cluster), steps=tuple(draft.steps))
    assert account.carry(leaving) is Outcome.DONE and resolves_to(account) == {}
    assert account.carry(account.plan(cluster, only=ENDPOINT, serial=1)) is Outcome.DONE
    account.cloud.caller.policy = policy(leaving, "us-east-1")

    assert account.carry(replace(leaving, serial=2)) is Outcome.DONE, account.said

    assert resolves_to(account) == {NAME: list(MASTERS[:2])}


def test_a_zone_that_somebody_made_for_that_name_is_left_as_it_is(
    account: Account, cluster: Topology
) -> None:
    assert account.carry(account.plan(cluster, only="aws/vpc-dns")) is Outcome.DONE
    with account.connections() as connections:
        zone = names.create_zone(connections.aws, NAME, account.ours("vpc")[0].id, "mine", token="theirs")
        names.point(connections.aws, zone, ["10.20.9.9"])

    assert account.carry(account.plan(cluster, only=ENDPOINT, serial=1)) is Outcome.DONE
    assert (
        account.carry(account.plan(cluster, "destroy", only=f"remove/{ENDPOINT}", serial=2)) is Outcome.DONE
    )

    assert resolves_to(account) == {NAME: ["10.20.9.9"]}


def test_records_of_others_in_our_zone_are_named_and_not_destroyed(
    account: Account, cluster: Topology
) -> None:
    assert account.carry(account.plan(cluster, only=ENDPOINT)) is Outcome.DONE
    with account.connections() as connections:
        (zone,) = names.private_zones(connections.aws)
        names.point(connections.aws, replace(zone, name=f"grafana.{NAME}"), ["10.20.9.9"])

    outcome = account.carry(account.plan(cluster, "destroy", only=f"remove/{ENDPOINT}", serial=1))

    assert (outcome, f"A grafana.{NAME}" in account.said) == (Outcome.NEEDS_YOU, True)
    assert set(resolves_to(account)) == {NAME, f"grafana.{NAME}"}


@pytest.mark.parametrize(
    ("endpoint", "mode", "balancer", "has_zone"),
    [
        (f"https://{NAME}:6443", "direct", "dns", True),
        (f"https://{NAME}:6443", "direct", "haproxy", False),
        (f"https://{NAME}:6443", "omni", "", False),
        ("https://10.20.1.11:6443", "direct", "", False),
        ("https://master-1.example.net:6443", "direct", "", False),
        ("https://api-123.elb.us-east-1.amazonaws.com:6443", "direct", "", False),
        ("", "direct", "", False),
    ],
)
def test_a_zone_is_made_only_for_a_name_that_nothing_else_answers_for(
    cluster: Topology, target: Target, endpoint: str, mode: Mode, balancer: str, has_zone: bool
) -> None:
    cluster = replace(cluster, networks=replace(cluster.networks, endpoint=endpoint))
    if balancer:
        cluster = cluster.with_component(
            LoadBalancer(name="front", technology=balancer, targets=("master-1",))
        )
    plan = plan_bringup(cluster, target, mode, looked=False)
    assert (ENDPOINT in {step.id for step in plan}) == has_zone


def test_a_master_that_is_replaced_has_the_address_of_the_one_before(
    account: Account, cluster: Topology
) -> None:
    assert account.carry(account.plan(cluster)) is Outcome.DONE
    before = {resource.private_ip: resource for resource in account.ours("instance")}
    assert {resource.public_ip for resource in before.values()} == {
        resource.public_ip for resource in account.ours("elastic-ip")
    }
    with account.connections() as connections:
        compute.set_termination_protection(connections.aws, before[MASTERS[1]].id, False)
        compute.terminate(connections.aws, before[MASTERS[1]].id)
    until(lambda: len(account.ours("instance")) == 2, "the instance to end")

    plan = account.compared(account.plan(cluster, serial=1))

    assert {step.id: plan.actions[step.id] for step in plan.changes} == {
        "aws/master-2": Action.CREATE,
        "aws/running": Action.WAIT,
        "aws/address-master-2": Action.CHANGE,
    }
    assert account.carry(plan) is Outcome.DONE
    after = {resource.private_ip: resource.public_ip for resource in account.ours("instance")}
    assert after == {address: resource.public_ip for address, resource in before.items()}


@pytest.mark.long
def test_who_gives_running_masters_fixed_addresses_is_told_what_they_lose(
    account: Account, cluster: Topology
) -> None:
    without_elastic_ips = cluster
    for master in cluster.control_plane:
        without_elastic_ips = without_elastic_ips.with_component(replace(master, elastic_ip=False))
    assert account.carry(account.plan(without_elastic_ips)) is Outcome.DONE
    first = next(resource for resource in account.ours("instance") if resource.private_ip == MASTERS[0])

    plan = account.compared(account.plan(cluster, serial=1))

    assert plan.reasons["aws/address-master-1"].startswith(f"replaces public IP {first.public_ip};")
    assert account.carry(plan) is Outcome.DONE
    assert account.carry(account.plan(without_elastic_ips, "destroy", serial=2)) is Outcome.DONE, (
        "destroy must also release addresses that are no longer in the spec"
    )
    assert account.ours("elastic-ip") == []


@pytest.mark.long
def test_our_own_addresses_do_not_count_twice_against_the_quota_for_one_stale_read(
    account: Account, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert account.carry(account.plan(cluster)) is Outcome.DONE
    assert len(account.ours("elastic-ip")) == 3
    monkeypatch.setattr(preflight, "ours", lambda *_: [])

    assert account.compared(account.plan(cluster, only="aws/preflight")).empty


def test_an_address_that_a_failed_attempt_has_made_is_not_made_again_for_one_stale_read(
    account: Account, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The probe after the failure sees the address and does not wait, but the retry's own read misses it."""
    make = ElasticAddress.make
    find_all = ElasticAddress.find_all
    stale: set[str] = set()

    def create_with_stale_read(self: ElasticAddress, context: Context, aws: AwsSession) -> Result:
        stale.add(self.step.id)
        return make(self, context, aws)

    def find_unless_stale(self: ElasticAddress, context: Context) -> list[Any]:
        if self.step.id in stale:
            stale.remove(self.step.id)
            return []
        return find_all(self, context)

    monkeypatch.setattr(ElasticAddress, "make", create_with_stale_read)
    monkeypatch.setattr(ElasticAddress, "find_all", find_unless_stale)
    account.cloud.faults.error_before_commit("AssociateAddress")

    assert account.carry(account.plan(cluster)) is Outcome.DONE

    assert len(account.ours("elastic-ip")) == len(MASTERS)


def test_too_few_addresses_are_said_before_anything_is_made(account: Account, cluster: Topology) -> None:
    with account.connections() as connections:
        for _ in range(3):
            network.allocate_address(connections.aws, {"of": "others"})
    account.ours("vpc")

    assert account.carry(account.plan(cluster)) is Outcome.FAILED

    assert values(account.said)[-4:] == ["3", "3", "5", "L-0263D0A3"]
    assert account.ours("vpc") == []


def test_an_elastic_ip_without_a_public_address_is_a_mistake_in_the_spec() -> None:
    text = data_file("reference.yaml").read_text().replace("public-address: true", "public-address: false")
    with pytest.raises(InputError, match="master-1 has an Elastic IP"):
        parse(text)
