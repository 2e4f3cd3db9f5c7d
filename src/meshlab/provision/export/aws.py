"""AWS' part of a bring-up for Terraform or OpenTofu, in their JSON syntax, which is the one for what programs write.

Everything has the tags by which meshlab finds it, so `meshlab apply --adopt` can take it over.
Attributes are those of the provider hashicorp/aws 6 (registry.terraform.io/providers/hashicorp/aws).
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from ipaddress import ip_network
from typing import Any

from meshlab.live.aws.compute import ROOT_DEVICE, TALOS_OWNER, launch_tags
from meshlab.live.aws.keys import POLICY, TRUST, unseal_policy
from meshlab.live.aws.names import TTL_S
from meshlab.live.aws.network import rule_description
from meshlab.live.aws.scaling import SUSPENDED
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.aws.access.keys import DiskKey, SealKey
from meshlab.provision.systems.aws.addresses import zone_comment
from meshlab.provision.systems.aws.calls import MACHINE, PART, TAG
from meshlab.provision.systems.aws.firewall import EVERYTHING
from meshlab.provision.systems.aws.volume import volume_of

_NO_REASON = ("ami", "instance_type", "user_data", "root_block_device[0].kms_key_id")
Attributes = dict[str, Any]
Resources = dict[str, dict[str, Attributes]]
"""By type and name."""
_IMAGE = "${data.aws_ami.talos.id}"


def terraform(plan: Plan, region: str) -> dict[str, Any]:
    """Gives the configuration; empty where nothing of the plan is on AWS.

    Raises
    ------
    CannotPlan
        Two parts of the design would have one name in Terraform.
    """
    steps = (replace(step, settings=_literal({**step.settings, "region": region})) for step in plan)
    plan = replace(plan, steps=tuple(steps))
    region = _literal(region)
    made: Resources = {}
    for step in plan:
        if step.intent != "remove" and (write := _WRITERS.get(step.operation)):
            for of, name, attributes in write(step, plan):
                if made.setdefault(of, {}).setdefault(name, attributes) != attributes:
                    raise CannotPlan(
                        f"{step.id}: duplicate Terraform resource {of}.{name}; rename it in the spec"
                    )
    if not made:
        return {}
    account = next(step.settings for step in plan if step.operation == "aws.preflight")
    kinds = "data.aws_ec2_instance_type.masters.supported_architectures"
    made_for = f'contains({kinds}, "arm64") ? "arm64" : "amd64"'
    image = {
        "owners": [TALOS_OWNER],
        "filter": {"name": "name", "values": [f"talos-{account['talos']}-{region}-${{{made_for}}}"]},
    }
    kind = {"instance_type": account["instance_type"]}
    joins = any(step.settings.get("joins") for step in plan)
    variable = {
        "type": "string",
        "sensitive": True,
        "description": "user data that joins machines to Omni; get it from omnictl jointoken or the Omni UI",
    }
    return {
        "terraform": {"required_providers": {"aws": {"source": "hashicorp/aws", "version": "~> 6.0"}}},
        "provider": {"aws": {"region": region}},
        **({"variable": {"join_config": variable}} if joins else {}),
        "data": {"aws_ec2_instance_type": {"masters": kind}, "aws_ami": {"talos": image}},
        "resource": made,
    }


Written = list[tuple[str, str, Attributes]]


def _literal(value: Any) -> Any:
    """Gives a value in which Terraform finds nothing to work out: to it every text is a template."""
    if isinstance(value, Mapping):
        return {key: _literal(one) for key, one in value.items()}
    if isinstance(value, (list, tuple)):
        return [_literal(one) for one in value]
    return re.sub(r"([$%])\{", r"\1\1{", value) if isinstance(value, str) else value


def _tags(step: Step, plan: Plan) -> dict[str, str]:
    part = str(step.settings["part"])
    return {"Name": f"{plan.cluster}-{part}", TAG: plan.cluster, PART: part}


def _id(kind: str, name: str, attribute: str = "id") -> str:
    return f"${{{kind}.{name}.{attribute}}}"


def _vpc(step: Step, plan: Plan) -> Written:
    dns = {"enable_dns_support": True, "enable_dns_hostnames": True}
    return [("aws_vpc", "vpc", {"cidr_block": step.settings["cidr"], **dns, "tags": _tags(step, plan)})]


def _subnet(step: Step, plan: Plan) -> Written:
    said = {
        "vpc_id": _id("aws_vpc", "vpc"),
        "cidr_block": step.settings["cidr"],
        "availability_zone": step.settings["zone"],
        "map_public_ip_on_launch": bool(step.settings["public"]),
        "tags": _tags(step, plan),
    }
    return [("aws_subnet", _called(step.id), said)]


def _called(step: str) -> str:
    """A name of a resource has no dot, and begins with no digit."""
    return re.sub(r"\.|^(?=\d)", "_", step.removeprefix("aws/"))


def _gateway(step: Step, plan: Plan) -> Written:
    said = {"vpc_id": _id("aws_vpc", "vpc"), "tags": _tags(step, plan)}
    return [("aws_internet_gateway", "gateway", said)]


def _routes(step: Step, plan: Plan) -> Written:
    table = _id("aws_route_table", "routes")
    default = {
        "route_table_id": table,
        "destination_cidr_block": "0.0.0.0/0",
        "gateway_id": _id("aws_internet_gateway", "gateway"),
    }
    return [
        ("aws_route_table", "routes", {"vpc_id": _id("aws_vpc", "vpc"), "tags": _tags(step, plan)}),
        ("aws_route", "default", default),
        *(
            (
                "aws_route_table_association",
                _called(subnet),
                {"route_table_id": table, "subnet_id": _id("aws_subnet", _called(subnet))},
            )
            for subnet in step.settings["subnets"]
        ),
    ]


def _security_group(step: Step, plan: Plan) -> Written:
    tags = _tags(step, plan)
    group = _id("aws_security_group", "control-plane")
    said = {
        "name": tags["Name"],
        "description": step.settings["description"],
        "vpc_id": _id("aws_vpc", "vpc"),
        "tags": tags,
    }
    written = [("aws_security_group", "control-plane", said)]
    # Terraform takes away the rule with which AWS makes each group, so that one is written too.
    for way, word, rules in (
        ("ingress", "from", step.settings["rules"]),
        ("egress", "to", step.settings["egress"]),
    ):
        named: dict[str, Attributes] = {}
        for rule in rules:
            for peer in rule["peers"]:
                name, own = _rule(rule, f"{word}-{_word(peer)}")
                named.setdefault(name, {"security_group_id": group, **own, **_source(peer, group)})
        written += [(f"aws_vpc_security_group_{way}_rule", name, rule) for name, rule in named.items()]
    return written


def _rule(rule: Mapping[str, Any], peer: str) -> tuple[str, Attributes]:
    """Gives what a rule for one peer is called, and its attributes but for group and peer."""
    if rule == EVERYTHING:
        return "everywhere", {"ip_protocol": "-1"}
    first = rule["first"]
    last = rule["last"]
    why = rule_description(rule["why"])
    ports = {"ip_protocol": rule["protocol"], "from_port": first, "to_port": last}
    name = f"{rule['protocol']}-{first}{f'-{last}' * (last != first)}-{peer}"
    return name, ports | ({"description": why} if why else {})


def _source(peer: str, group: str) -> Attributes:
    if peer == "self":
        return {"referenced_security_group_id": group}
    return {f"cidr_ipv{ip_network(peer).version}": peer}


def _word(peer: str) -> str:
    return "".join(c if c.isalnum() else "-" for c in peer)


def _disk(step: Step) -> Attributes:
    volume = volume_of(step.settings)
    kept = {
        "encrypted": True,
        "kms_key_id": _id("aws_kms_key", "disks", "arn"),
        "delete_on_termination": True,
    }
    return {"volume_size": volume.gib, "volume_type": volume.type, **kept, **volume.bought}


def _of_every_master(template: Step) -> Attributes:
    """What a launch template and an instance say in the same words."""
    return {
        "instance_type": template.settings["instance_type"],
        "vpc_security_group_ids": [_id("aws_security_group", "control-plane")],
        "metadata_options": {
            "http_endpoint": "enabled",
            "http_tokens": "required",
            "http_put_response_hop_limit": template.settings["hop_limit"],
        },
        "disable_api_termination": True,
        "instance_initiated_shutdown_behavior": "stop",
    }


def _template(step: Step, plan: Plan) -> Written:
    """The template is for meshlab, which replaces a lost master by its default version."""
    profile = {"iam_instance_profile": {"name": _id("aws_iam_instance_profile", "vault", "name")}}
    said = {
        "name": _tags(step, plan)["Name"],
        "image_id": _IMAGE,
        **_of_every_master(step),
        "block_device_mappings": {"device_name": ROOT_DEVICE, "ebs": _disk(step)},
        **(profile if step.settings["profile"] else {}),
        "update_default_version": True,
        "tags": _tags(step, plan),
    }
    if tags := step.settings.get("tags"):
        said["tag_specifications"] = [
            {"resource_type": one["ResourceType"], "tags": tags} for one in launch_tags(tags)
        ]
    return [("aws_launch_template", "template", said)]


def _instance(step: Step, plan: Plan) -> Written:
    """An instance says everything itself.

    By a template it would lose its protection, which the provider overrides with false, and EC2 would refuse it: the
    provider asks for a fixed address as a network interface, beside which a template may name no security group.
    """
    template = next(one for one in plan if one.operation == "aws.launch-template")
    profile = {"iam_instance_profile": _id("aws_iam_instance_profile", "vault", "name")}
    tags = _tags(step, plan) | {MACHINE: step.settings["machine"]}
    subnet = _called(step.settings["subnet"])
    said = {
        "ami": _IMAGE,
        **_of_every_master(template),
        "subnet_id": _id("aws_subnet", subnet),
        "private_ip": step.settings["address"],
        "root_block_device": _disk(step),
        **(profile if template.settings["profile"] else {}),
        **({"user_data": "${var.join_config}"} if step.settings.get("joins") else {}),
        "tags": tags,
        "volume_tags": tags,
        # Terraform would replace or stop all voters of etcd at once: a new image, type, token or key is no reason.
        "lifecycle": {"prevent_destroy": True, "ignore_changes": [*_NO_REASON]},
        "depends_on": ["aws_route.default", f"aws_route_table_association.{subnet}"],
    }
    return [("aws_instance", _called(step.id), said)]


def _scaling_group(step: Step, plan: Plan) -> Written:
    """The group starts empty: the provider cannot attach an instance, so `meshlab apply` does."""
    tags = _tags(step, plan).items()
    group = {
        "name": step.settings["name"],
        "min_size": 0,
        "max_size": 1,
        "vpc_zone_identifier": [_id("aws_subnet", _called(step.settings["subnet"]))],
        "launch_template": {"id": _id("aws_launch_template", "template"), "version": "$Default"},
        "protect_from_scale_in": True,
        "suspended_processes": list(SUSPENDED),
        "tag": [{"key": key, "value": value, "propagate_at_launch": False} for key, value in tags],
        "lifecycle": {"prevent_destroy": True},
    }
    return [("aws_autoscaling_group", _called(step.settings["machine"]), group)]


def _address(step: Step, plan: Plan) -> Written:
    name = _called(step.settings["machine"])
    said = {
        "domain": "vpc",
        "instance": _id("aws_instance", name),
        "tags": _tags(step, plan),
        "depends_on": ["aws_internet_gateway.gateway"],
    }
    return [("aws_eip", name, said)]


def _endpoint(step: Step, plan: Plan) -> Written:
    name = step.settings["name"]
    comment = zone_comment(plan.cluster, step.settings["region"])
    zone = {"name": name, "comment": comment, "vpc": {"vpc_id": _id("aws_vpc", "vpc")}}
    record = {
        "zone_id": _id("aws_route53_zone", "endpoint", "zone_id"),
        "name": name,
        "type": "A",
        "ttl": TTL_S,
        "records": step.settings["addresses"],
    }
    return [("aws_route53_zone", "endpoint", zone), ("aws_route53_record", "endpoint", record)]


def _key(name: str, describes: str, step: Step, plan: Plan) -> Written:
    key = {
        "description": describes.format(plan.cluster),
        "enable_key_rotation": True,
        "tags": _tags(step, plan),
        "lifecycle": {"prevent_destroy": True},
    }
    alias = {"name": step.settings["alias"], "target_key_id": _id("aws_kms_key", name)}
    return [("aws_kms_key", name, key), ("aws_kms_alias", name, alias)]


def _seal_role(step: Step, plan: Plan) -> Written:
    name = step.settings["name"]
    tags = _tags(step, plan)
    role = _id("aws_iam_role", "vault", "name")
    policy = json.dumps(unseal_policy(_id("aws_kms_key", "vault", "arn")))
    return [
        ("aws_iam_role", "vault", {"name": name, "assume_role_policy": json.dumps(TRUST), "tags": tags}),
        ("aws_iam_role_policy", "vault", {"name": POLICY, "role": role, "policy": policy}),
        ("aws_iam_instance_profile", "vault", {"name": name, "role": role, "tags": tags}),
    ]


_WRITERS: Mapping[str, Callable[[Step, Plan], Written]] = {
    "aws.vpc": _vpc,
    "aws.subnet": _subnet,
    "aws.gateway": _gateway,
    "aws.route-table": _routes,
    "aws.security-group": _security_group,
    "aws.launch-template": _template,
    "aws.instance": _instance,
    "aws.scaling-group": _scaling_group,
    "aws.address": _address,
    "aws.endpoint": _endpoint,
    "aws.disk-key": partial(_key, "disks", DiskKey.describes),
    "aws.seal-key": partial(_key, "vault", SealKey.describes),
    "aws.seal-role": _seal_role,
}
