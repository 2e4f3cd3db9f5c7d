"""Import of AWS resources from Terraform plans and states."""

from __future__ import annotations

import json
from typing import Any

from fakes.amber import CANARY, make_resource, make_terraform_resources, render_terraform_state
from meshlab.importers.configs.aws.machines import import_aws_resources
from meshlab.importers.configs.aws.resources import Resource, Resources
from meshlab.importers.configs.terraform import Terraform
from meshlab.importers.partial_spec import PartialSpec
from meshlab.model import components as c


def read(text: str) -> PartialSpec:
    assert Terraform().recognises("tf.json", text)
    return Terraform().read(text, "tf.json", {})


def test_instances_are_machines_in_their_zones() -> None:
    spec = read(render_terraform_state(make_terraform_resources()))

    first = spec.find_all(c.Machine)[0]
    assert (first.name, first.ids["instance"]) == ("master-1", "i-0")
    assert first.fields == {
        "role": "control-plane",
        "site": "eu-central-1",
        "zone": "eu-central-1a",
        "address": "10.30.1.11",
        "instance_type": "m6i.large",
        "disks": (c.Disk("xvda", 100 * 2.0**30, "gp3", system=True, iops=3000),),
        "public_address": True,
    }
    site = spec.find_first(c.Site)
    assert site and site.get("network") == "10.30.0.0/16"
    assert [zone.get("subnet") for zone in spec.find_all(c.Zone)] == [
        "10.30.1.0/24",
        "10.30.2.0/24",
        "10.30.3.0/24",
    ]


def test_load_balancer_and_security_group() -> None:
    spec = read(render_terraform_state(make_terraform_resources()))
    masters = ("master-1", "master-2", "master-3")

    balancer = spec.find_first(c.LoadBalancer)
    firewall = spec.find_first(c.Firewall)
    assert balancer and firewall
    assert balancer.fields == {
        "technology": "aws-nlb",
        "ports": (443,),
        "targets": masters,
        "keeps_client_address": True,
    }
    assert firewall.fields == {
        "machines": masters,
        "rules": (
            c.FirewallRule("udp", (51820, 51820), ("0.0.0.0/0",), "mesh"),
            c.FirewallRule("tcp", (6443, 6443), ("10.30.0.0/16", "masters-sg")),
        ),
    }


def test_non_cluster_resources_are_listed() -> None:
    assert read(render_terraform_state(make_terraform_resources())).left_out == (
        "tf.json: aws_instance.bastion: the name suggests it is not a cluster node",
        "tf.json: 1 of aws_db_instance",
    )


def test_state_file_matches_show_output() -> None:
    by_address: dict[str, dict[str, Any]] = {}
    for entry in make_terraform_resources():
        base = {"mode": "managed", "type": entry["type"], "name": entry["name"], "instances": []}
        instance = {"attributes": entry["values"], "sensitive_attributes": []}
        if entry["address"].endswith("]"):
            instance["index_key"] = int(entry["address"][-2])
        by_address.setdefault(entry["address"].partition("[")[0], base)["instances"].append(instance)
    text = json.dumps({"version": 4, "terraform_version": "1.13.0", "resources": list(by_address.values())})

    spec = read(text)
    expected = read(render_terraform_state(make_terraform_resources()))
    assert sorted(spec.components, key=str) == sorted(expected.components, key=str)


def test_plan_resolves_configuration_references() -> None:
    """A plan has no ids, so `subnet_id` is resolved by reference and index."""
    nets = [{"cidr_block": f"10.0.{i}.0/24", "availability_zone": f"us-east-1{'ab'[i]}"} for i in (0, 1)]
    planned = [
        *(make_resource("aws_subnet", "net", net, i) for i, net in enumerate(nets)),
        *(make_resource("aws_instance", "worker", {"instance_type": "c6i.large"}, i) for i in (0, 1)),
        make_resource("aws_autoscaling_group", "more", {"name": "pool", "desired_capacity": 2}),
    ]
    refers = {"subnet_id": {"references": ["aws_subnet.net", "count.index"]}}
    spread = {"vpc_zone_identifier": {"references": ["aws_subnet.net"]}}
    configuration = [
        {"address": "aws_instance.worker", "expressions": refers},
        {"address": "aws_autoscaling_group.more", "expressions": spread},
    ]
    text = json.dumps(
        {
            "terraform_version": "1.13.0",
            "planned_values": {"root_module": {"resources": planned}},
            "configuration": {"root_module": {"resources": configuration}},
        }
    )
    spec = read(text)

    assert [
        (m.name, m.get("role"), m.get("zone"), m.has_explicit_name) for m in spec.find_all(c.Machine)
    ] == [
        ("worker-0", "worker", "us-east-1a", True),
        ("worker-1", "worker", "us-east-1b", True),
        ("pool-1", None, "us-east-1a", False),
        ("pool-2", None, "us-east-1b", False),
    ]
    group = spec.find_first(c.MachineGroup)
    assert group and group.get("technology") == "autoscaling-group"


def test_reference_through_local_is_reported() -> None:
    """A plan omits the value of `local.groups`. An attribute known to be empty needs no note."""
    planned = [
        make_resource("aws_security_group", "nodes", {"name": "nodes"}),
        *(make_resource("aws_instance", "worker", {}, i) for i in (0, 1)),
        make_resource("aws_instance", "master", {"vpc_security_group_ids": []}),
    ]
    refers = {"vpc_security_group_ids": {"references": ["local.groups"]}}
    configuration = [
        {"address": f"aws_instance.{name}", "expressions": refers} for name in ("worker", "master")
    ]
    plan = {
        "terraform_version": "1.13.0",
        "planned_values": {"root_module": {"resources": planned}},
        "configuration": {"root_module": {"resources": configuration}},
    }
    (note,) = read(json.dumps(plan)).left_out
    assert "aws_instance.worker: vpc_security_group_ids is local.groups," in note


def test_references_resolve_across_modules() -> None:
    """`subnet_id = var.subnet`, which the root module fills with an output of the module that has the network."""
    net = make_resource(
        "aws_subnet", "net", {"cidr_block": "10.0.7.0/24", "availability_zone": "eu-north-1c"}
    )
    modules = [
        {"resources": [net | {"address": "module.vpc.aws_subnet.net"}]},
        {
            "resources": [
                make_resource("aws_instance", "worker", {}) | {"address": "module.pool.aws_instance.worker"}
            ]
        },
    ]
    subnet = {"references": ["aws_subnet.net.id", "aws_subnet.net"]}
    calls = {
        "vpc": {"module": {"outputs": {"subnet": {"expression": subnet}}}},
        "pool": {
            "expressions": {"subnet": {"references": ["module.vpc.subnet", "module.vpc"]}},
            "module": {
                "resources": [
                    {
                        "address": "aws_instance.worker",
                        "expressions": {"subnet_id": {"references": ["var.subnet"]}},
                    }
                ]
            },
        },
    }
    text = json.dumps(
        {
            "terraform_version": "1.13.0",
            "planned_values": {"root_module": {"child_modules": modules}},
            "configuration": {"root_module": {"module_calls": calls}},
        }
    )
    machine = read(text).find_first(c.Machine)
    assert machine and machine.get("zone") == "eu-north-1c"


def test_counted_modules_use_module_index() -> None:
    """Each module's instance has index 0, as in terraform-aws-modules/ec2-instance."""
    resources = [
        make_resource("aws_subnet", "net", {"availability_zone": f"eu-north-1{letter}"})
        | {"address": f"aws_subnet.net[{i}]"}
        for i, letter in enumerate("abc")
    ]
    resources += [
        make_resource("aws_instance", "this", {}) | {"address": f"module.master[{i}].aws_instance.this[0]"}
        for i in range(3)
    ]
    inner = {"address": "aws_instance.this", "expressions": {"subnet_id": {"references": ["var.subnet"]}}}
    call = {
        "expressions": {"subnet": {"references": ["aws_subnet.net", "count.index"]}},
        "module": {"resources": [inner]},
    }
    plan = {
        "terraform_version": "1.11.5",
        "planned_values": {"root_module": {"resources": resources}},
        "configuration": {"root_module": {"module_calls": {"master": call}}},
    }
    zones = [machine.get("zone") for machine in read(json.dumps(plan)).find_all(c.Machine)]
    assert zones == ["eu-north-1a", "eu-north-1b", "eu-north-1c"]


def test_vcpu_capacity_is_not_an_instance_count() -> None:
    """`desired_capacity_type` sets the unit of `desired_capacity`: units, vcpu or memory-mib."""
    override = {"override": [{"instance_type": "c7g.large"}, {"instance_type": "m7g.large"}]}
    policy = [{"launch_template": [override]}]
    attributes = {"desired_capacity": 64, "desired_capacity_type": "vcpu", "mixed_instances_policy": policy}
    [machine] = read(
        render_terraform_state([make_resource("aws_autoscaling_group", "pool", attributes)])
    ).find_all(c.Machine)
    assert machine.get("instance_type") == "c7g.large"
    assert any("64 vcpu" in gap for gap in machine.gaps)
    assert any("m7g.large" in gap for gap in machine.gaps)


def test_volumes_and_elastic_addresses_belong_to_their_instance() -> None:
    spec = read(
        render_terraform_state(
            [
                make_resource("aws_instance", "node", {"id": "i-1", "availability_zone": "us-east-1a"}),
                make_resource(
                    "aws_ebs_volume", "data", {"id": "vol-1", "size": 500, "type": "io2", "iops": 9000}
                ),
                make_resource(
                    "aws_volume_attachment",
                    "data",
                    {"volume_id": "vol-1", "instance_id": "i-1", "device_name": "/dev/sdf"},
                ),
                make_resource(
                    "aws_eip", "node", {"id": "eip-1", "instance": "i-1", "public_ip": "198.51.100.7"}
                ),
            ]
        )
    )
    machine = spec.find_first(c.Machine)

    assert machine
    assert machine.get("disks") == (c.Disk("sdf", 500 * 2.0**30, "io2", iops=9000),)
    assert (machine.get("public_address"), machine.ids["address"]) == (True, "198.51.100.7")


def test_a_value_marked_sensitive_is_not_read() -> None:
    named = make_resource(
        "aws_instance", "node", {"id": "i-1", "private_ip": CANARY, "instance_type": "m6i.large"}
    )

    machine = read(render_terraform_state([named])).find_first(c.Machine)
    assert machine and "address" not in machine.fields


def count_scans_of_all_resources(instance_count: int) -> int:
    scans = []

    class ScannedTuple(tuple):
        def __iter__(self):
            scans.append(1)
            return super().__iter__()

    instances = (Resource("aws_instance", f"aws_instance.worker[{i}]", {}) for i in range(instance_count))
    spec = import_aws_resources(Resources(ScannedTuple(instances), "eu-north-1"), "main.tf")
    assert len(spec.find_all(c.Machine)) == instance_count
    return len(scans)


def test_resources_are_not_scanned_once_per_instance() -> None:
    assert count_scans_of_all_resources(50) == count_scans_of_all_resources(5)
