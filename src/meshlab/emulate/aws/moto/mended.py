"""What moto is told and then keeps otherwise than EC2 does, mended within its process: no call could set it right."""

from __future__ import annotations

from typing import Any


def mend() -> None:
    """Changes moto's classes, once."""
    _rules_that_name_a_group_keep_their_description()
    _tags_of_a_template_are_not_for_what_it_launches()
    _volumes_are_as_fast_as_the_launch_says()
    _only_gp3_has_a_throughput()
    _another_attribute_leaves_the_groups_alone()
    _an_elastic_ip_is_called_so()
    _a_role_that_is_in_no_profile_is_not_found_there()


def _a_role_that_is_in_no_profile_is_not_found_there() -> None:
    """moto fails with an error of its own. Source: IAM API reference, RemoveRoleFromInstanceProfile, NoSuchEntity."""
    from moto.iam.exceptions import NotFoundException
    from moto.iam.models import IAMBackend

    remove = IAMBackend.remove_role_from_instance_profile

    def removed(backend: Any, profile: str, role: str) -> None:
        try:
            remove(backend, profile, role)
        except ValueError:
            raise NotFoundException(f"Role {role} in Instance Profile {profile} cannot be found.") from None

    IAMBackend.remove_role_from_instance_profile = removed  # type: ignore[method-assign,assignment]


def _an_elastic_ip_is_called_so() -> None:
    """Source: EC2 API reference, TagDescription, resourceType."""
    from moto.ec2.utils import EC2_PREFIX_TO_RESOURCE

    EC2_PREFIX_TO_RESOURCE["eipalloc"] = "elastic-ip"


def _rules_that_name_a_group_keep_their_description() -> None:
    """Source: EC2 API reference, SecurityGroupRule and UserIdGroupPair."""
    from moto.ec2.models.security_groups import SecurityGroupRule

    said = property(lambda rule: rule.ip_range.get("Description") or rule.source_group.get("Description"))
    SecurityGroupRule.description = said  # type: ignore[method-assign,assignment]


def _tags_of_a_template_are_not_for_what_it_launches() -> None:
    """Source: EC2 API reference, CreateLaunchTemplate, TagSpecification.N."""
    from moto.ec2.models.launch_templates import LaunchTemplateBackend

    create = LaunchTemplateBackend.create_launch_template

    def created(backend: Any, name: str, description: str, data: dict[str, Any], tags: Any) -> Any:
        kept = [one for one in data.pop("TagSpecifications", []) if one["ResourceType"] != "launch-template"]
        return create(backend, name, description, data | ({"TagSpecifications": kept} if kept else {}), tags)

    LaunchTemplateBackend.create_launch_template = created  # type: ignore[method-assign,assignment]


def _volumes_are_as_fast_as_the_launch_says() -> None:
    """moto drops IOPS and throughput of a launch, and then refuses io2 for want of them.

    Source: EC2 API reference, EbsBlockDevice.
    """
    from moto.ec2.models.instances import InstanceBackend
    from moto.ec2.responses.instances import InstanceResponse

    parse = InstanceResponse._parse_block_device_mapping
    run = InstanceBackend.run_instances

    def parsed(response: Any) -> list[dict[str, Any]]:
        mappings = parse(response)
        for mapping, asked in zip(mappings, response._get_param("BlockDeviceMappings", []), strict=True):
            mapping["Ebs"]["Throughput"] = asked.get("Ebs", {}).get("Throughput")
        return mappings

    def launched(backend: Any, *given: Any, **named: Any) -> Any:
        asked = {}
        for mapping in named.get("block_device_mappings") or ():
            volume = mapping["Ebs"]
            if volume.get("VolumeType") == "gp3" or volume.get("Iops"):
                asked[mapping["DeviceName"]] = dict(volume)
                volume["VolumeType"] = "gp3"
        reservation = run(backend, *given, **named)
        for instance in reservation.instances:
            for device, said in asked.items():
                made = backend.get_volume(instance.block_device_mapping[device].volume_id)
                made.volume_type, made.iops = said["VolumeType"], said.get("Iops") or made.iops
                made.throughput = said.get("Throughput") or (125 if made.volume_type == "gp3" else None)
        return reservation

    InstanceResponse._parse_block_device_mapping = parsed  # type: ignore[method-assign,assignment]
    InstanceBackend.run_instances = launched  # type: ignore[method-assign,assignment]


def _only_gp3_has_a_throughput() -> None:
    """Source: EC2 API reference, ModifyVolume, Throughput."""
    from moto.ec2.models.elastic_block_store import Volume

    modify = Volume.modify

    def modified(volume: Any, *given: Any, **named: Any) -> None:
        modify(volume, *given, **named)
        if volume.volume_type != "gp3":
            volume.throughput = None

    Volume.modify = modified  # type: ignore[method-assign,assignment]


def _another_attribute_leaves_the_groups_alone() -> None:
    """moto takes each attribute of an instance that it does not know for an empty list of security groups.

    Source: EC2 API reference, ModifyInstanceAttribute.
    """
    from moto.ec2.responses.instances import InstanceResponse

    groups = InstanceResponse._security_grp_instance_attribute_handler

    def changed(response: Any) -> bool:
        if behaviour := response._get_param("InstanceInitiatedShutdownBehavior.Value"):
            instance = response.ec2_backend.get_instance(response._get_param("InstanceId"))
            instance.instance_initiated_shutdown_behavior = behaviour
            return True
        return bool(response._get_param("Groups")) and groups(response)

    InstanceResponse._security_grp_instance_attribute_handler = changed  # type: ignore[method-assign,assignment]
