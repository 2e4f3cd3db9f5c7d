"""AWS costs: instances, volumes, addresses, gateways and data transfer."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from meshlab.model import Disk, Machine, Topology
from meshlab.model.components import LoadBalancer
from meshlab.planning.cost.line import (
    EBS,
    GB,
    GIB,
    TABLE,
    Line,
    hourly,
    list_priced,
    paid_at,
    region_of,
    unpriced,
)
from meshlab.planning.cost.traffic import Flow, flows
from meshlab.planning.tables import SCALE, disks
from meshlab.review.interface import stated

if TYPE_CHECKING:
    from meshlab.planning.cost.price_sampling import Draws


def aws_lines(topology: Topology, draws: Draws) -> Iterator[Line]:
    """Yield the bill lines for machines on AWS and their traffic."""
    machines = [m for m in topology.machines if paid_at(m, topology) == "aws"]
    at_list_price = list_priced(topology, "aws", draws)
    yield from _instances(at_list_price, topology, draws)
    yield from _volumes([m for m in at_list_price if stated(m, "disks")], topology, draws)
    yield from _unknown_volumes(at_list_price, draws)
    public_count = sum(m.public_address for m in machines)
    if public_count:
        yield hourly("public IPv4 addresses", "public-ipv4", public_count, draws)
    private_zones = {(m.zone, region_of(m, topology)) for m in machines if not m.public_address}
    for region, count in sorted(Counter(region for _, region in private_zones).items()):
        yield hourly("NAT gateways, one for each zone", "nat-gateway", count, draws, region)
    balancers = sum(balancer.technology == "aws-nlb" for balancer in topology.of(LoadBalancer))
    if count := balancers or int(".elb." in topology.networks.endpoint):
        yield hourly("network load balancer", "nlb", count, draws, topology.aws_region)
        yield hourly(
            "network load balancer, capacity units", "nlb-capacity", count, draws, topology.aws_region
        )
    traffic_flows = flows(topology, draws)
    for flow in traffic_flows:
        yield _moved(flow, draws)
    if private_zones:
        yield _translated(machines, traffic_flows, draws)


def _instances(machines: Sequence[Machine], topology: Topology, draws: Draws) -> Iterator[Line]:
    counts = Counter(
        (m.instance_type if stated(m, "instance-type") else "", region_of(m, topology)) for m in machines
    )
    is_multi_region = len({region for _, region in counts}) > 1
    for (instance_type, region), count in sorted(counts.items()):
        suffix = f", {region}" if is_multi_region else ""
        if not instance_type:
            hint = "set the machines' `instance-type` in the spec"
            yield unpriced(f"EC2 instances without a type{suffix}", count, "piece", hint, draws)
        elif draws.priced(instance_type, region):
            yield hourly(f"EC2 {instance_type}{suffix}", instance_type, count, draws, region)
        else:
            yield unpriced(
                f"EC2 {instance_type}{suffix}", count, "piece", f"add {instance_type} to {TABLE}", draws
            )


def _volumes(machines: Sequence[Machine], topology: Topology, draws: Draws) -> Iterator[Line]:
    """Price EBS volumes and provisioned performance. gp3 includes 3,000 IOPS and 125 MiB/s; io2 includes none."""
    for medium in EBS:
        disks_with_region = [
            (d, region_of(m, topology)) for m in machines for d in m.disks if d.medium == medium and d.size
        ]
        is_multi_region = len({region for _, region in disks_with_region}) > 1
        for region in sorted({region for _, region in disks_with_region}):
            volumes = [disk for disk, disk_region in disks_with_region if disk_region == region]
            size_gib = sum(disk.size for disk in volumes) / GIB
            name = f"EBS {medium}{f', {region}' if is_multi_region else ''}"
            if draws.priced(medium, region):
                monthly = draws.price(medium, region) * size_gib
                yield Line(name, size_gib, "GiB", monthly, draws.price_source(medium, region))
            else:
                yield unpriced(name, size_gib, "GiB", f"add {medium} to {TABLE}", draws)
            extras = {"gp3": _beyond_gp3, "io1": _io1_iops, "io2": _io2_iops}
            if medium in extras:
                yield from extras[medium](volumes, draws)


def _unknown_volumes(machines: Sequence[Machine], draws: Draws) -> Iterator[Line]:
    """Yield disks without an EBS type or a size. NVMe data disks are instance store, which is included."""
    other = [d for m in machines for d in m.disks if d.medium not in EBS and (d.system or d.medium != "nvme")]
    if amount := sum(disk.size for disk in other) / GIB:
        yield unpriced(
            "EBS volumes of unknown type", amount, "GiB", "set the disks' `medium` in the spec", draws
        )
    if count := sum(not (stated(m, "disks") and m.disks and all(d.size for d in m.disks)) for m in machines):
        yield unpriced(
            "EBS volumes of unknown size", count, "piece", "set the machines' `disks` in the spec", draws
        )


def _io1_iops(volumes: Sequence[Disk], draws: Draws) -> Iterator[Line]:
    if iops := sum(disk.iops for disk in volumes):
        yield Line(
            "EBS io1, provisioned IOPS",
            iops,
            "IOPS",
            iops * draws.price("io1-iops"),
            draws.price_source("io1-iops"),
        )
    if count := sum(not disk.iops for disk in volumes):
        yield unpriced("EBS io1, unknown IOPS", count, "piece", "set the disks' `iops` in the spec", draws)


def _io2_iops(volumes: Sequence[Disk], draws: Draws) -> Iterator[Line]:
    """Price io2 IOPS, using the ``io2-provisioned`` row for volumes whose IOPS the spec omits."""
    unspecified_count = sum(not disk.iops for disk in volumes)
    provisioned = draws.zeros() + sum(disk.iops for disk in volumes)
    rows = ["io2-iops"]
    if unspecified_count:
        provisioned = provisioned + unspecified_count * draws.price("io2-provisioned")
        rows = [*rows, "io2-provisioned"]
    monthly = provisioned * draws.price("io2-iops")
    sources = draws.sources("price", *rows)
    yield Line("EBS io2, provisioned IOPS", float(provisioned.mean()), "IOPS", monthly, sources)


def _beyond_gp3(volumes: Sequence[Disk], draws: Draws) -> Iterator[Line]:
    table = disks()
    included = {
        quantity: row.mid * SCALE[row.unit] for (medium, quantity), row in table.items() if medium == "gp3"
    }
    extra_iops = sum(max(0.0, disk.iops - included["iops"]) for disk in volumes)
    if extra_iops:
        source = draws.sources("price", "gp3-iops")
        yield Line("EBS gp3, more IOPS", extra_iops, "IOPS", draws.price("gp3-iops") * extra_iops, source)
    extra_mib_per_s = sum(max(0.0, disk.throughput - included["throughput"]) for disk in volumes) / 2**20
    if extra_mib_per_s:
        monthly = draws.price("gp3-throughput") * extra_mib_per_s
        source = draws.sources("price", "gp3-throughput")
        yield Line("EBS gp3, more throughput", extra_mib_per_s, "MiB/s", monthly, source)


def _moved(flow: Flow, draws: Draws) -> Line:
    import numpy as np

    item, across = {
        "zones": ("inter-az", "between zones"),
        "regions": ("inter-region", "between regions"),
        "internet": ("egress", "out of the region"),
    }[flow.crosses]
    monthly = flow.bytes / GB * draws.price(item)
    source = f"{flow.source}; {draws.sources('price', item)}"
    return Line(f"{flow.name}, {across}", float(np.median(flow.bytes)) / GB, "GB", monthly, source)


def _translated(machines: Sequence[Machine], moved: tuple[Flow, ...], draws: Draws) -> Line:
    """Price NAT gateway processing for the internet traffic of instances without a public address."""
    import numpy as np

    egress = [flow for flow in moved if flow.crosses == "internet"]
    private_fraction = sum(not m.public_address for m in machines) / len(machines)
    processed_gb = private_fraction * sum((flow.bytes for flow in egress), start=draws.zeros()) / GB
    source = f"{draws.sources('price', 'nat-gb')}; assumes equal traffic per instance"
    return Line(
        "NAT gateways, bytes",
        float(np.median(processed_gb)),
        "GB",
        processed_gb * draws.price("nat-gb"),
        source,
    )
