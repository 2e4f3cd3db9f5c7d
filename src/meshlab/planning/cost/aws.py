"""What AWS takes: instances, volumes, addresses, gateways, and the bytes that cross a border."""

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
    """Gives the lines of the machines on AWS, and of what they send."""
    machines = [m for m in topology.machines if paid_at(m, topology) == "aws"]
    listed = list_priced(topology, "aws", draws)
    yield from _instances(listed, topology, draws)
    yield from _volumes([m for m in listed if stated(m, "disks")], topology, draws)
    yield from _unknown_volumes(listed, draws)
    public = sum(m.public_address for m in machines)
    if public:
        yield hourly("public IPv4 addresses", "public-ipv4", public, draws)
    hidden = {(m.zone, region_of(m, topology)) for m in machines if not m.public_address}
    for region, count in sorted(Counter(region for _, region in hidden).items()):
        yield hourly("NAT gateways, one for each zone", "nat-gateway", count, draws, region)
    balancers = sum(one.technology == "aws-nlb" for one in topology.of(LoadBalancer))
    if count := balancers or int(".elb." in topology.networks.endpoint):
        yield hourly("network load balancer", "nlb", count, draws, topology.aws_region)
        yield hourly(
            "network load balancer, capacity units", "nlb-capacity", count, draws, topology.aws_region
        )
    moved = flows(topology, draws)
    for flow in moved:
        yield _moved(flow, draws)
    if hidden:
        yield _translated(machines, moved, draws)


def _instances(machines: Sequence[Machine], topology: Topology, draws: Draws) -> Iterator[Line]:
    counts = Counter(
        (m.instance_type if stated(m, "instance-type") else "", region_of(m, topology)) for m in machines
    )
    several = len({region for _, region in counts}) > 1
    for (kind, region), count in sorted(counts.items()):
        where = f", {region}" if several else ""
        if not kind:
            how = "set the machines' `instance-type` in the spec"
            yield unpriced(f"EC2 instances without a type{where}", count, "piece", how, draws)
        elif draws.priced(kind, region):
            yield hourly(f"EC2 {kind}{where}", kind, count, draws, region)
        else:
            yield unpriced(f"EC2 {kind}{where}", count, "piece", f"add {kind} to {TABLE}", draws)


def _volumes(machines: Sequence[Machine], topology: Topology, draws: Draws) -> Iterator[Line]:
    """EBS volumes, and what they may do beyond what they come with: gp3 3,000 IOPS and 125 MiB/s, io2 nothing."""
    for medium in EBS:
        mine = [
            (d, region_of(m, topology)) for m in machines for d in m.disks if d.medium == medium and d.size
        ]
        several = len({region for _, region in mine}) > 1
        for region in sorted({region for _, region in mine}):
            volumes = [disk for disk, there in mine if there == region]
            amount = sum(disk.size for disk in volumes) / GIB
            name = f"EBS {medium}{f', {region}' if several else ''}"
            if draws.priced(medium, region):
                monthly = draws.price(medium, region) * amount
                yield Line(name, amount, "GiB", monthly, draws.price_source(medium, region))
            else:
                yield unpriced(name, amount, "GiB", f"add {medium} to {TABLE}", draws)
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
    """io2 is sold by its IOPS; ``io2-provisioned`` says how many a volume has of which the spec says none."""
    silent = sum(not disk.iops for disk in volumes)
    bought = draws.zeros() + sum(disk.iops for disk in volumes)
    rows = ["io2-iops"]
    if silent:
        bought = bought + silent * draws.price("io2-provisioned")
        rows = [*rows, "io2-provisioned"]
    monthly = bought * draws.price("io2-iops")
    sources = draws.sources("price", *rows)
    yield Line("EBS io2, provisioned IOPS", float(bought.mean()), "IOPS", monthly, sources)


def _beyond_gp3(volumes: Sequence[Disk], draws: Draws) -> Iterator[Line]:
    table = disks()
    included = {what: row.mid * SCALE[row.unit] for (medium, what), row in table.items() if medium == "gp3"}
    more = sum(max(0.0, disk.iops - included["iops"]) for disk in volumes)
    if more:
        source = draws.sources("price", "gp3-iops")
        yield Line("EBS gp3, more IOPS", more, "IOPS", draws.price("gp3-iops") * more, source)
    quicker = sum(max(0.0, disk.throughput - included["throughput"]) for disk in volumes) / 2**20
    if quicker:
        monthly = draws.price("gp3-throughput") * quicker
        source = draws.sources("price", "gp3-throughput")
        yield Line("EBS gp3, more throughput", quicker, "MiB/s", monthly, source)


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
    """What leaves instances without a public address goes through NAT gateways, which take their own price a GB."""
    import numpy as np

    out = [flow for flow in moved if flow.crosses == "internet"]
    share = sum(not m.public_address for m in machines) / len(machines)
    passed = share * sum((flow.bytes for flow in out), start=draws.zeros()) / GB
    source = f"{draws.sources('price', 'nat-gb')}; assumes equal traffic per instance"
    return Line("NAT gateways, bytes", float(np.median(passed)), "GB", passed * draws.price("nat-gb"), source)
