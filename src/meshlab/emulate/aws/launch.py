"""RunInstances and DescribeInstances, including launch templates and the settings that moto ignores."""

from __future__ import annotations

import copy
from typing import Any

from meshlab.emulate.aws import wire
from meshlab.emulate.aws.images import talos_of
from meshlab.emulate.aws.instances import Instance
from meshlab.emulate.aws.rules.context import World
from meshlab.emulate.aws.rules.launch import (
    decoded_user_data,
    first_interface,
    groups_of,
    private_address_of,
    subnet_of,
)
from meshlab.emulate.aws.wire import AwsFault, Call


async def merge_template(call: Call, world: World) -> None:
    """Fill unset parameters from the launch template. Tags are merged, and the call's tags take precedence.

    Source: RunInstances reference: "Any parameters that you specify in RunInstances override the same
    parameters in the launch template."
    """
    template = call.params.get("LaunchTemplate")
    if not template:
        return
    template_ref = {k: template[k] for k in ("LaunchTemplateId", "LaunchTemplateName") if template.get(k)}
    version = template.get("Version") or "$Default"
    try:
        response = await world.backend.ask(
            "ec2", "DescribeLaunchTemplateVersions", Versions=[version], **template_ref
        )
        data = response["LaunchTemplateVersions"][0]["LaunchTemplateData"]
    except (AwsFault, IndexError):
        raise AwsFault(
            "InvalidLaunchTemplateId.NotFound",
            f"The specified launch template, with {' '.join(template_ref.values())} version {version}, does not "
            "exist.",
        ) from None
    merged = copy.deepcopy(data)
    merged.update({k: v for k, v in call.params.items() if k != "TagSpecifications"})
    tags = _merged_tags(data.get("TagSpecifications") or [], call.params.get("TagSpecifications") or [])
    if tags:
        merged["TagSpecifications"] = tags
    call.params = merged
    call.amended = True


def _merged_tags(below: list[dict[str, Any]], above: list[dict[str, Any]]) -> list[dict[str, Any]]:
    tags: dict[str, dict[str, str]] = {}
    for specification in below + above:
        resource_tags = tags.setdefault(specification["ResourceType"], {})
        resource_tags.update({tag["Key"]: tag["Value"] for tag in specification.get("Tags", [])})
    return [
        {"ResourceType": kind, "Tags": [{"Key": k, "Value": v} for k, v in resource_tags.items()]}
        for kind, resource_tags in tags.items()
    ]


def _root_volume_goes_with_the_instance(call: Call) -> None:
    """Apply EC2's default of deleting the root volume on termination. moto keeps it."""
    for mapping in call.params.get("BlockDeviceMappings") or []:
        if mapping.get("Ebs") is not None and "DeleteOnTermination" not in mapping["Ebs"]:
            mapping["Ebs"]["DeleteOnTermination"] = True
            call.amended = True


def _interface_goes_with_the_instance(call: Call) -> None:
    """Specify the primary interface explicitly, because moto otherwise keeps it after termination."""
    subnet = subnet_of(call.params)
    address = private_address_of(call.params)
    groups = groups_of(call.params)
    if subnet is None or first_interface(call.params).get("NetworkInterfaceId"):
        return
    primary = {**first_interface(call.params), "DeviceIndex": 0, "SubnetId": subnet}
    primary.pop("Groups", None)
    primary.setdefault("DeleteOnTermination", True)
    if address:
        primary["PrivateIpAddress"] = address
    others = [i for i in call.params.get("NetworkInterfaces") or [] if i.get("DeviceIndex", 0) != 0]
    call.params["NetworkInterfaces"] = [primary, *others]
    if groups:
        call.params["SecurityGroupIds"] = groups
    for moved in ("SubnetId", "PrivateIpAddress"):
        call.params.pop(moved, None)
    call.amended = True


async def launch(call: Call, world: World) -> wire.Reply:
    """Launch instances in moto, apply protection flags and interface tags, and start tracking their state."""
    _root_volume_goes_with_the_instance(call)
    _interface_goes_with_the_instance(call)
    reply = await world.backend.send(call)
    if wire.error_of(call, reply) is not None:
        return reply
    result = wire.parse_reply(call, reply)
    call_moto = world.backend.ask
    instance_type = call.params.get("InstanceType", "m1.small")
    described = await call_moto("ec2", "DescribeInstanceTypes", InstanceTypes=[instance_type])
    vcpus = int(described["InstanceTypes"][0]["VCpuInfo"]["DefaultVCpus"])
    profile = call.params.get("IamInstanceProfile") or {}
    keys = [
        mapping.get("Ebs", {}).get("KmsKeyId") for mapping in call.params.get("BlockDeviceMappings") or []
    ]
    for row in result["Instances"]:
        instance_id = row["InstanceId"]
        for parameter in ("DisableApiTermination", "DisableApiStop"):
            if call.params.get(parameter):
                await call_moto(
                    "ec2", "ModifyInstanceAttribute", InstanceId=instance_id, **{parameter: {"Value": True}}
                )
        interfaces = tuple(i["NetworkInterfaceId"] for i in row.get("NetworkInterfaces", []))
        for specification in call.params.get("TagSpecifications") or []:
            if specification["ResourceType"] == "network-interface" and interfaces:
                await call_moto("ec2", "CreateTags", Resources=list(interfaces), Tags=specification["Tags"])
        images = (await call_moto("ec2", "DescribeImages", ImageIds=[row["ImageId"]]))["Images"]
        instance = Instance(
            id=instance_id,
            zone=row["Placement"]["AvailabilityZone"],
            private_ip=row.get("PrivateIpAddress") or private_address_of(call.params) or "",
            tags={tag["Key"]: tag["Value"] for tag in row.get("Tags", [])},
            user_data=decoded_user_data(call.params),
            public_ip=row.get("PublicIpAddress"),
            subnet=row.get("SubnetId", ""),
            vcpus=vcpus,
            talos=talos_of(images[0]["Name"]),
            disk_key=next(filter(None, keys), None),
            profile=profile.get("Name") or str(profile.get("Arn", "")).rpartition("/")[2] or None,
        )
        world.instances.launched(instance)
        world.instances.amend(row)
    return wire.write_result(call, result)


async def describe(call: Call, world: World, hidden: Any) -> wire.Reply:
    """Implement DescribeInstances with tracked states, the client-token filter and read lag."""
    state_fields = {"instance-state-name": "Name", "instance-state-code": "Code"}
    filters = call.params.get("Filters") or []
    local_filters = [f for f in filters if f["Name"] in state_fields or f["Name"] == "client-token"]
    if local_filters:
        call.params["Filters"] = [f for f in filters if f not in local_filters]
        call.amended = True
    reply = await world.backend.send(call)
    if wire.error_of(call, reply) is not None:
        return reply
    result = wire.parse_reply(call, reply)
    reservations = []
    for reservation in result.get("Reservations", []):
        rows = [
            world.instances.amend(row) for row in reservation["Instances"] if not hidden(row["InstanceId"])
        ]
        for condition in local_filters:
            if condition["Name"] == "client-token":
                rows = [row for row in rows if row.get("ClientToken") in condition["Values"]]
            else:
                state_field = state_fields[condition["Name"]]
                rows = [row for row in rows if str(row["State"][state_field]) in condition["Values"]]
        if rows:
            reservations.append({**reservation, "Instances": rows})
    result["Reservations"] = reservations
    return wire.write_result(call, result)
