"""EC2 operations on AMIs, launch templates and instances."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.objects import (
    Image,
    Instance,
    LaunchTemplate,
    build_tag_specifications,
    parse_tags,
    to_tag_list,
)
from meshlab.live.aws.session import AwsSession
from meshlab.live.aws.volumes import Volume
from meshlab.live.secret import Secret

TALOS_AMI_OWNER_ID = "540036508848"
STANDARD_FAMILIES = "acdhimrtz"
"""First letters of the instance types under the standard vCPU quota, except for `OTHER_FAMILIES`."""
OTHER_FAMILIES = ("dl", "hpc", "inf", "mac", "trn")
MAX_USER_DATA_BYTES = 16 * 1024
ROOT_DEVICE = "/dev/xvda"
_RESOURCE_TYPES_TAGGED_AT_LAUNCH = ("instance", "volume", "network-interface")


@dataclass(frozen=True)
class LaunchSpec:
    """The launch settings shared by all instances of a role.

    Parameters
    ----------
    volume
        The encrypted root volume, which also holds the etcd data.
    kms_key
        The volume's encryption key. None selects the account's default EBS key.
    hop_limit
        The IMDS response hop limit. 1 blocks pods, and 2 lets Vault use the instance profile.
    """

    image: str
    instance_type: str
    security_groups: tuple[str, ...]
    volume: Volume = Volume()
    volume_device: str = ROOT_DEVICE
    kms_key: str | None = None
    hop_limit: int = 1
    profile: str | None = None
    """The name of the IAM instance profile, if any."""
    termination_protection: bool = True
    tags: Mapping[str, str] | None = None

    def to_template_data(self) -> dict[str, Any]:
        """Return the settings as ``LaunchTemplateData``."""
        data: dict[str, Any] = {
            "ImageId": self.image,
            "InstanceType": self.instance_type,
            "SecurityGroupIds": list(self.security_groups),
            "BlockDeviceMappings": _build_device_mappings(self.volume, self.volume_device, self.kms_key),
            "MetadataOptions": {
                "HttpTokens": "required",
                "HttpEndpoint": "enabled",
                "HttpPutResponseHopLimit": self.hop_limit,
            },
            "DisableApiTermination": self.termination_protection,
            "InstanceInitiatedShutdownBehavior": "stop",
        }
        if self.profile:
            data["IamInstanceProfile"] = {"Name": self.profile}
        if self.tags:
            data["TagSpecifications"] = build_launch_tags(self.tags)
        return data


def build_launch_tags(tags: Mapping[str, str]) -> list[dict[str, Any]]:
    """Return the TagSpecifications for an instance, its volumes and its network interfaces."""
    return [{"ResourceType": kind, "Tags": to_tag_list(tags)} for kind in _RESOURCE_TYPES_TAGGED_AT_LAUNCH]


def _build_device_mappings(
    volume: Volume, device: str = ROOT_DEVICE, kms_key: str | None = None
) -> list[dict[str, Any]]:
    ebs: dict[str, Any] = {
        "VolumeSize": volume.gib,
        "VolumeType": volume.type,
        "Encrypted": True,
        "DeleteOnTermination": True,
        **{key.capitalize(): value for key, value in volume.provisioned.items()},
        **({"KmsKeyId": kms_key} if kms_key else {}),
    }
    return [{"DeviceName": device, "Ebs": ebs}]


def find_talos_image(aws: AwsSession, version: str, arch: str = "amd64") -> Image:
    """Return the official Talos AMI for an exact version and architecture in the session's region.

    Raises
    ------
    AwsError
        NOT_FOUND if no AMI matches, or INVALID if several do.
    """
    name = f"talos-{version}-{aws.region}-{arch}"
    rows = aws.rows(
        "ec2",
        "describe_images",
        "Images",
        Owners=[TALOS_AMI_OWNER_ID],
        Filters=[{"Name": "name", "Values": [name]}, {"Name": "state", "Values": ["available"]}],
    )
    if len(rows) != 1:
        kind = ErrorKind.INVALID if rows else ErrorKind.NOT_FOUND
        raise AwsError(
            kind,
            "TalosImage",
            f"expected one AMI named {name} (owner {TALOS_AMI_OWNER_ID}), found {len(rows)}",
        )
    return Image(rows[0]["ImageId"], rows[0]["Name"], rows[0]["Architecture"], rows[0]["OwnerId"])


def list_zones_offering(aws: AwsSession, instance_type: str) -> tuple[str, ...]:
    """Return the sorted names of the zones that offer an instance type."""
    rows = aws.rows(
        "ec2",
        "describe_instance_type_offerings",
        "InstanceTypeOfferings",
        LocationType="availability-zone",
        Filters=[{"Name": "instance-type", "Values": [instance_type]}],
    )
    return tuple(sorted(row["Location"] for row in rows))


def get_quota(aws: AwsSession, service: str, code: str) -> float:
    """Return the account's applied value of a quota, by its Service Quotas codes."""
    response = aws.call("service-quotas", "get_service_quota", ServiceCode=service, QuotaCode=code)
    return float(response["Quota"]["Value"])


def is_standard_instance_type(instance_type: str) -> bool:
    """Return whether a type counts towards the vCPU quota for standard instances."""
    return instance_type[:1] in STANDARD_FAMILIES and not instance_type.startswith(OTHER_FAMILIES)


def get_architecture(aws: AwsSession, instance_type: str) -> str:
    """The architecture of an instance type as Talos names it: ``amd64`` or ``arm64``."""
    supported = _describe_instance_types(aws, [instance_type])[instance_type]["ProcessorInfo"][
        "SupportedArchitectures"
    ]
    return "arm64" if "arm64" in supported else "amd64"


def list_instance_store_sizes(aws: AwsSession, instance_type: str) -> list[int]:
    """Return the size in bytes of each NVMe instance store volume of an instance type."""
    info = _describe_instance_types(aws, [instance_type])[instance_type].get("InstanceStorageInfo", {})
    if info.get("NvmeSupport") == "unsupported":
        return []
    return [disk["SizeInGB"] * 10**9 for disk in info.get("Disks", ()) for _ in range(disk["Count"])]


def count_vcpus_in_use(aws: AwsSession, *, exclude_tag: tuple[str, str]) -> float:
    """Count the vCPUs under the standard On-Demand quota, except on instances with `exclude_tag`."""
    states = [{"Name": "instance-state-name", "Values": ["pending", "running"]}]
    instances = [
        item
        for item in _describe_instances(aws, Filters=states)
        if item.on_demand and item.tags.get(exclude_tag[0]) != exclude_tag[1]
    ]
    types = [item.type for item in instances if is_standard_instance_type(item.type)]
    type_info = _describe_instance_types(aws, sorted(set(types))) if types else {}
    return float(sum(type_info[kind]["VCpuInfo"]["DefaultVCpus"] for kind in types))


def _describe_instance_types(aws: AwsSession, types: list[str]) -> dict[str, dict[str, Any]]:
    rows = aws.rows("ec2", "describe_instance_types", "InstanceTypes", InstanceTypes=types)
    return {row["InstanceType"]: row for row in rows}


def create_launch_template(
    aws: AwsSession, name: str, spec: LaunchSpec, tags: Mapping[str, str], *, token: str
) -> LaunchTemplate:
    """Create a launch template without user data. The token makes this idempotent, and names are unique."""
    row = aws.call(
        "ec2",
        "create_launch_template",
        LaunchTemplateName=name,
        LaunchTemplateData=spec.to_template_data(),
        ClientToken=token,
        TagSpecifications=build_tag_specifications("launch-template", tags),
    )["LaunchTemplate"]
    return parse_launch_template(row)


def get_template_data(aws: AwsSession, template: str) -> dict[str, Any]:
    """Return the ``LaunchTemplateData`` of a template's default version."""
    rows = aws.rows(
        "ec2",
        "describe_launch_template_versions",
        "LaunchTemplateVersions",
        LaunchTemplateId=template,
        Versions=["$Default"],
    )
    data: dict[str, Any] = rows[0]["LaunchTemplateData"]
    return data


def renew_launch_template(aws: AwsSession, template: str, spec: LaunchSpec, *, token: str) -> int:
    """Create a new default version of a launch template and return its number."""
    version = aws.call(
        "ec2",
        "create_launch_template_version",
        LaunchTemplateId=template,
        LaunchTemplateData=spec.to_template_data(),
        ClientToken=token,
    )["LaunchTemplateVersion"]
    number = int(version["VersionNumber"])
    params = {"LaunchTemplateId": template, "DefaultVersion": str(number)}
    aws.call("ec2", "modify_launch_template", ClientToken=token, **params)
    return number


def delete_launch_template(aws: AwsSession, template: str) -> None:
    """Delete a launch template and all its versions."""
    aws.call("ec2", "delete_launch_template", LaunchTemplateId=template)


def run_instance(
    aws: AwsSession,
    *,
    token: str,
    template: str,
    subnet: str,
    private_ip: str,
    tags: Mapping[str, str],
    user_data: Secret[bytes] | bytes | None = None,
    volume: Volume | None = None,
    kms_key: str | None = None,
    overrides: Mapping[str, Any] | None = None,
) -> Instance:
    """Launch an instance from a template's default version. The token makes this idempotent.

    The instance, its volumes and its network interfaces are tagged. User data that is a machine config contains
    the cluster's private keys. Without user data, the machine stays in maintenance mode, to be configured over
    the Talos API. `volume`, encrypted with `kms_key`, replaces the template's root volume. `overrides` are further
    parameters of RunInstances, such as ``InstanceType``.

    Raises
    ------
    AwsError
        TOKEN_SPENT when the token was used with other parameters, or its instance has been terminated.
    ValueError
        The user data is larger than 16 KiB.
    """
    params: dict[str, Any] = {"LaunchTemplate": {"LaunchTemplateId": template}}
    params |= overrides or {}
    if volume is not None:
        params["BlockDeviceMappings"] = _build_device_mappings(volume, kms_key=kms_key)
    if user_data is not None:
        raw = user_data.reveal() if isinstance(user_data, Secret) else user_data
        if len(raw) > MAX_USER_DATA_BYTES:
            raise ValueError(
                f"user data is {len(raw)} bytes, over EC2's limit of {MAX_USER_DATA_BYTES}: generate the config without"
                " docs"
            )
        params["UserData"] = raw
    response = aws.call(
        "ec2",
        "run_instances",
        MinCount=1,
        MaxCount=1,
        ClientToken=token,
        SubnetId=subnet,
        PrivateIpAddress=private_ip,
        TagSpecifications=build_launch_tags(tags),
        **params,
    )
    return parse_instance(response["Instances"][0])


def get_instance(aws: AwsSession, instance_id: str) -> Instance:
    """Return an instance, or raise NOT_FOUND."""
    instances = _describe_instances(aws, InstanceIds=[instance_id])
    if not instances:
        raise AwsError(ErrorKind.NOT_FOUND, "InvalidInstanceID.NotFound", f"instance {instance_id} not found")
    return instances[0]


def _describe_instances(aws: AwsSession, **params: Any) -> list[Instance]:
    reservations = aws.rows("ec2", "describe_instances", "Reservations", **params)
    instances = [parse_instance(row) for reservation in reservations for row in reservation["Instances"]]
    return sorted(instances, key=lambda item: item.id)


def is_protected(aws: AwsSession, instance_id: str) -> bool:
    """Whether an instance is protected against termination."""
    params = {"InstanceId": instance_id, "Attribute": "disableApiTermination"}
    return bool(
        aws.call("ec2", "describe_instance_attribute", **params)["DisableApiTermination"].get("Value")
    )


def set_termination_protection(aws: AwsSession, instance_id: str, enabled: bool) -> None:
    """Enable or disable termination protection. Idempotent."""
    aws.call(
        "ec2", "modify_instance_attribute", InstanceId=instance_id, DisableApiTermination={"Value": enabled}
    )


def terminate(aws: AwsSession, instance_id: str) -> None:
    """Terminate an instance. Idempotent. Fails with PROTECTED under termination protection."""
    aws.call("ec2", "terminate_instances", InstanceIds=[instance_id])


def stop(aws: AwsSession, instance_id: str) -> None:
    """Stop an instance. Its EBS volumes persist, but its instance store is erased."""
    aws.call("ec2", "stop_instances", InstanceIds=[instance_id])


def start(aws: AwsSession, instance_id: str) -> None:
    """Start a stopped instance."""
    aws.call("ec2", "start_instances", InstanceIds=[instance_id])


def change_type(aws: AwsSession, instance_id: str, instance_type: str) -> None:
    """Change the type of a stopped instance. Idempotent."""
    attribute_value = {"Value": instance_type}
    aws.call("ec2", "modify_instance_attribute", InstanceId=instance_id, InstanceType=attribute_value)


def get_console_output(aws: AwsSession, instance_id: str) -> str:
    """Return up to the last 64 KiB of an instance's serial console output.

    Without ``Latest``, AWS returns output buffered at the last start, minutes late. The option requires a Nitro
    instance, as does the Talos image.
    """
    response = aws.call("ec2", "get_console_output", InstanceId=instance_id, Latest=True)
    return str(response.get("Output", ""))


def parse_launch_template(row: Mapping[str, Any]) -> LaunchTemplate:
    """Convert an item of DescribeLaunchTemplates."""
    return LaunchTemplate(
        row["LaunchTemplateId"], row["LaunchTemplateName"], int(row["DefaultVersionNumber"]), parse_tags(row)
    )


def parse_instance(row: Mapping[str, Any]) -> Instance:
    """Convert an item of DescribeInstances."""
    reason = row.get("StateReason", {})
    text = ": ".join(part for part in (reason.get("Code", ""), reason.get("Message", "")) if part)
    return Instance(
        id=row["InstanceId"],
        state=row["State"]["Name"],
        zone=row.get("Placement", {}).get("AvailabilityZone", ""),
        subnet=row.get("SubnetId", "") or "",
        private_ip=row.get("PrivateIpAddress", "") or "",
        public_ip=row.get("PublicIpAddress", "") or "",
        type=row.get("InstanceType", ""),
        image=row.get("ImageId", ""),
        token=row.get("ClientToken", "") or "",
        state_reason=text or row.get("StateTransitionReason", "") or "",
        on_demand=not row.get("InstanceLifecycle"),
        tags=parse_tags(row),
        description=row,
    )
