"""OpenTofu and the real provider carry the export out on the emulated cloud: they make what a run makes."""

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
    """Vault unseals itself by KMS, and the masters may call only some ports."""
    return kept_in(
        cluster.with_component(
            replace(cluster.workload("vault-server"), seal="awskms", image="openbao/openbao:2.6.2")
        )
    )


def uneven(cluster: Topology) -> Topology:
    """Five masters on Graviton with disks of their own, one zone without public addresses, odd names and rules."""
    first, second, third = (replace(m, instance_type="m7g.xlarge") for m in cluster.control_plane)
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
    names = tuple(one.name for one in masters)
    (wall,) = cluster.of(Firewall)
    rules = (
        FirewallRule("udp", (51820, 51820), ("0.0.0.0/0", "::/0"), "für ${var.nothing}; it's said twice"),
        FirewallRule("tcp", (2379, 2381), (wall.name,), "metrics " * 40),
    )
    groups = (replace(group, voters=names) for group in cluster.raft_groups)
    vault = replace(cluster.workload("vault-server"), machines=names, replicas=5)
    for part in (*masters, *groups, vault, replace(wall, machines=names, rules=(*wall.rules, *rules))):
        cluster = cluster.with_component(part)
    return cluster


DESIGNS = {"reference": lambda cluster: cluster, "sealed": sealed, "uneven": uneven}


def written(folder: Path, cluster: Topology, mode: Mode) -> None:
    (folder / AWS).write_text(exported(cluster, Target.live(), mode)[AWS])


def held(lab: Lab) -> dict[str, Any]:
    """Gives all that the account holds of the cluster, attribute by attribute, with names in the place of ids."""
    ours = {"Filters": [{"Name": "tag:meshlab:cluster", "Values": ["hybrid"]}]}
    ec2 = lab.ec2
    iam = lab.client("iam")
    kms = lab.client("kms")
    found = {}
    names = {}
    for kind in (
        *("Vpc", "Subnet", "InternetGateway", "RouteTable"),
        *("SecurityGroup", "LaunchTemplate", "Instance", "Volume"),
    ):
        listing = ec2.get_paginator(f"describe{re.sub('(?=[A-Z])', '_', kind).lower()}s").paginate(**ours)
        for row in listing.search("Reservations[].Instances[]" if kind == "Instance" else f"{kind}s[]"):
            if row.get("State") != {"Code": 48, "Name": "terminated"}:
                name = f"{kind} {next(tag['Value'] for tag in row['Tags'] if tag['Key'] == 'Name')}"
                names[own := row.get(f"{kind}Id") or row["GroupId"]] = name
                found[name] = row | _attributes(ec2, kind, own)
    for address in ec2.describe_addresses(**ours)["Addresses"]:
        names[address["AllocationId"]] = name = f"Address at {address['PrivateIpAddress']}"
        found[name] = address
    route53 = lab.client("route53")
    for zone in route53.list_hosted_zones()["HostedZones"]:
        records = route53.list_resource_record_sets(HostedZoneId=zone["Id"])["ResourceRecordSets"]
        found["Zone"] = [
            zone["Name"],
            zone["Config"],
            route53.get_hosted_zone(Id=zone["Id"])["VPCs"],
            records,
        ]
    made = [one["KeyId"] for one in kms.list_keys()["Keys"] if one["KeyId"] != OF_AWS]
    for key in (kms.describe_key(KeyId=one)["KeyMetadata"] for one in made):
        own = {"KeyId": key["KeyId"]}
        names[key["KeyId"]] = key["Description"]
        if key["KeyState"] == "Enabled" and (tags := kms.list_resource_tags(**own)["Tags"]):
            more = kms.get_key_rotation_status(**own) | kms.list_aliases(**own)
            found[key["Description"]] = key | more | {"Tags": tags}
    for role in iam.list_roles()["Roles"]:
        own = {"RoleName": role["RoleName"]}
        policies = [
            iam.get_role_policy(PolicyName=n, **own) for n in iam.list_role_policies(**own)["PolicyNames"]
        ]
        found["Role"] = iam.get_role(**own) | {"Policies": policies}
    for profile in iam.list_instance_profiles()["InstanceProfiles"]:
        found["Profile"] = iam.get_instance_profile(InstanceProfileName=profile["InstanceProfileName"])
    plain: dict[str, Any] = _plain(found, names)
    return plain


def _attributes(ec2: Any, kind: str, own: str) -> dict[str, Any]:
    """What no listing has."""
    if kind == "LaunchTemplate":
        return dict(ec2.describe_launch_template_versions(LaunchTemplateId=own, Versions=["$Default"]))
    if kind == "Vpc":
        return {
            name: ec2.describe_vpc_attribute(VpcId=own, Attribute=name)
            for name in ("enableDnsSupport", "enableDnsHostnames")
        }
    asked = ("disableApiTermination", "disableApiStop", "instanceInitiatedShutdownBehavior", "userData")
    return {
        name: ec2.describe_instance_attribute(InstanceId=own, Attribute=name)
        for name in (asked if kind == "Instance" else ())
    }


_DRAWN = re.compile(
    r"ResponseMetadata|ClientToken|MacAddress|\w*(Time|Date)|Public(Ip|IpAddress|DnsName)"
    r"|(Attachment|NetworkInterface|\w*Association|Role|InstanceProfile|)Id"
)
"""What is another each time: only that it is there counts."""


def _plain(value: Any, names: dict[str, str]) -> Any:
    if isinstance(value, dict):
        said = {key: one for key, one in value.items() if one not in ("", False)}  # as good as not said
        return {k: bool(one) if _DRAWN.fullmatch(k) else _plain(one, names) for k, one in said.items()}
    if isinstance(value, list):
        # EC2 notes on an instance which template it came from; the export's come from none.
        told = [one for one in value if "aws:ec2launchtemplate" not in str(one) or "Key" not in one]
        # Only meshlab's own calls set the owner id.
        told = [one for one in told if not (isinstance(one, dict) and "meshlab:owner" in one.values())]
        return sorted((_plain(one, names) for one in told), key=lambda one: json.dumps(one, sort_keys=True))
    if isinstance(value, str):
        return re.sub(
            r"[\w-]+", lambda word: names.get(word[0], word[0]), value.partition(" meshlab:owner=")[0]
        )
    return value


def planned(cluster: Topology) -> list[Any]:
    """Gives what a plan would make on AWS, without the words that explain it."""

    def of(settings: Any) -> Any:
        rules = (*settings.get("rules", ()), *settings.get("egress", ()))
        single = {(r["protocol"], r["first"], r["last"], peer) for r in rules for peer in r["peers"]}
        return {key: one for key, one in settings.items() if key not in ("zones", "egress")} | {
            "rules": single
        }

    cluster = replace(cluster, networks=replace(cluster.networks, endpoint=""))  # through Omni it is Omni's
    return sorted((step.id, of(step.settings)) for step in steps(cluster, Target.live(), "bring-up"))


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
        for one in named.values():
            one.pop("lifecycle", None)
    (tofu.folder / AWS).write_text(json.dumps(configuration))
    for one in account.cloud.instances.all():
        assert refused(lab.ec2.terminate_instances, InstanceIds=[one.id]) == "OperationNotPermitted"
        lab.ec2.modify_instance_attribute(InstanceId=one.id, DisableApiTermination={"Value": False})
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
    assert {one.user_data.decode() for one in account.cloud.instances.all()} == {JOIN}
    for file in (AWS, "../plan.json", "../state.json", "terraform.tfstate"):
        back = import_design(tmp_path / OMNI, tofu.folder / file).topology
        assert planned(back) == planned(cluster), file
        assert "canary" not in repr(back)


def test_apply_fills_exported_groups_and_terraform_sees_no_drift(instant, cluster, tmp_path):
    """Without emulated read lag: the provider does not retry calls on a new group."""
    cluster = grouped(cluster)
    tofu = Tofu(tmp_path / "terraform", instant.cloud)
    written(tofu.folder, cluster, "direct")
    tofu("apply", "-auto-approve")
    before = instances(instant)
    assert members(instant) == {group: [] for group in before}

    assert instant.carry(plan_adoption(cluster, instant.target)) is Outcome.DONE
    assert applied(instant, cluster, 1) == {f"aws/group/{one.name}" for one in cluster.control_plane}

    assert members(instant) == instances(instant) == before
    tofu("plan", "-detailed-exitcode")
