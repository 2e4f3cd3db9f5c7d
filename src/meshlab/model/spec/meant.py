"""Reject spec values that match the schema but cannot work, such as reserved addresses or undersized CIDRs."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import urlsplit

from meshlab.model.spec.found import Found
from meshlab.model.spec.schema import Part, Spec
from meshlab.model.spec.source_map import Path

Network = ipaddress.IPv4Network | ipaddress.IPv6Network

_VERSION = re.compile(r"v?\d{1,4}\.\d{1,4}\.\d{1,4}(?:[-+][0-9A-Za-z.-]{1,40})?")
_REGION = re.compile(r"[a-z]{2,4}(?:-[a-z]+)+-\d{1,2}")
_SCHEMES = ("https", "http", "grpc")
# kube-controller-manager assigns each node a /24 of the pod CIDR (/64 for IPv6) and allows at most 2^16 of
# them. kube-apiserver needs at least 8 service addresses, and up to v1.33 allows at most 2^20. From v1.34, the
# DisableAllocatorDualWrite feature gate lifts that limit (cmd/kube-apiserver/app/options/validation.go).
_NODE = {4: 24, 6: 64}
_MOST_NODES_BITS = 16
_FEWEST_SERVICES_BITS = 3
_MOST_SERVICES_BITS = 20
_WIDE_SERVICES = (1, 34)
# AWS reserves the first four addresses of a subnet and the last (VPC user guide, "Subnet sizing").
_KEPT_BY_AWS = 4


def cluster_networks_are_apart(spec: Spec) -> Iterator[Found]:
    """The pod and service CIDRs must be disjoint and use the same IP family as the machines."""
    pods, services = (ipaddress.ip_network(text) for text in (spec.networks.pods, spec.networks.services))
    related_paths: tuple[Path, ...] = (("networks", "pods"), ("networks", "services"))
    if pods.version != services.version:
        yield Found(
            ("networks", "services"),
            f"services use IPv{services.version} but pods use IPv{pods.version}",
            "use one IP family; dual-stack is not supported",
            related_paths,
        )
    elif pods.overlaps(services):
        yield Found(
            ("networks", "services"),
            f"the service CIDR {services} overlaps the pod CIDR {pods}",
            "choose another range",
            related_paths,
        )
    addressed_machines = [(i, m) for i, m in enumerate(spec.machines) if m.address]
    if addressed_machines and all(
        ipaddress.ip_address(m.address).version != pods.version for _, m in addressed_machines
    ):
        first = addressed_machines[0][1]
        yield Found(
            ("networks", "pods"),
            f"pods use IPv{pods.version}, but {first.name} has the address {first.address}",
            "use the same IP family for both",
            tuple(("machines", i, "address") for i, _ in addressed_machines),
        )


def cluster_networks_have_room(spec: Spec) -> Iterator[Found]:
    """The pod and service CIDRs must have sizes that Kubernetes accepts."""
    pods, services = (ipaddress.ip_network(text) for text in (spec.networks.pods, spec.networks.services))
    bits = _NODE[pods.version] - pods.prefixlen
    if bits < 0:
        yield Found(
            ("networks", "pods"),
            f"the pod CIDR {pods} is smaller than the /{_NODE[pods.version]} that each node needs",
            "use a larger range, such as 10.244.0.0/16",
        )
    elif bits > _MOST_NODES_BITS:
        yield Found(
            ("networks", "pods"),
            f"the pod CIDR {pods} is larger than Kubernetes allows",
            f"use a /{_NODE[pods.version] - _MOST_NODES_BITS} or smaller",
        )
    bits = services.max_prefixlen - services.prefixlen
    kubernetes = tuple(int(number) for number in re.findall(r"\d+", spec.versions.kubernetes)[:2])
    narrow, wide = (services.max_prefixlen - n for n in (_FEWEST_SERVICES_BITS, _MOST_SERVICES_BITS))
    if bits < _FEWEST_SERVICES_BITS:
        yield Found(
            ("networks", "services"),
            f"the service CIDR {services} is smaller than a /{narrow}",
            "kube-apiserver will not start; use a larger range",
        )
    elif bits > _MOST_SERVICES_BITS and kubernetes < _WIDE_SERVICES:
        yield Found(
            ("networks", "services"),
            f"the service CIDR {services} is larger than a /{wide}",
            f"kube-apiserver {spec.versions.kubernetes} will not start; a range this large needs v1.34 or later",
            (("versions", "kubernetes"),),
        )


def zones_are_apart(spec: Spec) -> Iterator[Found]:
    """The zones of a site need distinct IDs and subnets, and sites need disjoint networks."""
    for i, site in enumerate(spec.sites):
        ids: dict[str, str] = {}
        for j, zone in enumerate(site.zones):
            path: Path = ("sites", i, "zones", j)
            if zone.zone_id and zone.zone_id in ids:
                other = ids[zone.zone_id]
                yield Found(
                    (*path, "zone-id"), f"{zone.name} has the same zone-id as {other}", "use unique IDs"
                )
            ids.setdefault(zone.zone_id, zone.name)
            for k, before in enumerate(site.zones[:j]):
                if zone.subnet and before.subnet and _overlap(zone.subnet, before.subnet):
                    yield Found(
                        (*path, "subnet"),
                        f"{zone.subnet} of {zone.name} overlaps {before.subnet} of {before.name}",
                        "give each zone its own range",
                        (("sites", i, "zones", k, "subnet"),),
                    )
                    break
        for h, other_site in enumerate(spec.sites[:i]):
            if site.network and other_site.network and _overlap(site.network, other_site.network):
                yield Found(
                    ("sites", i, "network"),
                    f"{site.network} of {site.name} overlaps {other_site.network} of {other_site.name}",
                    "give each site its own range",
                    (("sites", h, "network"),),
                )


def addresses_can_be_given(spec: Spec) -> Iterator[Found]:
    """A machine cannot use a network address, a broadcast address or one that AWS reserves."""
    locations = {zone.name: (site, zone.subnet) for site in spec.sites for zone in site.zones}
    locations |= {site.name: (site, site.network) for site in spec.sites}
    for i, machine in enumerate(spec.machines):
        site, subnet = locations.get(machine.zone or machine.site or "", (None, ""))
        if not machine.address or not subnet or site is None:
            continue
        address = ipaddress.ip_address(machine.address)
        network = ipaddress.ip_network(subnet)
        if address not in network or network.max_prefixlen - network.prefixlen < 2:
            continue
        offset = int(address) - int(network.network_address)
        is_broadcast = offset == network.num_addresses - 1 and (
            address.version == 4 or site.place == "aws-region"
        )
        reserved_count = _KEPT_BY_AWS if site.place == "aws-region" else 1
        if offset < reserved_count or is_broadcast:
            reason = (
                "AWS reserves it" if site.place == "aws-region" else "it is the network or broadcast address"
            )
            yield Found(
                ("machines", i, "address"),
                f"{machine.address} cannot be assigned to a machine: {reason}",
                f"usable addresses start at {network[reserved_count]}",
            )


def regions_are_regions(spec: Spec) -> Iterator[Found]:
    """An AWS region must have a name like us-east-1."""
    for i, site in enumerate(spec.sites):
        if site.place == "aws-region" and site.region and not _REGION.fullmatch(site.region):
            yield Found(
                ("sites", i, "region"), f"{site.region!r} is not an AWS region", "for example us-east-1"
            )


def elastic_addresses_are_public(spec: Spec) -> Iterator[Found]:
    """`elastic-ip` requires `public-address`."""
    for i, machine in enumerate(spec.machines):
        if machine.elastic_ip and not machine.public_address:
            yield Found(
                ("machines", i, "elastic-ip"),
                f"{machine.name} has an Elastic IP but no public address",
                "set `public-address: true` or `elastic-ip: false`",
            )


def vault_alone_keeps_logs_and_snapshots(spec: Spec) -> Iterator[Found]:
    """Only Vault has audit and snapshot volumes. Snapshots need both a volume and an interval."""
    for i, workload in enumerate(spec.workloads):
        set_keys = [
            key for key in ("audit_storage", "snapshot_storage", "snapshot_every") if getattr(workload, key)
        ]
        if not set_keys:
            continue
        path: Path = ("workloads", i, set_keys[-1].replace("_", "-"))
        if workload.role != "vault":
            yield Found(path, f"{workload.name} is not a Vault workload", f"remove `{path[-1]}`")
        elif (
            bool(workload.snapshot_storage) != bool(workload.snapshot_every)
            or 0 < workload.snapshot_every < 60
        ):
            hint = "set both `snapshot-storage` and `snapshot-every` (at least 1m)"
            yield Found(path, f"{workload.name} has invalid snapshot settings", hint)


def omni_takes_its_settings(spec: Spec) -> Iterator[Found]:
    """Omni SaaS supports etcd backup intervals of 1 to 24 hours. Extension names must be valid and unique."""
    omni = spec.orchestrator
    if omni is None:
        return
    if omni.hosted == "saas" and omni.backup_every and not 3600 <= omni.backup_every <= 86400:
        yield Found(("orchestrator", "backup-every"), "unsupported Omni backup interval", "use 1h to 24h")
    for i, name in enumerate(omni.extensions):
        if name in omni.extensions[:i] or not re.fullmatch(r"[a-z0-9-]+/[a-z0-9][a-z0-9.-]*", name):
            hint = "list each Talos system extension once by its Image Factory name, such as siderolabs/iscsi-tools"
            yield Found(("orchestrator", "extensions", i), f"duplicate or invalid extension {name}", hint)


def endpoints_are_addresses(spec: Spec) -> Iterator[Found]:
    """Every endpoint must be a URL with a host."""
    endpoints: list[tuple[Path, str]] = [(("networks", "endpoint"), spec.networks.endpoint)]
    if spec.discovery:
        endpoints.append((("discovery", "endpoint"), spec.discovery.endpoint))
    if spec.orchestrator:
        endpoints.append((("orchestrator", "endpoint"), spec.orchestrator.endpoint))
    for path, text in endpoints:
        if text and not _is_address(text):
            yield Found(path, f"{text[:80]!r} is not a valid URL", "for example https://k8s.example:6443")


def versions_are_versions(spec: Spec) -> Iterator[Found]:
    """Versions must have the form major.minor.patch, because they become image tags."""
    for key in ("talos", "kubernetes", "etcd", "omni"):
        text = getattr(spec.versions, key)
        if (text or key not in ("etcd", "omni")) and not _VERSION.fullmatch(text):
            yield Found(("versions", key), f"{text[:60]!r} is not a valid version", "for example v1.13.9")


def what_is_there_is_more_than_nothing(spec: Spec) -> Iterator[Found]:
    """Sizes and rates must be positive or omitted, and packet loss must be below 100%."""
    for i, machine in enumerate(spec.machines):
        yield from _nothing(machine, ("machines", i), "cores", "memory", "network-rate")
        for j, disk in enumerate(machine.disks):
            yield from _nothing(disk, ("machines", i, "disks", j), "size", "endurance")
    for i, link in enumerate(spec.links):
        yield from _nothing(link, ("links", i), "bandwidth")
        if link.loss >= 1:
            yield Found(
                ("links", i, "loss"), "packet loss must be below 100%", "lower `loss` or remove the link"
            )
    for i, workload in enumerate(spec.workloads):
        yield from _nothing(workload, ("workloads", i), "storage", "cores", "memory")


def filters_are_networks(spec: Spec) -> Iterator[Found]:
    """Each KubeSpan endpoint filter must be a CIDR, optionally prefixed with `!` to exclude it."""
    for i, text in enumerate(spec.overlay.endpoint_filters if spec.overlay else ()):
        try:
            ipaddress.ip_network(text.removeprefix("!"))
        except ValueError:
            path: Path = ("overlay", "endpoint-filters", i)
            yield Found(path, f"{text[:60]!r} is not a valid CIDR", "for example 0.0.0.0/0 or !10.0.0.0/8")


def _nothing(part: Part, path: Path, *keys: str) -> Iterator[Found]:
    for key in keys:
        field = key.replace("-", "_")
        value: Any = getattr(part, field)
        if field in part.model_fields_set and value == 0:
            yield Found((*path, key), f"{key} is zero", "omit it if the value is unknown")


def _overlap(a: str, b: str) -> bool:
    first = ipaddress.ip_network(a)
    second = ipaddress.ip_network(b)
    return first.version == second.version and first.overlaps(second)


def _is_address(text: str) -> bool:
    try:
        url = urlsplit(text)
        return (
            url.scheme in _SCHEMES
            and bool(url.hostname)
            and url.port != 0
            and not set(text) & set(' \t\n<>"')
        )
    except ValueError:
        return False


RULES: tuple[Callable[[Spec], Iterator[Found]], ...] = (
    cluster_networks_are_apart,
    cluster_networks_have_room,
    zones_are_apart,
    addresses_can_be_given,
    regions_are_regions,
    elastic_addresses_are_public,
    vault_alone_keeps_logs_and_snapshots,
    omni_takes_its_settings,
    endpoints_are_addresses,
    versions_are_versions,
    what_is_there_is_more_than_nothing,
    filters_are_networks,
)
