"""Read an instance's EBS root volume and modify it while in use."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, fields
from typing import Any, NamedTuple

from meshlab.live.aws.session import AwsSession

GP3_BASELINE = {"iops": 3000, "throughput": 125}
"""Baseline IOPS and MiB/s (EC2 user guide, General Purpose SSD volumes)."""


@dataclass(frozen=True)
class Volume:
    """An EBS volume's size, type, IOPS and throughput in MiB/s. 0 means not configurable for the type."""

    gib: int = 50
    type: str = "gp3"
    iops: int = GP3_BASELINE["iops"]
    throughput: int = GP3_BASELINE["throughput"]

    @property
    def provisioned(self) -> dict[str, int]:
        """The IOPS and throughput settings that differ from the type's baseline."""
        baseline = Volume.with_defaults(self.gib, self.type, 0, 0)
        return {
            key: value
            for key in GP3_BASELINE
            if (value := getattr(self, key)) not in (0, getattr(baseline, key))
        }

    def changes(self, wanted: Volume) -> dict[str, int | str]:
        """Return the fields to modify to match `wanted`. A smaller size is ignored, as volumes cannot shrink."""
        desired = {field.name: getattr(wanted, field.name) for field in fields(self)}
        return {
            name: value
            for name, value in desired.items()
            if value != getattr(self, name) and not (name == "gib" and value < self.gib)
        }

    @classmethod
    def with_defaults(cls, gib: int, volume_type: str, iops: int, throughput: int) -> Volume:
        """Create a volume, replacing an `iops` or `throughput` of 0 with the type's baseline."""
        baseline = GP3_BASELINE if volume_type == "gp3" else dict.fromkeys(GP3_BASELINE, 0)
        return cls(gib, volume_type, iops or baseline["iops"], throughput or baseline["throughput"])


class AttachedVolume(NamedTuple):
    """An existing volume's ID and settings."""

    id: str
    volume: Volume


def root_volume(aws: AwsSession, instance_id: str) -> AttachedVolume | None:
    """Return the ID and settings of an instance's first volume, or None if it has none."""
    filters = [{"Name": "attachment.instance-id", "Values": [instance_id]}]
    return select_root_volume(aws.rows("ec2", "describe_volumes", "Volumes", Filters=filters), instance_id)


def select_root_volume(rows: Iterable[Mapping[str, Any]], instance_id: str) -> AttachedVolume | None:
    """Like `root_volume`, but select from existing DescribeVolumes results."""
    attached_volumes = [
        row for row in rows if any(a.get("InstanceId") == instance_id for a in row.get("Attachments", []))
    ]
    if not attached_volumes:
        return None
    row = min(attached_volumes, key=lambda volume: str(volume["Attachments"][0]["Device"]))
    iops = int(row.get("Iops") or 0)
    throughput = int(row.get("Throughput") or 0)
    volume = Volume.with_defaults(int(row["Size"]), str(row["VolumeType"]), iops, throughput)
    return AttachedVolume(str(row["VolumeId"]), volume)


def modify_volume(aws: AwsSession, volume_id: str, changes: dict[str, int | str]) -> None:
    """Modify an attached volume. AWS accepts the next modification after six hours."""
    names = {"gib": "Size", "type": "VolumeType", "iops": "Iops", "throughput": "Throughput"}
    # Omit settings that the type does not support, such as throughput for io2.
    params = {names[key]: value for key, value in changes.items() if value}
    aws.call("ec2", "modify_volume", VolumeId=volume_id, **params)
