"""The emulator's EC2 RunInstances and DescribeInstances operations.

They add launch templates and other settings that moto, the underlying AWS mocking library, ignores.
"""

import copy
from typing import Any

from meshlab.emulate.aws import wire
from meshlab.emulate.aws.images import parse_talos_version
from meshlab.emulate.aws.instances import EmulatedInstance
from meshlab.emulate.aws.rules.context import RuleContext
from meshlab.emulate.aws.rules.launch import (
    decode_user_data,
    get_primary_interface,
    get_private_address,
    get_security_group_ids,
    get_subnet_id,
)
from meshlab.emulate.aws.wire import AwsFault, AwsRequest


async def merge_template(call: AwsRequest, context: RuleContext) -> None:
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
        response = await context.backend.call(
            "ec2", "DescribeLaunchTemplateVersions", Versions=[version], **template_ref
        )
        template_data = response["LaunchTemplateVersions"][0]["LaunchTemplateData"]
    except AwsFault, IndexError:
        raise AwsFault(
            "InvalidLaunchTemplateId.NotFound",
            f"The specified launch template, with {' '.join(template_ref.values())} version {version}, does not "
            "exist.",
        ) from None
    merged_params = copy.deepcopy(template_data)
    merged_params.update({k: v for k, v in call.params.items() if k != "TagSpecifications"})
    tags = _merge_tags(
        template_data.get("TagSpecifications") or [], call.params.get("TagSpecifications") or []
    )
    if tags:
        merged_params["TagSpecifications"] = tags
    call.params = merged_params
    call.amended = True


def _merge_tags(defaults: list[dict[str, Any]], overrides: list[dict[str, Any]]) -> list[dict[str, Any]]:
    tags: dict[str, dict[str, str]] = {}
    for specification in defaults + overrides:
        resource_tags = tags.setdefault(specification["ResourceType"], {})
        resource_tags.update({tag["Key"]: tag["Value"] for tag in specification.get("Tags", [])})
    return [
        {"ResourceType": kind, "Tags": [{"Key": k, "Value": v} for k, v in resource_tags.items()]}
        for kind, resource_tags in tags.items()
    ]


def _default_volumes_to_delete_on_termination(call: AwsRequest) -> None:
    """Apply EC2's default of deleting the root volume on termination. moto keeps it."""
    for mapping in call.params.get("BlockDeviceMappings") or []:
        if mapping.get("Ebs") is not None and "DeleteOnTermination" not in mapping["Ebs"]:
            mapping["Ebs"]["DeleteOnTermination"] = True
            call.amended = True


def _default_interface_to_delete_on_termination(call: AwsRequest) -> None:
    """Specify the primary interface explicitly, because moto otherwise keeps it after termination."""
    subnet = get_subnet_id(call.params)
    address = get_private_address(call.params)
    groups = get_security_group_ids(call.params)
    if subnet is None or get_primary_interface(call.params).get("NetworkInterfaceId"):
        return
    primary_interface = {**get_primary_interface(call.params), "DeviceIndex": 0, "SubnetId": subnet}
    primary_interface.pop("Groups", None)
    primary_interface.setdefault("DeleteOnTermination", True)
    if address:
        primary_interface["PrivateIpAddress"] = address
    other_interfaces = [i for i in call.params.get("NetworkInterfaces") or [] if i.get("DeviceIndex", 0) != 0]
    call.params["NetworkInterfaces"] = [primary_interface, *other_interfaces]
    if groups:
        call.params["SecurityGroupIds"] = groups
    for parameter in ("SubnetId", "PrivateIpAddress"):
        call.params.pop(parameter, None)
    call.amended = True


async def launch(call: AwsRequest, context: RuleContext) -> wire.AwsResponse:
    """Launch instances in moto, apply protection flags and interface tags, and start tracking their state."""
    _default_volumes_to_delete_on_termination(call)
    _default_interface_to_delete_on_termination(call)
    reply = await context.backend.send(call)
    if wire.parse_error(call, reply) is not None:
        return reply
    result = wire.parse_reply(call, reply)
    call_moto = context.backend.call
    instance_type = call.params.get("InstanceType", "m1.small")
    type_response = await call_moto("ec2", "DescribeInstanceTypes", InstanceTypes=[instance_type])
    vcpus = int(type_response["InstanceTypes"][0]["VCpuInfo"]["DefaultVCpus"])
    profile = call.params.get("IamInstanceProfile") or {}
    volumes = {
        mapping.get("DeviceName"): mapping.get("Ebs", {})
        for mapping in call.params.get("BlockDeviceMappings") or []
    }
    kms_key_ids = [volume.get("KmsKeyId") for volume in volumes.values()]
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
        root_volume_gib = volumes.get(images[0].get("RootDeviceName"), {}).get("VolumeSize")
        instance = EmulatedInstance(
            id=instance_id,
            zone=row["Placement"]["AvailabilityZone"],
            private_ip=row.get("PrivateIpAddress") or get_private_address(call.params) or "",
            tags={tag["Key"]: tag["Value"] for tag in row.get("Tags", [])},
            user_data=decode_user_data(call.params),
            public_ip=row.get("PublicIpAddress"),
            subnet=row.get("SubnetId", ""),
            vcpus=vcpus,
            talos=parse_talos_version(images[0]["Name"]),
            root_volume_bytes=int(root_volume_gib) * 2**30 if root_volume_gib else None,
            disk_key=next(filter(None, kms_key_ids), None),
            profile=profile.get("Name") or str(profile.get("Arn", "")).rpartition("/")[2] or None,
        )
        context.instances.register(instance)
        context.instances.overlay_state(row)
    return wire.serialize_result(call, result)


async def describe(call: AwsRequest, context: RuleContext, is_hidden: Any) -> wire.AwsResponse:
    """Implement DescribeInstances with tracked states, the client-token filter and read lag.

    `is_hidden` takes an instance ID and returns whether the instance is too new for reads to see.
    """
    state_fields = {"instance-state-name": "Name", "instance-state-code": "Code"}
    filters = call.params.get("Filters") or []
    local_filters = [f for f in filters if f["Name"] in state_fields or f["Name"] == "client-token"]
    if local_filters:
        call.params["Filters"] = [f for f in filters if f not in local_filters]
        call.amended = True
    reply = await context.backend.send(call)
    if wire.parse_error(call, reply) is not None:
        return reply
    result = wire.parse_reply(call, reply)
    reservations = []
    for reservation in result.get("Reservations", []):
        rows = [
            context.instances.overlay_state(row)
            for row in reservation["Instances"]
            if not is_hidden(row["InstanceId"])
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
    return wire.serialize_result(call, result)
