"""Immutable records of AWS resources, with the attributes that provisioning needs."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Zone:
    """An availability zone. Names differ from account to account, ids do not."""

    name: str
    id: str
    state: str


@dataclass(frozen=True)
class Image:
    """A machine image."""

    id: str
    name: str
    architecture: str
    owner: str


@dataclass(frozen=True)
class Vpc:
    """A virtual network."""

    id: str
    cidr: str
    state: str
    tags: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Subnet:
    """A subnet in one zone."""

    id: str
    vpc: str
    zone: str
    cidr: str
    public: bool
    """Whether new instances get a public address."""
    tags: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Gateway:
    """An internet gateway. `vpc` is empty if it is detached."""

    id: str
    vpc: str
    tags: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class RouteTable:
    """A route table: ``routes`` are (destination, target), ``associations`` are (association id, subnet)."""

    id: str
    vpc: str
    routes: tuple[tuple[str, str], ...]
    associations: tuple[tuple[str, str], ...]
    main: bool
    """Whether this is the VPC's main route table."""
    tags: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class GroupRule:
    """A security group rule. `protocol` is ``tcp``, ``udp`` or ``-1`` (all).

    ``peers`` are IPv4 or IPv6 networks, ids of groups or prefix lists, or ``self`` for the group itself.
    """

    protocol: str
    first_port: int
    last_port: int
    peers: tuple[str, ...]
    description: str = field(default="", compare=False)


@dataclass(frozen=True)
class SecurityGroup:
    """A security group and its rules."""

    id: str
    vpc: str
    name: str
    ingress: tuple[GroupRule, ...]
    egress: tuple[GroupRule, ...]
    tags: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class LaunchTemplate:
    """A launch template and its default version."""

    id: str
    name: str
    version: int
    tags: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Instance:
    """An EC2 instance.

    `token` is the client token of its launch request. `state_reason` explains the last state transition.
    `on_demand` is False for Spot and Capacity Block instances. `description` is the whole item of DescribeInstances.
    """

    id: str
    state: str
    zone: str
    subnet: str
    private_ip: str
    public_ip: str
    type: str
    image: str
    token: str
    state_reason: str = ""
    on_demand: bool = True
    tags: Mapping[str, str] = field(default_factory=dict)
    description: Mapping[str, Any] = field(default_factory=dict, compare=False, repr=False)


@dataclass(frozen=True)
class ElasticIp:
    """An Elastic IP. `association` is empty if it is not in use."""

    id: str
    public_ip: str
    association: str
    instance: str
    tags: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class KmsKey:
    """A KMS key; ``state`` is Enabled, Disabled, PendingDeletion…"""

    id: str
    arn: str
    state: str
    aliases: tuple[str, ...] = ()


def parse_tags(row: Mapping[str, Any]) -> dict[str, str]:
    """Return the tags of an API response item as a dict sorted by key."""
    return {
        tag["Key"]: tag["Value"] for tag in sorted(row.get("Tags") or [], key=lambda tag: str(tag["Key"]))
    }


def to_tag_list(tags: Mapping[str, str]) -> list[dict[str, str]]:
    """Convert tags to the API's list of Key/Value pairs."""
    return [{"Key": key, "Value": value} for key, value in sorted(tags.items())]


def build_tag_specifications(kind: str, tags: Mapping[str, str]) -> list[dict[str, Any]]:
    """Return the TagSpecifications for one resource type."""
    return [{"ResourceType": kind, "Tags": to_tag_list(tags)}]
