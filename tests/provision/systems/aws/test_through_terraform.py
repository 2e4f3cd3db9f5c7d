"""Applying the export with OpenTofu and the real provider creates the same emulated resources as a meshlab run."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fakes.awslab import Lab, Loop, refused
from meshlab.emulate.aws.rules.keys import OF_AWS
from meshlab.importers import import_design
from meshlab.live.target import Target
from meshlab.model import Disk, Firewall, FirewallRule, Topology
from meshlab.provision.bringup import plan_adoption
from meshlab.provision.export.files import AWS, OMNI, exported
from meshlab.provision.plan.draft import Mode
from meshlab.provision.state.records import Outcome
from support.opentofu import Tofu, needs_provider, needs_tofu
from support.provision.aws_account import Account, account, instant, steps
from support.provision.aws_designs import grouped
from support.provision.aws_records import kept_in
from support.provision.aws_scaling_groups import applied, instances, members

__all__ = ["account", "instant"]
pytestmark = [pytest.mark.vendor, needs_tofu, needs_provider]

GIB = 2**30
MIB = 2**20
JOIN = "apiVersion: v1alpha1\nkind: SideroLinkConfig\napiUrl: https://omni.example?jointoken=canary\n"


def sealed(cluster: Topology) -> Topology:
    """Return the cluster with KMS auto-unseal and restricted egress."""
    return kept_in(
        cluster.with_component(
            replace(cluster.workload("vault-server"), seal="awskms", image="openbao/openbao:2.6.2")
        )
    )


def uneven(cluster: Topology) -> Topology:
    """Return five Graviton nodes with different disks, one zone without public IPs, and unusual names and rules."""
    first, second, third = (replace(machine, instance_type="m7g.xlarge") for machine in cluster.control_plane)
    masters = (
        replace(first, disks=(Disk("xvda", 200 * GIB, "gp3", system=True, iops=6000, throughput=250 * MIB),)),
        replace(second, elastic_ip=False),
        replace(third, public_address=False, elastic_ip=False),
        replace(first, name="4th.master", address="10.20.1.12"),
        replace(
            second,
            name="master-5",
            address="10.20.2.12",
            disks=(Disk("xvda", 80 * GIB, "io2", system=True, iops=3000),),
        ),
    )
    names = tuple(item.name for item in masters)
    (firewall,) = cluster.of(Firewall)
    rules = (
        FirewallRule("udp", (51820, 51820), ("0.0.0.0/0", "::/0"), "für ${var.nothing}; it's said twice"),
        FirewallRule("tcp", (2379, 2381), (firewall.name,), "metrics " * 40),
    )
    groups = (replace(group, voters=names) for group in cluster.raft_groups)
    vault = replace(cluster.workload("vault-server"), machines=names, replicas=5)
    for part in (
        *masters,
        *groups,
        vault,
        replace(firewall, machines=names, rules=(*firewall.rules, *rules)),
    ):
        cluster = cluster.with_component(part)
    return cluster


DESIGNS = {"reference": lambda cluster: cluster, "sealed": sealed, "uneven": uneven}


def written(folder: Path, cluster: Topology, mode: Mode) -> None:
    (folder / AWS).write_text(exported(cluster, Target.live(), mode)[AWS])


def held(lab: Lab) -> dict[str, Any]:
    """Return every attribute of the cluster's resources, with ids replaced by names."""
    cluster_filter = {"Filters": [{"Name": "tag:meshlab:cluster", "Values": ["hybrid"]}]}
    ec2 = lab.ec2
    iam = lab.client("iam")
    kms = lab.client("kms")
    resources = {}
    names = {}
    for kind in (
        *("Vpc", "Subnet", "InternetGateway", "RouteTable"),
        *("SecurityGroup", "LaunchTemplate", "Instance", "Volume"),
    ):
        listing = ec2.get_paginator(f"describe{re.sub('(?=[A-Z])', '_', kind).lower()}s").paginate(
            **cluster_filter
        )
        for row in listing.search("Reservations[].Instances[]" if kind == "Instance" else f"{kind}s[]"):
            if row.get("State") != {"Code": 48, "Name": "terminated"}:
                name = f"{kind} {next(tag['Value'] for tag in row['Tags'] if tag['Key'] == 'Name')}"
                resource_id = row.get(f"{kind}Id") or row["GroupId"]
                names[resource_id] = name
                resources[name] = row | _attributes(ec2, kind, resource_id)
    for address in ec2.describe_addresses(**cluster_filter)["Addresses"]:
        names[address["AllocationId"]] = name = f"Address at {address['PrivateIpAddress']}"
        resources[name] = address
    route53 = lab.client("route53")
    for zone in route53.list_hosted_zones()["HostedZones"]:
        records = route53.list_resource_record_sets(HostedZoneId=zone["Id"])["ResourceRecordSets"]
        resources["Zone"] = [
            zone["Name"],
            zone["Config"],
            route53.get_hosted_zone(Id=zone["Id"])["VPCs"],
            records,
        ]
    key_ids = [item["KeyId"] for item in kms.list_keys()["Keys"] if item["KeyId"] != OF_AWS]
    for key in (kms.describe_key(KeyId=item)["KeyMetadata"] for item in key_ids):
        selector = {"KeyId": key["KeyId"]}
        names[key["KeyId"]] = key["Description"]
        if key["KeyState"] == "Enabled" and (tags := kms.list_resource_tags(**selector)["Tags"]):
            details = kms.get_key_rotation_status(**selector) | kms.list_aliases(**selector)
            resources[key["Description"]] = key | details | {"Tags": tags}
    for role in iam.list_roles()["Roles"]:
        selector = {"RoleName": role["RoleName"]}
        policies = [
            iam.get_role_policy(PolicyName=policy_name, **selector)
            for policy_name in iam.list_role_policies(**selector)["PolicyNames"]
        ]
        resources["Role"] = iam.get_role(**selector) | {"Policies": policies}
    for profile in iam.list_instance_profiles()["InstanceProfiles"]:
        resources["Profile"] = iam.get_instance_profile(InstanceProfileName=profile["InstanceProfileName"])
    normalized: dict[str, Any] = _plain(resources, names)
    return normalized


def _attributes(ec2: Any, kind: str, own: str) -> dict[str, Any]:
    """Return the attributes that listings omit."""
    if kind == "LaunchTemplate":
        return dict(ec2.describe_launch_template_versions(LaunchTemplateId=own, Versions=["$Default"]))
    if kind == "Vpc":
        return {
            name: ec2.describe_vpc_attribute(VpcId=own, Attribute=name)
            for name in ("enableDnsSupport", "enableDnsHostnames")
        }
    attributes = ("disableApiTermination", "disableApiStop", "instanceInitiatedShutdownBehavior", "userData")
    return {
        name: ec2.describe_instance_attribute(InstanceId=own, Attribute=name)
        for name in (attributes if kind == "Instance" else ())
    }


_DRAWN = re.compile(
    r"ResponseMetadata|ClientToken|MacAddress|\w*(Time|Date)|Public(Ip|IpAddress|DnsName)"
    r"|(Attachment|NetworkInterface|\w*Association|Role|InstanceProfile|)Id"
)
"""Attributes that differ between runs. Only their presence is compared."""


def _plain(value: Any, names: dict[str, str]) -> Any:
    if isinstance(value, dict):
        non_empty = {key: item for key, item in value.items() if item not in ("", False)}  # same as unset
        return {
            key: bool(item) if _DRAWN.fullmatch(key) else _plain(item, names)
            for key, item in non_empty.items()
        }
    if isinstance(value, list):
        # EC2 tags an instance with its launch template, which exported instances do not use.
        comparable = [item for item in value if "aws:ec2launchtemplate" not in str(item) or "Key" not in item]
        # Only meshlab's own calls set the owner id.
        comparable = [
            item for item in comparable if not (isinstance(item, dict) and "meshlab:owner" in item.values())
        ]
        return sorted(
            (_plain(item, names) for item in comparable), key=lambda item: json.dumps(item, sort_keys=True)
        )
    if isinstance(value, str):
        return re.sub(
            r"[\w-]+", lambda word: names.get(word[0], word[0]), value.partition(" meshlab:owner=")[0]
        )
    return value


def planned(cluster: Topology) -> list[Any]:
    """Return the comparable settings of the AWS steps, without descriptions."""

    def normalize(settings: Any) -> Any:
        rules = (*settings.get("rules", ()), *settings.get("egress", ()))
        flat_rules = {
            (rule["protocol"], rule["first"], rule["last"], peer) for rule in rules for peer in rule["peers"]
        }
        return {key: item for key, item in settings.items() if key not in ("zones", "egress")} | {
            "rules": flat_rules
        }

    cluster = replace(cluster, networks=replace(cluster.networks, endpoint=""))  # Omni supplies the endpoint
    return sorted((step.id, normalize(step.settings)) for step in steps(cluster, Target.live(), "bring-up"))


@pytest.mark.parametrize("design", ["sealed", "uneven"])
def test_terraform_makes_what_a_run_makes_and_leaves_nothing(
    design: str, account: Account, loop: Loop, cluster: Topology, tmp_path: Path
) -> None:
    cluster = DESIGNS[design](cluster)
    lab = Lab(account.cloud, loop.run)
    tofu = Tofu(tmp_path / "terraform", account.cloud)
    written(tofu.folder, cluster, "direct")

    tofu("apply", "-auto-approve")

    tofu("plan", "-detailed-exitcode")
    by_terraform = held(lab)
    again = account.compared(account.plan(cluster))
    assert again.empty, again.reasons
    assert "lifecycle.prevent_destroy" in tofu.run("destroy", "-auto-approve", "-refresh=false").stderr

    configuration = json.loads((tofu.folder / AWS).read_text())
    for named in configuration["resource"].values():
        for item in named.values():
            item.pop("lifecycle", None)
    (tofu.folder / AWS).write_text(json.dumps(configuration))
    for item in account.cloud.instances.all():
        assert refused(lab.ec2.terminate_instances, InstanceIds=[item.id]) == "OperationNotPermitted"
        lab.ec2.modify_instance_attribute(InstanceId=item.id, DisableApiTermination={"Value": False})
    tofu("destroy", "-auto-approve", "-refresh=false")
    assert held(lab) == {}
    assert not lab.ec2.describe_network_interfaces()["NetworkInterfaces"]
    assert not lab.ec2.describe_volumes()["Volumes"]

    assert account.carry(account.plan(cluster)) is Outcome.DONE
    account.ours("instance")
    assert held(lab) == by_terraform


@pytest.mark.parametrize("design", ["reference", "uneven"])
def test_plan_and_state_of_the_export_are_read_back_as_the_same_design(
    design: str, account: Account, cluster: Topology, tmp_path: Path
) -> None:
    cluster = DESIGNS[design](cluster)
    tofu = Tofu(tmp_path / "terraform", account.cloud, join_config=JOIN)
    written(tofu.folder, cluster, "omni")
    (tmp_path / OMNI).write_text(exported(cluster, Target.live(), "omni")[OMNI])
    tofu("plan", "-out=planned")
    (tmp_path / "plan.json").write_text(tofu("show", "-json", "planned"))
    tofu("apply", "planned")
    (tmp_path / "state.json").write_text(tofu("show", "-json"))
    assert {item.user_data.decode() for item in account.cloud.instances.all()} == {JOIN}
    for file in (AWS, "../plan.json", "../state.json", "terraform.tfstate"):
        imported = import_design(tmp_path / OMNI, tofu.folder / file).topology
        assert planned(imported) == planned(cluster), file
        assert "canary" not in repr(imported)


def test_apply_fills_exported_groups_and_terraform_sees_no_drift(instant, cluster, tmp_path):
    """Without emulated read lag: the provider does not retry calls on a new group."""
    cluster = grouped(cluster)
    tofu = Tofu(tmp_path / "terraform", instant.cloud)
    written(tofu.folder, cluster, "direct")
    tofu("apply", "-auto-approve")
    before = instances(instant)
    assert members(instant) == {group: [] for group in before}

    assert instant.carry(plan_adoption(cluster, instant.target)) is Outcome.DONE
    assert applied(instant, cluster, 1) == {f"aws/group/{item.name}" for item in cluster.control_plane}

    assert members(instant) == instances(instant) == before
    tofu("plan", "-detailed-exitcode")
