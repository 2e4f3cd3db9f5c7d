"""Check the bill against simple sums, and traffic estimates against message counts."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.capacity.cost import CostItem, monthly_cost
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.traffic import list_billable_flows
from meshlab.capacity.explore import DIMENSIONS
from meshlab.model.spec import reference


def find_item(bill: tuple[CostItem, ...], name: str) -> CostItem:
    [match] = [line for line in bill if line.item == name]
    return match


def test_instance_cost_is_hourly_price_times_hours() -> None:
    assert find_item(monthly_cost(reference()), "EC2 m6i.xlarge").monthly.mid == pytest.approx(
        3 * 0.192 * 730.5
    )


def test_total_interval_is_narrower_than_summed_bounds() -> None:
    *items, total = monthly_cost(reference())
    assert total.monthly.low > sum(i.monthly.low for i in items)
    assert total.monthly.high < sum(i.monthly.high for i in items)
    assert total.monthly.mid == pytest.approx(sum(i.monthly.mid for i in items), rel=0.05)


def test_unknown_instance_type_is_unpriced() -> None:
    cluster = reference()
    unpriced = cluster.with_component(replace(cluster.machine("master-1"), instance_type="m99.mega"))
    line = find_item(monthly_cost(unpriced), "EC2 m99.mega")
    assert "m99.mega" in line.source and line.to_dict()["monthly"] is None
    assert line.missing


def test_private_instances_need_nat_gateways() -> None:
    cluster = reference()
    for machine in cluster.control_plane:
        cluster = cluster.with_component(replace(machine, public_address=False))
    bill = monthly_cost(cluster)
    assert find_item(bill, "NAT gateways, one for each zone").count == 3
    assert not [line for line in bill if line.item == "public IPv4 addresses"]


def test_single_zone_consensus_is_free() -> None:
    cluster = reference()
    for machine in cluster.control_plane:
        cluster = cluster.with_component(replace(machine, zone="us-east-1a"))
    assert not [line for line in monthly_cost(cluster) if "consensus" in line.item]


def test_etcd_traffic_matches_message_count() -> None:
    """Two followers in other zones each acknowledge ten heartbeats per second and every write."""
    sampler = PriceSampler(1_000, 0)
    [etcd] = [f for f in list_billable_flows(reference(), sampler) if f.name == "etcd consensus"]
    message = sampler.sample_traffic("etcd-heartbeat") + sampler.sample_traffic("packet-overhead")
    writes = 6 * 0.1 + 2 * 0.5 + sampler.sample_traffic("other-write")
    entry = sampler.sample_traffic("etcd-entry") + sampler.sample_traffic("packet-overhead")
    month = 365.25 / 12 * 86_400
    assert etcd.bytes == pytest.approx(2 * month * (10 * 2 * message + writes * (entry + message)))


def test_bill_is_deterministic_per_seed() -> None:
    assert monthly_cost(reference(), seed=2) == monthly_cost(reference(), seed=2)


def test_elb_endpoint_adds_load_balancer_cost() -> None:
    cluster = reference()
    name = "https://api-1234.elb.us-east-1.amazonaws.com:6443"
    behind = replace(cluster, networks=replace(cluster.networks, endpoint=name))
    assert find_item(monthly_cost(behind), "network load balancer").monthly.mid == pytest.approx(
        0.0225 * 730.5
    )
    assert not [line for line in monthly_cost(cluster) if "load balancer" in line.item]


def test_cloud_chain_pays_egress_instead_of_transit() -> None:
    """Solana sends 93 to 560 Mbps, or 31 to 184 TB per month. At 5 to 9 cents per GB, that is thousands of USD."""
    cluster = reference()
    moved = cluster.with_component(replace(cluster.machine("worker-1"), instance_type="m6i.4xlarge"))
    bill = monthly_cost(moved)
    before = monthly_cost(cluster)
    sent = find_item(bill, "solana to its peers, out of the region")
    assert 31_000 < sent.count < 184_000
    assert sent.monthly.mid > 1_500
    assert (
        find_item(bill, "IP transit of the chains").monthly.mid
        < 0.2 * find_item(before, "IP transit of the chains").monthly.mid
    )


def test_private_egress_pays_nat_processing() -> None:
    cluster = reference()
    for machine in cluster.control_plane:
        cluster = cluster.with_component(replace(machine, public_address=False))
    bill = monthly_cost(cluster)
    egress_gb = sum(line.count for line in bill if line.item.endswith("out of the region"))
    nat_item = find_item(bill, "NAT gateways, bytes")
    assert nat_item.count == pytest.approx(egress_gb, rel=0.02)
    assert nat_item.monthly.mid == pytest.approx(nat_item.count * 0.045, rel=0.02)


def test_idle_mesh_traffic_scales_with_pairs() -> None:
    """Six directed control-plane pairs cross zones, and nine control-plane-to-worker pairs leave the region."""
    sampler = PriceSampler(500, 0)
    by_boundary = {
        f.crosses: f.bytes for f in list_billable_flows(reference(), sampler) if f.name == "KubeSpan at rest"
    }
    per_pair = sampler.sample_traffic("tunnel-idle") * 365.25 / 12 * 86_400
    assert by_boundary["zones"] == pytest.approx(6 * per_pair)
    assert by_boundary["internet"] == pytest.approx(9 * per_pair)


def test_recreated_voter_copies_database_across_zones() -> None:
    sampler = PriceSampler(500, 0)
    [sync] = [f for f in list_billable_flows(reference(), sampler) if f.name == "etcd members made anew"]
    assert sync.crosses == "zones"
    # Any leader has two followers in other zones. Each receives 0.05 to 1 GB, up to 6 times a year.
    assert 0 < float(sync.bytes.min()) < float(sync.bytes.max()) < 2 * 1e9 * 6 / 12


def test_multi_region_consensus_uses_inter_region_price() -> None:
    far = DIMENSIONS["zones"].change(reference(), "regions")
    names = [line.item for line in monthly_cost(far)]
    assert "etcd consensus, between regions" in names
    assert "etcd consensus, between zones" not in names
