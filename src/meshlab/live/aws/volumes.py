"""The disk of an instance: what it is, and how it becomes another while it is in use."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, fields
from typing import Any

from meshlab.live.aws.session import AwsSession

INCLUDED = {"iops": 3000, "throughput": 125}
"""What a gp3 volume comes with, in IOPS and MiB/s (EC2 user guide, General Purpose SSD volumes)."""


@dataclass(frozen=True)
class Volume:
    """An EBS volume: its size in GiB, its type, and what it may do in IOPS and MiB/s (0 where the type has no say)."""

    gib: int = 50
    type: str = "gp3"
    iops: int = INCLUDED["iops"]
    throughput: int = INCLUDED["throughput"]

    @property
    def bought(self) -> dict[str, int]:
        """The IOPS and throughput that must be asked for, because its type does not come with them."""
        comes = Volume.of(self.gib, self.type, 0, 0)
        return {key: may for key in INCLUDED if (may := getattr(self, key)) not in (0, getattr(comes, key))}

    def changes(self, wanted: Volume) -> dict[str, int | str]:
        """Gives what has to become another value; a volume never shrinks, so one that is larger is good."""
        named = {field.name: getattr(wanted, field.name) for field in fields(self)}
        return {
            name: value
            for name, value in named.items()
            if value != getattr(self, name) and not (name == "gib" and value < self.gib)
        }

    @classmethod
    def of(cls, gib: int, kind: str, iops: int, throughput: int) -> Volume:
        """Gives a volume as it comes where nothing else is said: ``iops`` or ``throughput`` of 0."""
        included = INCLUDED if kind == "gp3" else dict.fromkeys(INCLUDED, 0)
        return cls(gib, kind, iops or included["iops"], throughput or included["throughput"])


def root_volume(aws: AwsSession, instance_id: str) -> tuple[str, Volume] | None:
    """Gives the id of an instance's first volume, and what it is; None while it has none."""
    of_it = [{"Name": "attachment.instance-id", "Values": [instance_id]}]
    return root_among(aws.rows("ec2", "describe_volumes", "Volumes", Filters=of_it), instance_id)


def root_among(rows: Iterable[Mapping[str, Any]], instance_id: str) -> tuple[str, Volume] | None:
    """Gives the same of volumes that were listed."""
    found = [
        row for row in rows if any(a.get("InstanceId") == instance_id for a in row.get("Attachments", []))
    ]
    if not found:
        return None
    row = min(found, key=lambda one: str(one["Attachments"][0]["Device"]))
    iops = int(row.get("Iops") or 0)
    throughput = int(row.get("Throughput") or 0)
    return str(row["VolumeId"]), Volume.of(int(row["Size"]), str(row["VolumeType"]), iops, throughput)


def modify_volume(aws: AwsSession, volume_id: str, changes: dict[str, int | str]) -> None:
    """Makes a volume another, while it is used; AWS takes the next change of the same volume after six hours."""
    names = {"gib": "Size", "type": "VolumeType", "iops": "Iops", "throughput": "Throughput"}
    # 0 is what a type has no say in: the throughput of io2 is not asked for.
    asked = {names[key]: value for key, value in changes.items() if value}
    aws.call("ec2", "modify_volume", VolumeId=volume_id, **asked)
