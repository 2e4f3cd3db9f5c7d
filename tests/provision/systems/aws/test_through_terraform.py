"""Applying the export with OpenTofu and the real provider creates the same emulated resources as a meshlab run."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fakes.awslab import AwsLab, BackgroundLoop, expect_error_code
from meshlab.emulate.aws.rules.keys import AWS_MANAGED_KEY_ID
from meshlab.importers import import_design
from meshlab.live.target import Target
from meshlab.model import Disk, Firewall, FirewallRule, Topology
from meshlab.provision.bringup import plan_adoption
from meshlab.provision.export.files import TERRAFORM_FILE
from meshlab.provision.plan.builder import Mode
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.omni.exporting import OMNI_TEMPLATE_FILE
from support.exports import export_files
from support.opentofu import Tofu, needs_provider, needs_tofu
from support.provision.aws_account import EmulatedAccount, account, build_aws_steps, instant
from support.provision.aws_designs import with_scaling_groups
from support.provision.aws_egress import with_egress_rules
from support.provision.aws_scaling_groups import apply_changes, get_group_members, get_instances_by_group

__all__ = ["account", "instant"]
pytestmark = [pytest.mark.vendor, needs_tofu, needs_provider]

GIB = 2**30
MIB = 2**20
JOIN = "apiVersion: v1alpha1\nkind: SideroLinkConfig\napiUrl: https://omni.example?jointoken=canary\n"


def with_kms_seal(cluster: Topology) -> Topology:
    """Return the cluster with KMS auto-unseal and restricted egress."""
    return with_egress_rules(
        cluster.with_component(
            replace(cluster.workload("vault-server"), seal="awskms", image="openbao/openbao:2.6.2")
        )
    )


def with_irregular_nodes(cluster: Topology) -> Topology:
    """Return five Graviton nodes with different disks, two without Elastic IPs, and unusual names and rules."""
    first, second, third = (replace(machine, instance_type="m7g.xlarge") for machine in cluster.control_plane)
    masters = (
        replace(first, disks=(Disk("xvda", 200 * GIB, "gp3", system=True, iops=6000, throughput=250 * MIB),)),
        replace(second, elastic_ip=False),
        replace(third, elastic_ip=False),
        replace(first, name="4th.master", address="10.20.1.12"),
        replace(
            second,
            name="master-5",
            address="10.20.2.12",
            disks=(Disk("xvda", 80 * GIB, "io2", system=True, iops=3000),),
        ),
    )
    names = tuple(item.name for item in masters)
    (firewall,) = cluster.get_components(Firewall)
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


DESIGNS = {"reference": lambda cluster: cluster, "sealed": with_kms_seal, "uneven": with_irregular_nodes}


def write_export(folder: Path, cluster: Topology, mode: Mode) -> None:
    (folder / TERRAFORM_FILE).write_text(export_files(cluster, Target.live(), mode)[TERRAFORM_FILE])


def snapshot_account(lab: AwsLab) -> dict[str, Any]:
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
                resources[name] = row | _fetch_extra_attributes(ec2, kind, resource_id)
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
    key_ids = [item["KeyId"] for item in kms.list_keys()["Keys"] if item["KeyId"] != AWS_MANAGED_KEY_ID]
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
    normalized: dict[str, Any] = _normalize(resources, names)
    return normalized


def _fetch_extra_attributes(ec2: Any, kind: str, resource_id: str) -> dict[str, Any]:
    """Return the attributes that listings omit."""
    if kind == "LaunchTemplate":
        return dict(
            ec2.describe_launch_template_versions(LaunchTemplateId=resource_id, Versions=["$Default"])
        )
    if kind == "Vpc":
        return {
            name: ec2.describe_vpc_attribute(VpcId=resource_id, Attribute=name)
            for name in ("enableDnsSupport", "enableDnsHostnames")
        }
    attributes = ("disableApiTermination", "disableApiStop", "instanceInitiatedShutdownBehavior", "userData")
    return {
        name: ec2.describe_instance_attribute(InstanceId=resource_id, Attribute=name)
        for name in (attributes if kind == "Instance" else ())
    }


_VOLATILE_KEY_PATTERN = re.compile(
    r"ResponseMetadata|ClientToken|MacAddress|\w*(Time|Date)|Public(Ip|IpAddress|DnsName)"
    r"|(Attachment|NetworkInterface|\w*Association|Role|InstanceProfile|)Id"
)
"""Attributes that differ between runs. Only their presence is compared."""


def _normalize(value: Any, names: dict[str, str]) -> Any:
    if isinstance(value, dict):
        non_empty = {key: item for key, item in value.items() if item not in ("", False)}  # same as unset
        return {
            key: bool(item) if _VOLATILE_KEY_PATTERN.fullmatch(key) else _normalize(item, names)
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
            (_normalize(item, names) for item in comparable),
            key=lambda item: json.dumps(item, sort_keys=True),
        )
    if isinstance(value, str):
        return re.sub(
            r"[\w-]+", lambda word: names.get(word[0], word[0]), value.partition(" meshlab:owner=")[0]
        )
    return value


def summarize_aws_steps(cluster: Topology) -> list[Any]:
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
    return sorted(
        (step.id, normalize(step.settings)) for step in build_aws_steps(cluster, Target.live(), "bring-up")
    )


@pytest.mark.parametrize("design", ["sealed", "uneven"])
def test_terraform_matches_run_and_destroys_cleanly(
    design: str, account: EmulatedAccount, loop: BackgroundLoop, cluster: Topology, tmp_path: Path
) -> None:
    cluster = DESIGNS[design](cluster)
    lab = AwsLab(account.cloud, loop.run)
    tofu = Tofu(tmp_path / "terraform", account.cloud)
    write_export(tofu.folder, cluster, "direct")

    tofu("apply", "-auto-approve")

    tofu("plan", "-detailed-exitcode")
    by_terraform = snapshot_account(lab)
    again = account.compare_plan(account.plan(cluster))
    assert again.empty, again.reasons
    assert "lifecycle.prevent_destroy" in tofu.run("destroy", "-auto-approve", "-refresh=false").stderr

    configuration = json.loads((tofu.folder / TERRAFORM_FILE).read_text())
    for named in configuration["resource"].values():
        for item in named.values():
            item.pop("lifecycle", None)
    (tofu.folder / TERRAFORM_FILE).write_text(json.dumps(configuration))
    for item in account.cloud.instances.all():
        assert (
            expect_error_code(lab.ec2.terminate_instances, InstanceIds=[item.id]) == "OperationNotPermitted"
        )
        lab.ec2.modify_instance_attribute(InstanceId=item.id, DisableApiTermination={"Value": False})
    tofu("destroy", "-auto-approve", "-refresh=false")
    assert snapshot_account(lab) == {}
    assert not lab.ec2.describe_network_interfaces()["NetworkInterfaces"]
    assert not lab.ec2.describe_volumes()["Volumes"]

    assert account.execute(account.plan(cluster)) is Outcome.DONE
    account.find_resources("instance")
    assert snapshot_account(lab) == by_terraform


@pytest.mark.parametrize("design", ["reference", "uneven"])
def test_terraform_plan_and_state_round_trip(
    design: str, account: EmulatedAccount, cluster: Topology, tmp_path: Path
) -> None:
    cluster = DESIGNS[design](cluster)
    tofu = Tofu(tmp_path / "terraform", account.cloud, join_config=JOIN)
    write_export(tofu.folder, cluster, "omni")
    (tmp_path / OMNI_TEMPLATE_FILE).write_text(
        export_files(cluster, Target.live(), "omni")[OMNI_TEMPLATE_FILE]
    )
    tofu("plan", "-out=planned")
    (tmp_path / "plan.json").write_text(tofu("show", "-json", "planned"))
    tofu("apply", "planned")
    (tmp_path / "state.json").write_text(tofu("show", "-json"))
    assert {item.user_data.decode() for item in account.cloud.instances.all()} == {JOIN}
    for file in (TERRAFORM_FILE, "../plan.json", "../state.json", "terraform.tfstate"):
        imported = import_design(tmp_path / OMNI_TEMPLATE_FILE, tofu.folder / file).topology
        assert summarize_aws_steps(imported) == summarize_aws_steps(cluster), file
        assert "canary" not in repr(imported)


def test_terraform_stops_at_another_zone_id(
    account: EmulatedAccount, cluster: Topology, tmp_path: Path
) -> None:
    tofu = Tofu(tmp_path / "terraform", account.cloud)
    write_export(
        tofu.folder, cluster.with_component(replace(cluster["us-east-1a"], zone_id="use1-az4")), "direct"
    )
    result = tofu.run("plan")
    assert result.returncode == 1 and "us-east-1a does not have zone ID use1-az4" in result.stderr


def test_apply_fills_exported_groups_and_terraform_sees_no_drift(instant, cluster, tmp_path):
    """Without emulated read lag: the provider does not retry calls on a new group."""
    cluster = with_scaling_groups(cluster)
    tofu = Tofu(tmp_path / "terraform", instant.cloud)
    write_export(tofu.folder, cluster, "direct")
    tofu("apply", "-auto-approve")
    before = get_instances_by_group(instant)
    assert get_group_members(instant) == {group: [] for group in before}

    assert instant.execute(plan_adoption(cluster, instant.target)) is Outcome.DONE
    assert apply_changes(instant, cluster, 1) == {f"aws/group/{item.name}" for item in cluster.control_plane}

    assert get_group_members(instant) == get_instances_by_group(instant) == before
    tofu("plan", "-detailed-exitcode")
