"""Export the AWS steps of a bring-up as Terraform or OpenTofu configuration in JSON syntax.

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

from meshlab.live.aws.compute import ROOT_DEVICE, TALOS_AMI_OWNER_ID, build_launch_tags
from meshlab.live.aws.dns import TTL_S
from meshlab.live.aws.keys import EC2_TRUST_POLICY, UNSEAL_POLICY_NAME, build_unseal_policy
from meshlab.live.aws.network import sanitize_description
from meshlab.live.aws.scaling import SUSPENDED_PROCESSES
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.aws.access.keys import DiskKey, SealKey
from meshlab.provision.systems.aws.addresses import format_zone_comment
from meshlab.provision.systems.aws.calls import CLUSTER_TAG, MACHINE_TAG, PART_TAG
from meshlab.provision.systems.aws.existing_network import ExistingVpc
from meshlab.provision.systems.aws.firewall import ALLOW_ALL_EGRESS
from meshlab.provision.systems.aws.volume import parse_volume_settings

_IGNORED_INSTANCE_CHANGES = ("ami", "instance_type", "user_data", "root_block_device[0].kms_key_id")
Attributes = dict[str, Any]
Resources = dict[str, dict[str, Attributes]]
"""Attributes by resource type and name."""
_AMI_REFERENCE = "${data.aws_ami.talos.id}"


def build_terraform_config(plan: Plan, region: str) -> dict[str, Any]:
    """Return the Terraform configuration; empty if the plan creates nothing on AWS.

    Raises
    ------
    CannotPlan
        Two resources would have the same Terraform name.
    """
    steps = (replace(step, settings=_escape_templates({**step.settings, "region": region})) for step in plan)
    plan = replace(plan, steps=tuple(steps))
    region = _escape_templates(region)
    resources: Resources = {}
    for step in plan:
        if step.intent != "remove" and (exporter := EXPORTERS.get(step.operation)):
            for type_name, name, attributes in exporter(step, plan):
                if resources.setdefault(type_name, {}).setdefault(name, attributes) != attributes:
                    raise CannotPlan(
                        f"{step.id}: duplicate Terraform resource {type_name}.{name}; rename it in the spec"
                    )
    if not resources:
        return {}
    preflight = next(step.settings for step in plan if step.operation == "aws.preflight")
    architectures = "data.aws_ec2_instance_type.masters.supported_architectures"
    architecture = f'contains({architectures}, "arm64") ? "arm64" : "amd64"'
    image = {
        "owners": [TALOS_AMI_OWNER_ID],
        "filter": {"name": "name", "values": [f"talos-{preflight['talos']}-{region}-${{{architecture}}}"]},
    }
    type_query = {"instance_type": preflight["instance_type"]}
    joins_omni = any(step.settings.get("joins") for step in plan)
    variable = {
        "type": "string",
        "sensitive": True,
        "description": "user data that joins machines to Omni; get it from omnictl jointoken or the Omni UI",
    }
    return {
        "terraform": {"required_providers": {"aws": {"source": "hashicorp/aws", "version": "~> 6.0"}}},
        "provider": {"aws": {"region": region}},
        **({"variable": {"join_config": variable}} if joins_omni else {}),
        "data": {"aws_ec2_instance_type": {"masters": type_query}, "aws_ami": {"talos": image}},
        "resource": resources,
    }


ResourceBlocks = list[tuple[str, str, Attributes]]
"""The Terraform type, name and attributes of each resource."""


def _escape_templates(value: Any) -> Any:
    """Escape interpolation sequences recursively, because Terraform treats every string as a template."""
    if isinstance(value, Mapping):
        return {key: _escape_templates(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_escape_templates(item) for item in value]
    return re.sub(r"([$%])\{", r"\1\1{", value) if isinstance(value, str) else value


def _build_tags(step: Step, plan: Plan) -> dict[str, str]:
    # `part` names the resource within its cluster, such as "vpc".
    part = str(step.settings["part"])
    return {"Name": f"{plan.cluster}-{part}", CLUSTER_TAG: plan.cluster, PART_TAG: part}


def _format_reference(kind: str, name: str, attribute: str = "id") -> str:
    return f"${{{kind}.{name}.{attribute}}}"


def _uses_existing_network(plan: Plan) -> bool:
    return plan["aws/vpc"].operation == ExistingVpc.name


def _get_vpc_id(plan: Plan) -> str:
    """Return the id of an existing VPC, or a reference to the exported one."""
    return (
        str(plan["aws/vpc"].settings["id"])
        if _uses_existing_network(plan)
        else _format_reference("aws_vpc", "vpc")
    )


def _get_subnet_id(step: Step, plan: Plan) -> str:
    """Return the id of a step's existing subnet, or a reference to the exported one."""
    subnet_step = step.settings["subnet"]
    if _uses_existing_network(plan):
        return str(plan[subnet_step].settings["id"])
    return _format_reference("aws_subnet", _to_resource_name(subnet_step))


def _export_vpc(step: Step, plan: Plan) -> ResourceBlocks:
    dns = {"enable_dns_support": True, "enable_dns_hostnames": True}
    return [("aws_vpc", "vpc", {"cidr_block": step.settings["cidr"], **dns, "tags": _build_tags(step, plan)})]


def _export_subnet(step: Step, plan: Plan) -> ResourceBlocks:
    attributes = {
        "vpc_id": _get_vpc_id(plan),
        "cidr_block": step.settings["cidr"],
        "availability_zone": step.settings["zone"],
        "map_public_ip_on_launch": bool(step.settings["public"]),
        "tags": _build_tags(step, plan),
    }
    return [("aws_subnet", _to_resource_name(step.id), attributes)]


def _to_resource_name(step: str) -> str:
    """Convert a step id to a Terraform name, which cannot contain a dot or start with a digit."""
    return re.sub(r"\.|^(?=\d)", "_", step.removeprefix("aws/"))


def _export_gateway(step: Step, plan: Plan) -> ResourceBlocks:
    attributes = {"vpc_id": _get_vpc_id(plan), "tags": _build_tags(step, plan)}
    return [("aws_internet_gateway", "gateway", attributes)]


def _export_routes(step: Step, plan: Plan) -> ResourceBlocks:
    table = _format_reference("aws_route_table", "routes")
    default = {
        "route_table_id": table,
        "destination_cidr_block": "0.0.0.0/0",
        "gateway_id": _format_reference("aws_internet_gateway", "gateway"),
    }
    return [
        (
            "aws_route_table",
            "routes",
            {"vpc_id": _get_vpc_id(plan), "tags": _build_tags(step, plan)},
        ),
        ("aws_route", "default", default),
        *(
            (
                "aws_route_table_association",
                _to_resource_name(subnet),
                {
                    "route_table_id": table,
                    "subnet_id": _format_reference("aws_subnet", _to_resource_name(subnet)),
                },
            )
            for subnet in step.settings["subnets"]
        ),
    ]


def _export_security_group(step: Step, plan: Plan) -> ResourceBlocks:
    tags = _build_tags(step, plan)
    group = _format_reference("aws_security_group", "control-plane")
    attributes = {
        "name": tags["Name"],
        "description": step.settings["description"],
        "vpc_id": _get_vpc_id(plan),
        "tags": tags,
    }
    blocks = [("aws_security_group", "control-plane", attributes)]
    # Terraform removes a new group's default egress rule, so that rule is exported too.
    for direction, preposition, rules in (
        ("ingress", "from", step.settings["rules"]),
        ("egress", "to", step.settings["egress"]),
    ):
        rules_by_name: dict[str, Attributes] = {}
        for rule in rules:
            for peer in rule["peers"]:
                name, rule_attributes = _convert_rule(rule, f"{preposition}-{_slugify(peer)}")
                rules_by_name.setdefault(
                    name,
                    {"security_group_id": group, **rule_attributes, **_build_peer_attributes(peer, group)},
                )
        blocks += [
            (f"aws_vpc_security_group_{direction}_rule", name, rule) for name, rule in rules_by_name.items()
        ]
    return blocks


def _convert_rule(rule: Mapping[str, Any], peer: str) -> tuple[str, Attributes]:
    """Return the resource name of a rule for one peer, and its attributes other than group and peer."""
    if rule == ALLOW_ALL_EGRESS:
        return "everywhere", {"ip_protocol": "-1"}
    first_port = rule["first"]
    last_port = rule["last"]
    description = sanitize_description(rule["why"])
    ports = {"ip_protocol": rule["protocol"], "from_port": first_port, "to_port": last_port}
    port_range = first_port if first_port == last_port else f"{first_port}-{last_port}"
    name = f"{rule['protocol']}-{port_range}-{peer}"
    return name, ports | ({"description": description} if description else {})


def _build_peer_attributes(peer: str, group: str) -> Attributes:
    if peer == "self":
        return {"referenced_security_group_id": group}
    return {f"cidr_ipv{ip_network(peer).version}": peer}


def _slugify(peer: str) -> str:
    return "".join(char if char.isalnum() else "-" for char in peer)


def _build_volume_attributes(step: Step) -> Attributes:
    volume = parse_volume_settings(step.settings)
    fixed_attributes = {
        "encrypted": True,
        "kms_key_id": _format_reference("aws_kms_key", "disks", "arn"),
        "delete_on_termination": True,
    }
    return {"volume_size": volume.gib, "volume_type": volume.type, **fixed_attributes, **volume.provisioned}


def _build_shared_attributes(template: Step) -> Attributes:
    """Return the attributes that the launch template and the instances have in common."""
    return {
        "instance_type": template.settings["instance_type"],
        "vpc_security_group_ids": [_format_reference("aws_security_group", "control-plane")],
        "metadata_options": {
            "http_endpoint": "enabled",
            "http_tokens": "required",
            "http_put_response_hop_limit": template.settings["hop_limit"],
        },
        "disable_api_termination": True,
        "instance_initiated_shutdown_behavior": "stop",
    }


def _export_launch_template(step: Step, plan: Plan) -> ResourceBlocks:
    """Export the template. Only meshlab uses it, to replace a lost instance from its default version."""
    profile = {
        "iam_instance_profile": {"name": _format_reference("aws_iam_instance_profile", "vault", "name")}
    }
    attributes = {
        "name": _build_tags(step, plan)["Name"],
        "image_id": _AMI_REFERENCE,
        **_build_shared_attributes(step),
        "block_device_mappings": {"device_name": ROOT_DEVICE, "ebs": _build_volume_attributes(step)},
        **(profile if step.settings["profile"] else {}),
        "update_default_version": True,
        "tags": _build_tags(step, plan),
    }
    if tags := step.settings.get("tags"):
        attributes["tag_specifications"] = [
            {"resource_type": specification["ResourceType"], "tags": tags}
            for specification in build_launch_tags(tags)
        ]
    return [("aws_launch_template", "template", attributes)]


def _export_instance(step: Step, plan: Plan) -> ResourceBlocks:
    """Export an instance with all of its settings instead of referring to the launch template.

    The provider would override the template's termination protection with false. EC2 would also reject the
    launch: the provider requests a fixed address as a network interface, which conflicts with a template's
    security groups.
    """
    template = next(candidate for candidate in plan if candidate.operation == "aws.launch-template")
    profile = {"iam_instance_profile": _format_reference("aws_iam_instance_profile", "vault", "name")}
    tags = _build_tags(step, plan) | {MACHINE_TAG: step.settings["machine"]}
    subnet = _to_resource_name(step.settings["subnet"])
    attributes = {
        "ami": _AMI_REFERENCE,
        **_build_shared_attributes(template),
        "instance_type": step.settings["instance_type"],
        "subnet_id": _get_subnet_id(step, plan),
        "private_ip": step.settings["address"],
        "root_block_device": _build_volume_attributes(step),
        **(profile if template.settings["profile"] else {}),
        **({"user_data": "${var.join_config}"} if step.settings.get("joins") else {}),
        "tags": tags,
        "volume_tags": tags,
        # Otherwise a new AMI, type, token or key would make Terraform replace or stop all etcd voters at once.
        "lifecycle": {"prevent_destroy": True, "ignore_changes": [*_IGNORED_INSTANCE_CHANGES]},
    }
    if not _uses_existing_network(plan):
        attributes["depends_on"] = ["aws_route.default", f"aws_route_table_association.{subnet}"]
    return [("aws_instance", _to_resource_name(step.id), attributes)]


def _export_scaling_group(step: Step, plan: Plan) -> ResourceBlocks:
    """The group starts empty: the provider cannot attach an instance, so `meshlab apply` does."""
    tags = _build_tags(step, plan).items()
    group = {
        "name": step.settings["name"],
        "min_size": 0,
        "max_size": 1,
        "vpc_zone_identifier": [_get_subnet_id(step, plan)],
        "launch_template": {
            "id": _format_reference("aws_launch_template", "template"),
            "version": "$Default",
        },
        "protect_from_scale_in": True,
        "suspended_processes": list(SUSPENDED_PROCESSES),
        "tag": [{"key": key, "value": value, "propagate_at_launch": False} for key, value in tags],
        "lifecycle": {"prevent_destroy": True},
    }
    return [("aws_autoscaling_group", _to_resource_name(step.settings["machine"]), group)]


def _export_elastic_ip(step: Step, plan: Plan) -> ResourceBlocks:
    name = _to_resource_name(step.settings["machine"])
    attributes: Attributes = {
        "domain": "vpc",
        "instance": _format_reference("aws_instance", name),
        "tags": _build_tags(step, plan),
    }
    if not _uses_existing_network(plan):
        attributes["depends_on"] = ["aws_internet_gateway.gateway"]
    return [("aws_eip", name, attributes)]


def _export_endpoint(step: Step, plan: Plan) -> ResourceBlocks:
    name = step.settings["name"]
    comment = format_zone_comment(plan.cluster, step.settings["region"])
    zone = {"name": name, "comment": comment, "vpc": {"vpc_id": _get_vpc_id(plan)}}
    record = {
        "zone_id": _format_reference("aws_route53_zone", "endpoint", "zone_id"),
        "name": name,
        "type": "A",
        "ttl": TTL_S,
        "records": step.settings["addresses"],
    }
    return [("aws_route53_zone", "endpoint", zone), ("aws_route53_record", "endpoint", record)]


def _export_key(name: str, description_template: str, step: Step, plan: Plan) -> ResourceBlocks:
    key = {
        "description": description_template.format(plan.cluster),
        "enable_key_rotation": True,
        "tags": _build_tags(step, plan),
        "lifecycle": {"prevent_destroy": True},
    }
    alias = {"name": step.settings["alias"], "target_key_id": _format_reference("aws_kms_key", name)}
    return [("aws_kms_key", name, key), ("aws_kms_alias", name, alias)]


def _export_seal_role(step: Step, plan: Plan) -> ResourceBlocks:
    name = step.settings["name"]
    tags = _build_tags(step, plan)
    role = _format_reference("aws_iam_role", "vault", "name")
    policy = json.dumps(build_unseal_policy(_format_reference("aws_kms_key", "vault", "arn")))
    return [
        (
            "aws_iam_role",
            "vault",
            {"name": name, "assume_role_policy": json.dumps(EC2_TRUST_POLICY), "tags": tags},
        ),
        ("aws_iam_role_policy", "vault", {"name": UNSEAL_POLICY_NAME, "role": role, "policy": policy}),
        ("aws_iam_instance_profile", "vault", {"name": name, "role": role, "tags": tags}),
    ]


EXPORTERS: Mapping[str, Callable[[Step, Plan], ResourceBlocks]] = {
    "aws.vpc": _export_vpc,
    "aws.subnet": _export_subnet,
    "aws.gateway": _export_gateway,
    "aws.route-table": _export_routes,
    "aws.security-group": _export_security_group,
    "aws.launch-template": _export_launch_template,
    "aws.instance": _export_instance,
    "aws.scaling-group": _export_scaling_group,
    "aws.address": _export_elastic_ip,
    "aws.endpoint": _export_endpoint,
    "aws.disk-key": partial(_export_key, "disks", DiskKey.description_template),
    "aws.seal-key": partial(_export_key, "vault", SealKey.description_template),
    "aws.seal-role": _export_seal_role,
}
