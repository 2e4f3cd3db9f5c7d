"""Monkey patches for differences between moto and AWS that cannot be corrected through API calls."""

from typing import Any
from unittest.mock import patch

ID_TAG = "meshlab:emulated-id"
"""A VPC or subnet that is created with this tag gets its value as ID."""


def apply_patches() -> None:
    """Patch moto's classes. Call this once, in the moto process."""
    _patch_group_rule_description()
    _patch_launch_template_tags()
    _patch_launch_volume_performance()
    _patch_modify_volume_throughput()
    _patch_modify_instance_attribute()
    _patch_elastic_ip_resource_type()
    _patch_remove_missing_role()
    _patch_network_ids()
    _patch_monitoring()


def _patch_monitoring() -> None:
    """Add the two calls, which moto lacks. Source: EC2 API reference, MonitorInstances and UnmonitorInstances."""
    from moto.core.responses import ActionResult
    from moto.ec2.responses.monitoring import Monitoring

    def set_state(response: Any, state: str) -> Any:
        response.error_on_dryrun()
        instances = response.ec2_backend.get_multi_instances_by_id(response._get_param("InstanceIds", []))
        for instance in instances:
            instance.monitoring_state = state
        changes = [{"InstanceId": instance.id, "Monitoring": {"State": state}} for instance in instances]
        return ActionResult({"InstanceMonitorings": changes})

    Monitoring.monitor_instances = lambda response: set_state(response, "enabled")  # type: ignore[method-assign,assignment]
    Monitoring.unmonitor_instances = lambda response: set_state(response, "disabled")  # type: ignore[method-assign,assignment]


def _patch_network_ids() -> None:
    """Let the emulator choose the IDs of an existing VPC and its subnets, which a spec states in advance."""
    from moto.ec2.responses.subnets import Subnets
    from moto.ec2.responses.vpcs import VPCs

    def wrap(create: Any, generator: str) -> Any:
        def patched_create(response: Any) -> Any:
            for specification in response._get_param("TagSpecifications", []):
                for tag in specification.get("Tags", ()):
                    if tag["Key"] == ID_TAG:
                        with patch(generator, return_value=tag["Value"]):
                            return create(response)
            return create(response)

        return patched_create

    VPCs.create_vpc = wrap(VPCs.create_vpc, "moto.ec2.models.vpcs.random_vpc_id")  # type: ignore[method-assign]
    Subnets.create_subnet = wrap(Subnets.create_subnet, "moto.ec2.models.subnets.random_subnet_id")  # type: ignore[method-assign]


def _patch_remove_missing_role() -> None:
    """Return NoSuchEntity instead of crashing. Source: IAM API reference, RemoveRoleFromInstanceProfile."""
    from moto.iam.exceptions import NotFoundException
    from moto.iam.models import IAMBackend

    remove = IAMBackend.remove_role_from_instance_profile

    def patched_remove(backend: Any, profile: str, role: str) -> None:
        try:
            remove(backend, profile, role)
        except ValueError:
            raise NotFoundException(f"Role {role} in Instance Profile {profile} cannot be found.") from None

    IAMBackend.remove_role_from_instance_profile = patched_remove  # type: ignore[method-assign,assignment]


def _patch_elastic_ip_resource_type() -> None:
    """Source: EC2 API reference, TagDescription, resourceType."""
    from moto.ec2.utils import EC2_PREFIX_TO_RESOURCE

    EC2_PREFIX_TO_RESOURCE["eipalloc"] = "elastic-ip"


def _patch_group_rule_description() -> None:
    """Keep the description of rules that refer to a security group.

    Source: EC2 API reference, SecurityGroupRule and UserIdGroupPair.
    """
    from moto.ec2.models.security_groups import SecurityGroupRule

    description = property(
        lambda rule: rule.ip_range.get("Description") or rule.source_group.get("Description")
    )
    SecurityGroupRule.description = description  # type: ignore[method-assign,assignment]


def _patch_launch_template_tags() -> None:
    """Keep a launch template's own tags off the resources that it launches.

    Source: EC2 API reference, CreateLaunchTemplate, TagSpecification.N.
    """
    from moto.ec2.models.launch_templates import LaunchTemplateBackend

    create = LaunchTemplateBackend.create_launch_template

    def patched_create(backend: Any, name: str, description: str, data: dict[str, Any], tags: Any) -> Any:
        tag_specs = [
            spec for spec in data.pop("TagSpecifications", []) if spec["ResourceType"] != "launch-template"
        ]
        return create(
            backend, name, description, data | ({"TagSpecifications": tag_specs} if tag_specs else {}), tags
        )

    LaunchTemplateBackend.create_launch_template = patched_create  # type: ignore[method-assign,assignment]


def _patch_launch_volume_performance() -> None:
    """Keep the IOPS and throughput of a launch. moto drops them and then rejects io2 volumes.

    Source: EC2 API reference, EbsBlockDevice.
    """
    from moto.ec2.models.instances import InstanceBackend
    from moto.ec2.responses.instances import InstanceResponse

    parse = InstanceResponse._parse_block_device_mapping
    run = InstanceBackend.run_instances

    def patched_parse(response: Any) -> list[dict[str, Any]]:
        mappings = parse(response)
        for mapping, requested in zip(mappings, response._get_param("BlockDeviceMappings", []), strict=True):
            mapping["Ebs"]["Throughput"] = requested.get("Ebs", {}).get("Throughput")
        return mappings

    def patched_run(backend: Any, *args: Any, **kwargs: Any) -> Any:
        requested = {}
        for mapping in kwargs.get("block_device_mappings") or ():
            volume = mapping["Ebs"]
            if volume.get("VolumeType") == "gp3" or volume.get("Iops"):
                requested[mapping["DeviceName"]] = dict(volume)
                volume["VolumeType"] = "gp3"
        reservation = run(backend, *args, **kwargs)
        for instance in reservation.instances:
            for device, settings in requested.items():
                created_volume = backend.get_volume(instance.block_device_mapping[device].volume_id)
                created_volume.volume_type, created_volume.iops = (
                    settings["VolumeType"],
                    settings.get("Iops") or created_volume.iops,
                )
                # 125 MiB/s is the default throughput of gp3.
                created_volume.throughput = settings.get("Throughput") or (
                    125 if created_volume.volume_type == "gp3" else None
                )
        return reservation

    InstanceResponse._parse_block_device_mapping = patched_parse  # type: ignore[method-assign,assignment]
    InstanceBackend.run_instances = patched_run  # type: ignore[method-assign,assignment]


def _patch_modify_volume_throughput() -> None:
    """Clear the throughput of volumes other than gp3. Source: EC2 API reference, ModifyVolume, Throughput."""
    from moto.ec2.models.elastic_block_store import Volume

    modify = Volume.modify

    def patched_modify(volume: Any, *args: Any, **kwargs: Any) -> None:
        modify(volume, *args, **kwargs)
        if volume.volume_type != "gp3":
            volume.throughput = None

    Volume.modify = patched_modify  # type: ignore[method-assign,assignment]


def _patch_modify_instance_attribute() -> None:
    """Stop moto from clearing an instance's security groups when an unknown attribute is modified.

    Source: EC2 API reference, ModifyInstanceAttribute.
    """
    from moto.ec2.responses.instances import InstanceResponse

    modify_groups = InstanceResponse._security_grp_instance_attribute_handler

    def patched_handler(response: Any) -> bool:
        if behaviour := response._get_param("InstanceInitiatedShutdownBehavior.Value"):
            instance = response.ec2_backend.get_instance(response._get_param("InstanceId"))
            instance.instance_initiated_shutdown_behavior = behaviour
            return True
        return bool(response._get_param("Groups")) and modify_groups(response)

    InstanceResponse._security_grp_instance_attribute_handler = patched_handler  # type: ignore[method-assign,assignment]
