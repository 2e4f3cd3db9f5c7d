"""AWS costs: instances, volumes, addresses, gateways and data transfer.

A `PriceSampler` draws Monte Carlo samples from the rows of the price table, so each amount in USD is an array.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from meshlab.capacity.cost.line import (
    GB,
    GIB,
    BillLine,
    find_list_priced_machines,
    is_spot,
    make_hourly_line,
    make_instance_line,
    make_monthly_line,
    make_optional_line,
    make_unpriced_line,
)
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.traffic import Flow, list_billable_flows
from meshlab.model import Disk, Machine, Topology
from meshlab.model.components import LoadBalancer
from meshlab.model.hardware.billing import EBS_TYPES, get_billing_category, get_price_region
from meshlab.model.tables.loading import UNIT_SCALE, load_disk_table
from meshlab.review.endpoint_host import find_own_dns_name
from meshlab.review.interface import is_specified
from meshlab.simulate.input_samples import compute_median


class _InstanceKind(NamedTuple):
    """What the instances of one bill line share. `type` is empty if the spec does not state it."""

    type: str
    region: str
    is_spot: bool


def price_aws_machines(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the lines that each machine on AWS causes by itself. A plan bills these for an instance."""
    machines = _list_aws_machines(topology)
    list_priced_machines = find_list_priced_machines(topology, "aws", sampler)
    yield from _price_instances(list_priced_machines, topology, sampler)
    yield from _price_volumes(
        [machine for machine in list_priced_machines if is_specified(machine, "disks")], topology, sampler
    )
    yield from _list_unpriced_volumes(list_priced_machines, sampler)
    if public_count := sum(machine.public_address for machine in machines):
        yield price_public_addresses(public_count, sampler)
    if monitored := [machine for machine in machines if machine.detailed_monitoring]:
        line = make_hourly_line(
            "detailed monitoring", "detailed-monitoring", len(monitored), sampler, topology.aws_region
        )
        yield line.charge_to(monitored)


def price_public_addresses(count: int, sampler: PriceSampler) -> BillLine:
    """Return the line for public IPv4 addresses. An Elastic IP costs the same, whether or not it is in use."""
    return make_hourly_line("public IPv4 addresses", "public-ipv4", count, sampler)


def _list_aws_machines(topology: Topology) -> list[Machine]:
    return [machine for machine in topology.machines if get_billing_category(machine, topology) == "aws"]


def price_aws(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield the bill lines for machines on AWS and their traffic."""
    yield from price_aws_machines(topology, sampler)
    machines = _list_aws_machines(topology)
    private_zones = {
        (machine.zone, get_price_region(machine, topology))
        for machine in machines
        if not machine.public_address
    }
    for region, count in sorted(Counter(region for _, region in private_zones).items()):
        yield make_hourly_line("NAT gateways, one for each zone", "nat-gateway", count, sampler, region)
    load_balancer_count = sum(
        balancer.technology == "aws-nlb" for balancer in topology.get_components(LoadBalancer)
    )
    # An ELB host name as the API endpoint implies a load balancer, even if the spec lists none.
    if count := load_balancer_count or int(".elb." in topology.networks.endpoint):
        yield make_hourly_line("network load balancer", "nlb", count, sampler, topology.aws_region)
        yield make_hourly_line(
            "network load balancer, capacity units", "nlb-capacity", count, sampler, topology.aws_region
        )
    yield from _price_keys_and_zone(topology, sampler)
    traffic_flows = list_billable_flows(topology, sampler)
    for flow in traffic_flows:
        yield _price_transfer(flow, sampler)
    if private_zones:
        yield _price_nat_traffic(machines, traffic_flows, sampler)


def _price_keys_and_zone(topology: Topology, sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield what a bring-up creates beside its instances. Without a control plane, there is none."""
    regions = {site.name for site in topology.sites if site.place == "aws-region"}
    if not topology.control_plane or not any(machine.site in regions for machine in topology.machines):
        return
    key_count = 1 + any(workload.seal == "awskms" for workload in topology.workloads)  # One is for the disks.
    yield make_monthly_line("KMS keys", "kms-key", key_count, sampler, topology.aws_region)
    if topology.orchestrator is None and find_own_dns_name(topology):
        yield make_monthly_line("private DNS zone", "hosted-zone", 1, sampler, topology.aws_region)


def _price_instances(
    machines: Sequence[Machine], topology: Topology, sampler: PriceSampler
) -> Iterator[BillLine]:
    groups: dict[_InstanceKind, list[Machine]] = {}
    for machine in machines:
        instance_type = machine.instance_type if is_specified(machine, "instance-type") else ""
        region = get_price_region(machine, topology)
        kind = _InstanceKind(instance_type, region, is_spot=bool(instance_type) and is_spot(machine))
        groups.setdefault(kind, []).append(machine)
    is_multi_region = len({kind.region for kind in groups}) > 1
    for kind, group in sorted(groups.items()):
        suffix = f", {kind.region}" if is_multi_region else ""
        if kind.type:
            yield make_instance_line(f"EC2 {kind.type}{suffix}", group, kind.region, sampler)
        else:
            hint = "set the machines' `instance-type` in the spec"
            if assumed_types := sorted({machine.instance_type for machine in group} - {""}):
                hint = (
                    f"{' or '.join(assumed_types)} is only assumed; "
                    "to confirm it, remove `instance-type` from the machines' `gaps` in the spec"
                )
            yield make_unpriced_line(
                f"EC2 instances without a type{suffix}", len(group), "piece", hint, sampler
            )


def _price_volumes(
    machines: Sequence[Machine], topology: Topology, sampler: PriceSampler
) -> Iterator[BillLine]:
    """Price EBS volumes and provisioned performance. gp3 includes 3,000 IOPS and 125 MiB/s; io2 includes none."""
    for medium in EBS_TYPES:
        by_region: dict[str, list[Disk]] = {}
        for machine in machines:
            for disk in machine.disks:
                if disk.medium == medium and disk.size:
                    by_region.setdefault(get_price_region(machine, topology), []).append(disk)
        for region, volumes in sorted(by_region.items()):
            size_gib = sum(disk.size for disk in volumes) / GIB
            name = f"EBS {medium}, {region}" if len(by_region) > 1 else f"EBS {medium}"
            yield make_optional_line(name, medium, size_gib, "GiB", sampler, region=region)
            performance_pricers = {"gp3": _price_gp3_extras, "io1": _price_io1_iops, "io2": _price_io2_iops}
            if medium in performance_pricers:
                yield from performance_pricers[medium](volumes, sampler)


def _list_unpriced_volumes(machines: Sequence[Machine], sampler: PriceSampler) -> Iterator[BillLine]:
    """Yield disks without an EBS type or a size. NVMe data disks are instance store, which is included."""
    untyped_disks = [
        disk
        for machine in machines
        for disk in machine.disks
        if disk.medium not in EBS_TYPES and (disk.system or disk.medium != "nvme")
    ]
    if amount := sum(disk.size for disk in untyped_disks) / GIB:
        yield make_unpriced_line(
            "EBS volumes of unknown type", amount, "GiB", "set the disks' `medium` in the spec", sampler
        )
    if count := sum(not _has_sized_disks(machine) for machine in machines):
        yield make_unpriced_line(
            "EBS volumes of unknown size", count, "piece", "set the machines' `disks` in the spec", sampler
        )


def _has_sized_disks(machine: Machine) -> bool:
    return is_specified(machine, "disks") and bool(machine.disks) and all(disk.size for disk in machine.disks)


def _price_io1_iops(volumes: Sequence[Disk], sampler: PriceSampler) -> Iterator[BillLine]:
    if iops := sum(disk.iops for disk in volumes):
        yield make_monthly_line("EBS io1, provisioned IOPS", "io1-iops", iops, sampler, unit="IOPS")
    if count := sum(not disk.iops for disk in volumes):
        yield make_unpriced_line(
            "EBS io1, unknown IOPS", count, "piece", "set the disks' `iops` in the spec", sampler
        )


def _price_io2_iops(volumes: Sequence[Disk], sampler: PriceSampler) -> Iterator[BillLine]:
    """Price io2 IOPS, using the ``io2-provisioned`` row for volumes whose IOPS the spec omits."""
    unspecified_count = sum(not disk.iops for disk in volumes)
    provisioned_iops = sampler.zeros() + sum(disk.iops for disk in volumes)
    rows = ["io2-iops"]
    if unspecified_count:
        provisioned_iops = provisioned_iops + unspecified_count * sampler.sample_price("io2-provisioned")
        rows = [*rows, "io2-provisioned"]
    monthly_usd = provisioned_iops * sampler.sample_price("io2-iops")
    sources = sampler.format_sources("price", *rows)
    yield BillLine("EBS io2, provisioned IOPS", float(provisioned_iops.mean()), "IOPS", monthly_usd, sources)


def _price_gp3_extras(volumes: Sequence[Disk], sampler: PriceSampler) -> Iterator[BillLine]:
    table = load_disk_table()
    included_performance = {
        quantity: row.mid * UNIT_SCALE[row.unit]
        for (medium, quantity), row in table.items()
        if medium == "gp3"
    }
    extra_iops = sum(max(0.0, disk.iops - included_performance["iops"]) for disk in volumes)
    if extra_iops:
        yield make_monthly_line("EBS gp3, more IOPS", "gp3-iops", extra_iops, sampler, unit="IOPS")
    extra_mib_per_s = (
        sum(max(0.0, disk.throughput - included_performance["throughput"]) for disk in volumes) / 2**20
    )
    if extra_mib_per_s:
        name = "EBS gp3, more throughput"
        yield make_monthly_line(name, "gp3-throughput", extra_mib_per_s, sampler, unit="MiB/s")


def _price_transfer(flow: Flow, sampler: PriceSampler) -> BillLine:
    item, boundary_label = {
        "zones": ("inter-az", "between zones"),
        "regions": ("inter-region", "between regions"),
        "internet": ("egress", "out of the region"),
    }[flow.crosses]
    monthly_usd = flow.bytes / GB * sampler.sample_price(item) * flow.price_share
    source = f"{flow.source}; {sampler.format_sources('price', item)}"
    name = f"{flow.name}, {boundary_label}"
    shares = {flow.workload: 1.0} if flow.workload else {}
    return BillLine(name, compute_median(flow.bytes) / GB, "GB", monthly_usd, source, shares=shares)


def _price_nat_traffic(
    machines: Sequence[Machine], traffic_flows: tuple[Flow, ...], sampler: PriceSampler
) -> BillLine:
    """Price NAT gateway processing for the internet traffic of instances without a public address."""
    egress = [flow for flow in traffic_flows if flow.crosses == "internet"]
    private_fraction = sum(not machine.public_address for machine in machines) / len(machines)
    processed_gb = private_fraction * sum((flow.bytes for flow in egress), start=sampler.zeros()) / GB
    source = f"{sampler.format_sources('price', 'nat-gb')}; assumes equal traffic per instance"
    monthly_usd = processed_gb * sampler.sample_price("nat-gb")
    return BillLine("NAT gateways, bytes", compute_median(processed_gb), "GB", monthly_usd, source)
