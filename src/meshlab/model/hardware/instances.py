"""The sizes of cloud instance types, from data/instances.csv."""

import re
from dataclasses import dataclass
from functools import cache

from meshlab.model.data_files import data_file

GIB = 2.0**30
_MIB = 2.0**20
_SIZED_NAME_PATTERNS = (
    ("digitalocean", r"(?:s|g|gd|c2|m|m3|m6|so|so1_5)-(\d{1,3})vcpu-(\d{1,4})gb(?:-[\w-]+)?", GIB),
    ("vultr", r"v(?:c2|hf|hp|oc-[a-z])-(\d{1,3})c-(\d{1,4})gb(?:-[\w-]+)?", GIB),
    ("scaleway", r"pop2(?:-h[cm])?-(\d{1,3})c-(\d{1,4})g", GIB),
    ("gcp", r"(?:[a-z]\d[a-z]?-)?custom-(\d{1,3})-(\d{1,8})(?:-ext)?", _MIB),
)
"""Instance types whose names state their vCPUs and memory, as (provider, name pattern, memory unit in bytes)."""


@dataclass(frozen=True)
class InstanceType:
    """An instance type. `cores` are vCPUs; `memory` and the included system `disk` (0: none) are in bytes."""

    name: str
    provider: str
    cores: int
    memory: float
    disk: float = 0.0
    vpc_cni_pods: int = 0
    """The pod limit of an EC2 type with the Amazon VPC CNI, without prefix delegation."""


@cache
def _load_catalogue() -> dict[str, InstanceType]:
    from meshlab.base.parsing.table import read_table

    return {
        row["name"].lower(): InstanceType(
            name=row["name"],
            provider=row["provider"],
            cores=int(row["cores"]),
            memory=int(row["memory-mib"]) * _MIB,
            disk=int(row["disk-gb"] or 0) * 1e9,
            vpc_cni_pods=int(row["vpc-cni-pods"] or 0),
        )
        for row in read_table(data_file("instances.csv")).rows
    }


def instance_type(name: str) -> InstanceType | None:
    """Look up an instance type, ignoring letter case; return None if it is unknown.

    Examples
    --------
    >>> instance_type("cx43").cores, instance_type("t3.medium").provider
    (8, 'aws')
    """
    for provider, pattern, unit in _SIZED_NAME_PATTERNS:
        if match := re.fullmatch(pattern, name.lower()):
            return InstanceType(name, provider, int(match[1]), int(match[2]) * unit)
    return _load_catalogue().get(name.lower()) if name else None


def instance_types(provider: str) -> list[InstanceType]:
    """Return the catalogue of one provider (``aws``, ``azure``, ``gcp``, ``hetzner``), smallest first."""
    matching = (instance for instance in _load_catalogue().values() if instance.provider == provider)
    return sorted(matching, key=lambda instance: (instance.cores, instance.memory, instance.name))


def get_instance_size(name: str) -> tuple[int, float] | None:
    """Return the vCPUs and bytes of memory of an instance type, or None if it is unknown."""
    instance = instance_type(name)
    return (instance.cores, instance.memory) if instance else None


def find_smallest_aws_instance(cores: int, memory: float) -> str:
    """Return the smallest c6i, m6i or r6i type with at least these vCPUs and bytes, or an empty string."""
    candidates = (
        instance for instance in instance_types("aws") if re.fullmatch(r"[cmr]6i\.\w*large", instance.name)
    )
    return next(
        (instance.name for instance in candidates if instance.cores >= cores and instance.memory >= memory),
        "",
    )
