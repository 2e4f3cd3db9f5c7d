"""Elastic IPs and the endpoint's private DNS zone, against the AWS emulator."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from meshlab.live.aws import compute, dns, network
from meshlab.live.aws.session import AwsSession
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.components import LoadBalancer
from meshlab.model.spec import data_file, parse
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import Mode, PlanBuilder
from meshlab.provision.plan.outcome import Result
from meshlab.provision.plan.plan import Action
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws import preflight
from meshlab.provision.systems.aws.addresses import ENDPOINT_STEP_ID, ElasticAddress, add_dns_removal_step
from meshlab.provision.systems.aws.steps import build_plan_policy
from meshlab.provision.systems.context import OperationContext
from support.clock import until
from support.message_values import extract_values
from support.provision.aws_account import EmulatedAccount, account

__all__ = ["account"]
NAME = "kubernetes.hybrid.internal"
MASTERS = ("10.20.1.11", "10.20.2.11", "10.20.3.11")


def get_dns_records(account: EmulatedAccount) -> dict[str, list[str]]:
    with account.connections() as connections:
        zones = dns.list_private_zones(connections.aws)
        return {
            record.name: sorted(record.values)
            for zone in zones
            for record in dns.list_records(connections.aws, zone.id)
        }


def test_endpoint_resolves_to_control_plane(account: EmulatedAccount, cluster: Topology) -> None:
    assert account.execute(account.plan(cluster, only=ENDPOINT_STEP_ID)) is Outcome.DONE
    assert get_dns_records(account) == {NAME: list(MASTERS)}
    moved = cluster.with_component(replace(cluster.machine("master-3"), address="10.20.3.12"))

    plan = account.compare_plan(account.plan(moved, only=ENDPOINT_STEP_ID, serial=1))

    assert [step.id for step in plan.changes] == [ENDPOINT_STEP_ID]
    assert account.execute(plan) is Outcome.DONE
    assert get_dns_records(account) == {NAME: [*MASTERS[:2], "10.20.3.12"]}


def test_retired_node_is_removed_from_dns(account: EmulatedAccount, cluster: Topology) -> None:
    draft = PlanBuilder(cluster, account.target, mode="direct")
    add_dns_removal_step(draft, cluster.machine("master-3"), MASTERS[:2])
    leaving = replace(account.plan(cluster), steps=tuple(draft.steps))
    assert account.execute(leaving) is Outcome.DONE and get_dns_records(account) == {}
    assert account.execute(account.plan(cluster, only=ENDPOINT_STEP_ID, serial=1)) is Outcome.DONE
    account.cloud.caller.policy = build_plan_policy(leaving, "us-east-1")

    assert account.execute(replace(leaving, serial=2)) is Outcome.DONE, account.last_run_message

    assert get_dns_records(account) == {NAME: list(MASTERS[:2])}


def test_foreign_zone_is_left_alone(account: EmulatedAccount, cluster: Topology) -> None:
    assert account.execute(account.plan(cluster, only="aws/vpc-dns")) is Outcome.DONE
    with account.connections() as connections:
        zone = dns.create_zone(
            connections.aws, NAME, account.find_resources("vpc")[0].id, "mine", token="theirs"
        )
        dns.set_apex_addresses(connections.aws, zone, ["10.20.9.9"])

    assert account.execute(account.plan(cluster, only=ENDPOINT_STEP_ID, serial=1)) is Outcome.DONE
    assert (
        account.execute(account.plan(cluster, "destroy", only=f"remove/{ENDPOINT_STEP_ID}", serial=2))
        is Outcome.DONE
    )

    assert get_dns_records(account) == {NAME: ["10.20.9.9"]}


def test_foreign_records_block_zone_deletion(account: EmulatedAccount, cluster: Topology) -> None:
    assert account.execute(account.plan(cluster, only=ENDPOINT_STEP_ID)) is Outcome.DONE
    with account.connections() as connections:
        (zone,) = dns.list_private_zones(connections.aws)
        dns.set_apex_addresses(connections.aws, replace(zone, name=f"grafana.{NAME}"), ["10.20.9.9"])

    outcome = account.execute(account.plan(cluster, "destroy", only=f"remove/{ENDPOINT_STEP_ID}", serial=1))

    assert (outcome, f"A grafana.{NAME}" in account.last_run_message) == (Outcome.NEEDS_YOU, True)
    assert set(get_dns_records(account)) == {NAME, f"grafana.{NAME}"}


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
def test_zone_is_created_only_when_needed(
    cluster: Topology, target: Target, endpoint: str, mode: Mode, balancer: str, has_zone: bool
) -> None:
    cluster = replace(cluster, networks=replace(cluster.networks, endpoint=endpoint))
    if balancer:
        cluster = cluster.with_component(
            LoadBalancer(name="front", technology=balancer, targets=("master-1",))
        )
    plan = plan_bringup(cluster, target, mode, compare_live=False)
    assert (ENDPOINT_STEP_ID in {step.id for step in plan}) == has_zone


def test_replacement_instance_keeps_elastic_ip(account: EmulatedAccount, cluster: Topology) -> None:
    assert account.execute(account.plan(cluster)) is Outcome.DONE
    before = {resource.private_ip: resource for resource in account.find_resources("instance")}
    assert {resource.public_ip for resource in before.values()} == {
        resource.public_ip for resource in account.find_resources("elastic-ip")
    }
    with account.connections() as connections:
        compute.set_termination_protection(connections.aws, before[MASTERS[1]].id, False)
        compute.terminate(connections.aws, before[MASTERS[1]].id)
    until(lambda: len(account.find_resources("instance")) == 2, "the instance to end")

    plan = account.compare_plan(account.plan(cluster, serial=1))

    assert {step.id: plan.actions[step.id] for step in plan.changes} == {
        "aws/master-2": Action.CREATE,
        "aws/running": Action.WAIT,
        "aws/address-master-2": Action.CHANGE,
    }
    assert account.execute(plan) is Outcome.DONE
    after = {resource.private_ip: resource.public_ip for resource in account.find_resources("instance")}
    assert after == {address: resource.public_ip for address, resource in before.items()}


@pytest.mark.long
def test_adding_elastic_ips_warns_of_address_change(account: EmulatedAccount, cluster: Topology) -> None:
    without_elastic_ips = cluster
    for master in cluster.control_plane:
        without_elastic_ips = without_elastic_ips.with_component(replace(master, elastic_ip=False))
    assert account.execute(account.plan(without_elastic_ips)) is Outcome.DONE
    first = next(
        resource for resource in account.find_resources("instance") if resource.private_ip == MASTERS[0]
    )

    plan = account.compare_plan(account.plan(cluster, serial=1))

    assert plan.reasons["aws/address-master-1"].startswith(f"replaces public IP {first.public_ip};")
    assert account.execute(plan) is Outcome.DONE
    assert account.execute(account.plan(without_elastic_ips, "destroy", serial=2)) is Outcome.DONE, (
        "destroy must also release addresses that are no longer in the spec"
    )
    assert account.find_resources("elastic-ip") == []


@pytest.mark.long
def test_stale_read_does_not_double_count_quota(
    account: EmulatedAccount, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert account.execute(account.plan(cluster)) is Outcome.DONE
    assert len(account.find_resources("elastic-ip")) == 3
    monkeypatch.setattr(preflight, "find_cluster_resources", lambda *_: [])

    assert account.compare_plan(account.plan(cluster, only="aws/preflight")).empty


def test_stale_read_does_not_duplicate_elastic_ip(
    account: EmulatedAccount, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The probe after the failure sees the address and does not wait, but the retry's own read misses it."""
    make = ElasticAddress.create_or_update
    find_all = ElasticAddress.find_all
    stale: set[str] = set()

    def create_with_stale_read(self: ElasticAddress, context: OperationContext, aws: AwsSession) -> Result:
        stale.add(self.step.id)
        return make(self, context, aws)

    def find_unless_stale(self: ElasticAddress, context: OperationContext) -> list[Any]:
        if self.step.id in stale:
            stale.remove(self.step.id)
            return []
        return find_all(self, context)

    monkeypatch.setattr(ElasticAddress, "create_or_update", create_with_stale_read)
    monkeypatch.setattr(ElasticAddress, "find_all", find_unless_stale)
    account.cloud.faults.error_before_commit("AssociateAddress")

    assert account.execute(account.plan(cluster)) is Outcome.DONE

    assert len(account.find_resources("elastic-ip")) == len(MASTERS)


def test_address_quota_fails_before_creation(account: EmulatedAccount, cluster: Topology) -> None:
    with account.connections() as connections:
        for _ in range(3):
            network.allocate_address(connections.aws, {"of": "others"})
    account.find_resources("vpc")

    assert account.execute(account.plan(cluster)) is Outcome.FAILED

    assert extract_values(account.last_run_message)[-4:] == ["3", "3", "5", "L-0263D0A3"]
    assert account.find_resources("vpc") == []


def test_elastic_ip_requires_public_address() -> None:
    text = data_file("reference.yaml").read_text().replace("public-address: true", "public-address: false")
    with pytest.raises(InputError, match="master-1 has an Elastic IP"):
        parse(text)
