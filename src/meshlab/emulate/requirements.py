"""Validate that a spec can be emulated, before anything is started."""

import re
from collections.abc import Iterator

from meshlab.base.messages.suggestions import suggest_names
from meshlab.emulate.image_catalog import (
    EXTENSIONS,
    PUBLISHED_ENV_VAR,
    find_pull_error,
    is_discontinued,
    list_releases,
)
from meshlab.emulate.network.addresses import PRIVATE_RANGES, find_private_range, loopback
from meshlab.live.talos.config_schema.minors import MINORS, get_nearest_minor
from meshlab.model import LiveError, Topology
from meshlab.review.compatibility import parse_version

_PRIVATE_RANGES_TEXT = f"{', '.join(PRIVATE_RANGES[:-1])} or {PRIVATE_RANGES[-1]}"
_DNS_LABEL_PATTERN = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"


class CannotEmulate(LiveError):
    """The emulator does not support something in the spec; the message lists what to change."""


def check(topology: Topology, *, omni: bool = False) -> None:
    """Raise `CannotEmulate` with every reason why a cluster cannot be emulated."""
    problems = [
        *_find_address_problems(topology),
        *_find_version_problems(topology),
        *_find_aws_problems(topology),
        *_find_kubernetes_problems(topology),
    ]
    if omni:
        problems += _find_omni_problems(topology)
    if problems:
        raise CannotEmulate("\n  - ".join([f"cluster {topology.name} cannot be emulated:", *problems]))


def _find_address_problems(topology: Topology) -> Iterator[str]:
    address_owners = {"127.0.0.1": "localhost"}
    for machine in topology.machines:
        name = machine.name
        address = machine.address
        if find_private_range(address) is None:
            description = f"the address {address}" if address else "no address"
            yield f"{name} has {description}: set its `address` to one in {_PRIVATE_RANGES_TEXT}"
        elif (owner := address_owners.setdefault(loopback(address), name)) != name:
            yield (
                f"{name} ({address}) would share {loopback(address)} with {owner}: "
                "change one of the last three octets of its `address`"
            )
    if find_private_range(topology.networks.pods) is None:
        yield f"the pod network is {topology.networks.pods}: set `networks.pods` to a block in {_PRIVATE_RANGES_TEXT}"


def _find_version_problems(topology: Topology) -> Iterator[str]:
    versions = topology.versions
    for software, version, repository in (
        ("talos", versions.talos, get_nearest_minor(versions.talos).installer),
        ("kubernetes", versions.kubernetes, "ghcr.io/siderolabs/kubelet"),
    ):
        newest_by_minor = {parse_version(release)[:2]: f"v{release}" for release in list_releases(software)}
        minor = parse_version(version)[:2]
        image = f"{repository}:{version}"
        advice = (
            f"{software.title()} {version} is not available in the emulator: set `versions.{software}` to"
        )
        if software == "talos" and minor < min(MINORS):
            yield f"{advice} {' or '.join(newest_by_minor[supported_minor] for supported_minor in MINORS)}"
        elif find_pull_error(image):
            nearest_release = (
                newest_by_minor.get(minor)
                or newest_by_minor[
                    max(newest_by_minor) if minor > max(newest_by_minor) else min(newest_by_minor)
                ]
            )
            yield f"{advice} {nearest_release}, or, if {version} exists, set {PUBLISHED_ENV_VAR}={image}"


def _find_aws_problems(topology: Topology) -> Iterator[str]:
    region = topology.aws_region
    cloud_sites = {site.name for site in topology.sites if site.place == "aws-region"}
    for zone in dict.fromkeys(m.zone for m in topology.machines if m.site in cloud_sites and m.zone):
        if region and not re.fullmatch(f"{re.escape(region)}[a-z]", zone):
            yield (
                f"{zone} is not an availability zone of {region}, the one region that is emulated: "
                f"use zone names such as {region}a"
            )


def _find_kubernetes_problems(topology: Topology) -> Iterator[str]:
    """Yield problems that the API server or a kubelet would otherwise report late in a bring-up."""
    for machine in topology.machines:
        if not re.fullmatch(rf"{_DNS_LABEL_PATTERN}(\.{_DNS_LABEL_PATTERN})*", machine.name):
            yield f"{machine.name} is not a valid node name: use lowercase letters, digits, '-' and '.'"
    for workload in topology.workloads:
        if workload.is_blockchain and not re.fullmatch(_DNS_LABEL_PATTERN, workload.name):
            yield f"{workload.name} is not a valid StatefulSet name: use lowercase letters, digits and '-'"
        if not workload.image:
            yield f"workload {workload.name} has no container image: set its `image`"
        elif is_discontinued(workload.image):
            yield f"{workload.image} is not published: set the `image` of {workload.name} to one that is"


def _find_omni_problems(topology: Topology) -> Iterator[str]:
    for extension in topology.orchestrator.extensions if topology.orchestrator else ():
        if (name := extension.removeprefix("siderolabs/")) not in EXTENSIONS:
            hint = "".join(
                f" (did you mean siderolabs/{suggestion}?)" for suggestion in suggest_names(name, EXTENSIONS)
            )
            yield f"the emulated Omni does not offer {extension}{hint}: change `orchestrator.extensions`"
    for machine in topology.machines:
        installable = any(disk.system or disk.name == "xvda" for disk in machine.disks)
        if machine.disks and not machine.instance_type and not installable:
            yield f"{machine.name} has no disk to install Talos on: set `system: true` on one of its `disks`"
