"""Timings, quotas and other settings of the emulated AWS account."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Network

STANDARD_VCPU_QUOTA = "L-1216C47A"
"""Service-quotas code of "Running On-Demand Standard (A, C, D, H, I, M, R, T, Z) instances", in vCPUs."""

USER_DATA_LIMIT = 16 * 1024
"""Bytes of user data before base64. Source: EC2 user guide, instance user data."""


@dataclass(frozen=True)
class AwsTimings:
    """Durations in seconds, shortened so that a bring-up is fast. Values on real AWS are in parentheses.

    Parameters
    ----------
    pending_s
        Time from launch or start to running (5-30).
    status_s
        Time from running until status checks pass (60-180).
    stopping_s, shutting_down_s
        Time from the request to stopped (10-60) or terminated (20-60).
    read_lag_s
        Bounds of the uniform delay before any new resource is visible (usually under 1, sometimes much more).
    profile_lag_s
        Delay before a new instance profile or its role propagates to EC2 (2-120).
    trail_lag_s
        Delay before a call appears in LookupEvents (up to 900).
    role_lag_s
        Delay before pods can use a role attached to a running instance (a few seconds).
    """

    pending_s: float = 0.4
    status_s: float = 0.4
    stopping_s: float = 0.4
    shutting_down_s: float = 0.4
    read_lag_s: tuple[float, float] = (0.0, 0.2)
    profile_lag_s: float = 0.3
    trail_lag_s: float = 0.0
    role_lag_s: float = 3.0


@dataclass(frozen=True)
class AwsSettings:
    """The account's configuration and quotas.

    `standard_vcpus`, `addresses` (Elastic IPs), `vpcs`, `gateways` (internet gateways) and `rules_per_group`
    (security group rules) are service quotas.

    Parameters
    ----------
    zone_ids
        Zone IDs by zone name, which differ between AWS accounts. Unlisted zones use moto's IDs.
    page_size
        The default number of results per page. Real EC2 pages are larger.
    refused_networks
        Networks that a VPC must not overlap, with reasons. AWS enforces the first four.
        AWS accepts an overlap with Talos' default pod and service networks, but the cluster cannot work.
    """

    region: str = "us-east-1"
    talos_versions: tuple[str, ...] = ("v1.13.9",)
    timings: AwsTimings = field(default_factory=AwsTimings)
    standard_vcpus: int = 64
    addresses: int = 5
    seed: int = 0
    """Seeds the random delay before each new resource becomes visible."""
    page_size: int = 5
    zone_ids: Mapping[str, str] = field(default_factory=dict)
    refused_networks: tuple[tuple[IPv4Network, str], ...] = (
        (IPv4Network("0.0.0.0/8"), "this network"),
        (IPv4Network("127.0.0.0/8"), "loopback"),
        (IPv4Network("169.254.0.0/16"), "link-local"),
        (IPv4Network("224.0.0.0/3"), "multicast and reserved"),
        (IPv4Network("10.244.0.0/16"), "Talos' default pod network"),
        (IPv4Network("10.96.0.0/12"), "Talos' default service network"),
    )
    vpcs: int = 5
    gateways: int = 5
    rules_per_group: int = 60
