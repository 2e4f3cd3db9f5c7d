"""Reject spec values that match the schema but cannot work, such as reserved addresses or undersized CIDRs.

Each rule yields `SpecViolation(path, message, hint, related_paths)`. A path is the keys and list indices that lead to a
value. A violation is dropped if schema recovery has put a placeholder at one of its `related_paths`.
"""

import ipaddress
import re
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import urlsplit

from meshlab.model.spec.schemas.base import SpecModel
from meshlab.model.spec.schemas.cluster import Spec
from meshlab.model.spec.validation.source_map import KeyPath
from meshlab.model.spec.validation.violation import SpecViolation

_VERSION_PATTERN = re.compile(r"v?\d{1,4}\.\d{1,4}\.\d{1,4}(?:[-+][0-9A-Za-z.-]{1,40})?")
_AWS_REGION_PATTERN = re.compile(r"[a-z]{2,4}(?:-[a-z]+)+-\d{1,2}")
_SCHEMES = ("https", "http", "grpc")
# kube-controller-manager assigns each node a /24 of the pod CIDR (/64 for IPv6) and allows at most 2^16 of
# them. kube-apiserver needs at least 8 service addresses, and up to v1.33 allows at most 2^20. From v1.34, the
# DisableAllocatorDualWrite feature gate lifts that limit (cmd/kube-apiserver/app/options/validation.go).
_NODE_PREFIX_LENGTH = {4: 24, 6: 64}
_MAX_NODE_BITS = 16
_MIN_SERVICE_BITS = 3
_MAX_SERVICE_BITS = 20
_LARGE_SERVICE_CIDR_SINCE = (1, 34)
# AWS reserves the first four addresses of a subnet and the last (VPC user guide, "Subnet sizing").
_AWS_RESERVED_ADDRESSES = 4


def check_cluster_cidrs(spec: Spec) -> Iterator[SpecViolation]:
    """The pod and service CIDRs must be disjoint and use the same IP family as the machines."""
    pods, services = (ipaddress.ip_network(text) for text in (spec.networks.pods, spec.networks.services))
    related_paths: tuple[KeyPath, ...] = (("networks", "pods"), ("networks", "services"))
    if pods.version != services.version:
        yield SpecViolation(
            ("networks", "services"),
            f"services use IPv{services.version} but pods use IPv{pods.version}",
            "use one IP family; dual-stack is not supported",
            related_paths,
        )
    elif pods.overlaps(services):
        yield SpecViolation(
            ("networks", "services"),
            f"the service CIDR {services} overlaps the pod CIDR {pods}",
            "choose another range",
            related_paths,
        )
    addressed_machines = [(i, m) for i, m in enumerate(spec.machines) if m.address]
    if addressed_machines and all(
        ipaddress.ip_address(m.address).version != pods.version for _, m in addressed_machines
    ):
        _, first_machine = addressed_machines[0]
        yield SpecViolation(
            ("networks", "pods"),
            f"pods use IPv{pods.version}, but {first_machine.name} has the address {first_machine.address}",
            "use the same IP family for both",
            tuple(("machines", i, "address") for i, _ in addressed_machines),
        )


def check_cluster_cidr_sizes(spec: Spec) -> Iterator[SpecViolation]:
    """The pod and service CIDRs must have sizes that Kubernetes accepts."""
    pods, services = (ipaddress.ip_network(text) for text in (spec.networks.pods, spec.networks.services))
    node_bits = _NODE_PREFIX_LENGTH[pods.version] - pods.prefixlen
    if node_bits < 0:
        yield SpecViolation(
            ("networks", "pods"),
            f"the pod CIDR {pods} is smaller than the /{_NODE_PREFIX_LENGTH[pods.version]} that each node needs",
            "use a larger range, such as 10.244.0.0/16",
        )
    elif node_bits > _MAX_NODE_BITS:
        yield SpecViolation(
            ("networks", "pods"),
            f"the pod CIDR {pods} is larger than Kubernetes allows",
            f"use a /{_NODE_PREFIX_LENGTH[pods.version] - _MAX_NODE_BITS} or smaller",
        )
    service_bits = services.max_prefixlen - services.prefixlen
    kubernetes = tuple(int(number) for number in re.findall(r"\d+", spec.versions.kubernetes)[:2])
    longest_prefix = services.max_prefixlen - _MIN_SERVICE_BITS
    shortest_prefix = services.max_prefixlen - _MAX_SERVICE_BITS
    if service_bits < _MIN_SERVICE_BITS:
        yield SpecViolation(
            ("networks", "services"),
            f"the service CIDR {services} is smaller than a /{longest_prefix}",
            "kube-apiserver will not start; use a larger range",
        )
    elif service_bits > _MAX_SERVICE_BITS and kubernetes < _LARGE_SERVICE_CIDR_SINCE:
        yield SpecViolation(
            ("networks", "services"),
            f"the service CIDR {services} is larger than a /{shortest_prefix}",
            f"kube-apiserver {spec.versions.kubernetes} will not start; a range this large needs v1.34 or later",
            (("versions", "kubernetes"),),
        )


def check_distinct_locations(spec: Spec) -> Iterator[SpecViolation]:
    """The zones of a site need distinct IDs and subnets, and sites need disjoint networks."""
    for i, site in enumerate(spec.sites):
        zone_by_id: dict[str, str] = {}
        for j, zone in enumerate(site.zones):
            path: KeyPath = ("sites", i, "zones", j)
            if zone.zone_id and zone.zone_id in zone_by_id:
                other = zone_by_id[zone.zone_id]
                yield SpecViolation(
                    (*path, "zone-id"), f"{zone.name} has the same zone-id as {other}", "use unique IDs"
                )
            zone_by_id.setdefault(zone.zone_id, zone.name)
            for k, earlier_zone in enumerate(site.zones[:j]):
                if zone.subnet and earlier_zone.subnet and cidrs_overlap(zone.subnet, earlier_zone.subnet):
                    yield SpecViolation(
                        (*path, "subnet"),
                        f"{zone.subnet} of {zone.name} overlaps {earlier_zone.subnet} of {earlier_zone.name}",
                        "give each zone its own range",
                        (("sites", i, "zones", k, "subnet"),),
                    )
                    break
        for other_index, other_site in enumerate(spec.sites[:i]):
            if site.network and other_site.network and cidrs_overlap(site.network, other_site.network):
                yield SpecViolation(
                    ("sites", i, "network"),
                    f"{site.network} of {site.name} overlaps {other_site.network} of {other_site.name}",
                    "give each site its own range",
                    (("sites", other_index, "network"),),
                )


def check_reserved_addresses(spec: Spec) -> Iterator[SpecViolation]:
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
            continue  # Another rule reports addresses outside the subnet. A /31 or /32 reserves none.
        offset = int(address) - int(network.network_address)
        is_aws = site.place == "aws-region"
        is_broadcast = offset == network.num_addresses - 1 and (address.version == 4 or is_aws)
        reserved_count = _AWS_RESERVED_ADDRESSES if is_aws else 1
        if offset < reserved_count or is_broadcast:
            reason = "AWS reserves it" if is_aws else "it is the network or broadcast address"
            yield SpecViolation(
                ("machines", i, "address"),
                f"{machine.address} cannot be assigned to a machine: {reason}",
                f"usable addresses start at {network[reserved_count]}",
            )


def check_aws_regions(spec: Spec) -> Iterator[SpecViolation]:
    """An AWS region must have a name like us-east-1."""
    for i, site in enumerate(spec.sites):
        if site.place == "aws-region" and site.region and not _AWS_REGION_PATTERN.fullmatch(site.region):
            yield SpecViolation(
                ("sites", i, "region"), f"{site.region!r} is not an AWS region", "for example us-east-1"
            )


def check_elastic_ips(spec: Spec) -> Iterator[SpecViolation]:
    """`elastic-ip` requires `public-address`."""
    for i, machine in enumerate(spec.machines):
        if machine.elastic_ip and not machine.public_address:
            yield SpecViolation(
                ("machines", i, "elastic-ip"),
                f"{machine.name} has an Elastic IP but no public address",
                "set `public-address: true` or `elastic-ip: false`",
            )


def check_vault_storage(spec: Spec) -> Iterator[SpecViolation]:
    """Only Vault has audit and snapshot volumes. Snapshots need both a volume and an interval."""
    for i, group in enumerate(spec.raft_groups):
        if group.backup_every and group.engine != "etcd":
            yield SpecViolation(
                ("raft-groups", i, "backup-every"),
                "`backup-every` applies only to etcd",
                "set `snapshot-every` on the Vault workload",
            )
    for i, workload in enumerate(spec.workloads):
        set_keys = [
            key for key in ("audit_storage", "snapshot_storage", "snapshot_every") if getattr(workload, key)
        ]
        if not set_keys:
            continue
        path: KeyPath = ("workloads", i, set_keys[-1].replace("_", "-"))
        has_only_one_setting = bool(workload.snapshot_storage) != bool(workload.snapshot_every)
        if workload.role != "vault":
            yield SpecViolation(path, f"{workload.name} is not a Vault workload", f"remove `{path[-1]}`")
        elif has_only_one_setting or 0 < workload.snapshot_every < 60:
            hint = "set both `snapshot-storage` and `snapshot-every` (at least 1m)"
            yield SpecViolation(path, f"{workload.name} has invalid snapshot settings", hint)


def check_omni_settings(spec: Spec) -> Iterator[SpecViolation]:
    """Omni SaaS supports etcd backup intervals of 1 to 24 hours."""
    omni = spec.orchestrator
    if omni is None:
        return
    if omni.hosted == "saas" and omni.backup_every and not 3600 <= omni.backup_every <= 86400:
        yield SpecViolation(
            ("orchestrator", "backup-every"), "unsupported Omni backup interval", "use 1h to 24h"
        )


def check_extension_names(spec: Spec) -> Iterator[SpecViolation]:
    """The names in a list of system extensions must be valid and unique."""
    lists: list[tuple[KeyPath, tuple[str, ...]]] = [((), spec.extensions)]
    lists += [(("groups", i), group.extensions) for i, group in enumerate(spec.groups)]
    lists += [(("machines", i), machine.extensions) for i, machine in enumerate(spec.machines)]
    if spec.orchestrator:
        lists.append((("orchestrator",), spec.orchestrator.extensions))
    hint = "list each Talos system extension once by its Image Factory name, such as siderolabs/iscsi-tools"
    for path, names in lists:
        for i, name in enumerate(names):
            if name in names[:i] or not re.fullmatch(r"[a-z0-9-]+/[a-z0-9][a-z0-9.-]*", name):
                yield SpecViolation((*path, "extensions", i), f"duplicate or invalid extension {name}", hint)


def check_endpoint_urls(spec: Spec) -> Iterator[SpecViolation]:
    """Every endpoint must be a URL with a host."""
    endpoints: list[tuple[KeyPath, str]] = [(("networks", "endpoint"), spec.networks.endpoint)]
    if spec.discovery:
        endpoints.append((("discovery", "endpoint"), spec.discovery.endpoint))
    if spec.orchestrator:
        endpoints.append((("orchestrator", "endpoint"), spec.orchestrator.endpoint))
    for path, text in endpoints:
        if text and not _is_valid_url(text):
            yield SpecViolation(
                path, f"{text[:80]!r} is not a valid URL", "for example https://k8s.example:6443"
            )


def check_version_syntax(spec: Spec) -> Iterator[SpecViolation]:
    """Versions must have the form major.minor.patch, because they become image tags."""
    for key in ("talos", "kubernetes", "etcd", "omni"):
        text = getattr(spec.versions, key)
        if not text and key in ("etcd", "omni"):  # These two are optional.
            continue
        if not _VERSION_PATTERN.fullmatch(text):
            yield SpecViolation(
                ("versions", key), f"{text[:60]!r} is not a valid version", "for example v1.13.9"
            )


def check_nonzero_capacities(spec: Spec) -> Iterator[SpecViolation]:
    """Sizes and rates must be positive or omitted, and packet loss must be below 100%."""
    for i, machine in enumerate(spec.machines):
        yield from _reject_explicit_zeros(machine, ("machines", i), "cores", "memory", "network-rate")
        for j, disk in enumerate(machine.disks):
            yield from _reject_explicit_zeros(disk, ("machines", i, "disks", j), "size", "endurance")
    for i, link in enumerate(spec.links):
        yield from _reject_explicit_zeros(link, ("links", i), "bandwidth")
        if link.loss >= 1:
            yield SpecViolation(
                ("links", i, "loss"), "packet loss must be below 100%", "lower `loss` or remove the link"
            )
    for i, workload in enumerate(spec.workloads):
        yield from _reject_explicit_zeros(workload, ("workloads", i), "storage", "cores", "memory")


def check_endpoint_filters(spec: Spec) -> Iterator[SpecViolation]:
    """Each KubeSpan endpoint filter must be a CIDR, optionally prefixed with `!` to exclude it."""
    for i, text in enumerate(spec.overlay.endpoint_filters if spec.overlay else ()):
        try:
            ipaddress.ip_network(text.removeprefix("!"))
        except ValueError:
            path: KeyPath = ("overlay", "endpoint-filters", i)
            yield SpecViolation(
                path, f"{text[:60]!r} is not a valid CIDR", "for example 0.0.0.0/0 or !10.0.0.0/8"
            )


def _reject_explicit_zeros(model: SpecModel, path: KeyPath, *keys: str) -> Iterator[SpecViolation]:
    for key in keys:
        field = key.replace("-", "_")
        value: Any = getattr(model, field)
        if field in model.model_fields_set and value == 0:
            yield SpecViolation((*path, key), f"{key} is zero", "omit it if the value is unknown")


def cidrs_overlap(a: str, b: str) -> bool:
    """Return whether two networks share an address."""
    first = ipaddress.ip_network(a)
    second = ipaddress.ip_network(b)
    return first.version == second.version and first.overlaps(second)


def _is_valid_url(text: str) -> bool:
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


RULES: tuple[Callable[[Spec], Iterator[SpecViolation]], ...] = (
    check_cluster_cidrs,
    check_cluster_cidr_sizes,
    check_distinct_locations,
    check_reserved_addresses,
    check_aws_regions,
    check_elastic_ips,
    check_vault_storage,
    check_omni_settings,
    check_extension_names,
    check_endpoint_urls,
    check_version_syntax,
    check_nonzero_capacities,
    check_endpoint_filters,
)
