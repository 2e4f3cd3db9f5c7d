"""Move machines between providers, choose leaders, and compare placements of the voters."""

from __future__ import annotations

import json

import pytest

import meshlab
from meshlab.capacity.explore.dimensions import select_dimensions
from meshlab.capacity.explore.voters import get_placement, list_placements, with_placement
from meshlab.model import InputError, MeshlabError
from support.searches import get_designs

STARTER = meshlab.starter()
MOVED = STARTER.update("cp-3", site="on-prem")


def add_third_site(*, nat: bool, latency: str = "4ms") -> meshlab.Cluster:
    cluster = STARTER.add_site("colo", network="10.42.0.0/24")
    cluster = cluster.add_link("cloud", "colo", latency=latency).add_link("on-prem", "colo", latency=latency)
    return cluster.add_machine("worker-3", like="worker-2", site="colo", nat=nat, public_address=not nat)


def list_gaps(cluster: meshlab.Cluster, name: str) -> set[str]:
    return {gap.field for gap in cluster.gaps if gap.component == name}


@pytest.mark.parametrize(
    ("cluster", "name"), [(MOVED, "cp-3"), (STARTER.add_machine("cp-4", like="cp-3", site="on-prem"), "cp-4")]
)
def test_instance_becomes_a_server_in_a_data_centre(cluster: meshlab.Cluster, name: str) -> None:
    machine = cluster.machine(name)
    assert (machine.instance_type, machine.elastic_ip, machine.public_address, machine.nat) == (
        "",
        False,
        False,
        True,
    )
    assert [(disk.medium, disk.iops, disk.size) for disk in machine.disks] == [("ssd", 0, 100 * 2**30)]
    assert (machine.cores, machine.address) == (8, "10.41.0.13")
    assert machine.reliability == cluster.machine("worker-1").reliability
    assert list_gaps(cluster, name) == {"address", "boot", "disks", "fails", "monthly-cost", "nat"}
    assert name in cluster.raft_group("etcd").voters
    assert name not in cluster["cp-firewall"].machines


def test_server_becomes_an_instance_of_its_size() -> None:
    cluster = STARTER.update("worker-2", site="cloud")
    machine = cluster.machine("worker-2")
    assert (machine.instance_type, machine.nat, machine.monthly_cost) == ("m6i.4xlarge", False, None)
    assert {disk.medium for disk in machine.disks} == {"gp3"}
    assert {"instance-type", "zone"} <= list_gaps(cluster, "worker-2")


def test_instance_that_returns_gets_the_free_zone_and_its_security_group() -> None:
    cluster = MOVED.update("cp-3", site="cloud")
    assert cluster.machine("cp-3").zone == "us-east-1c"
    assert cluster.machine("cp-3").disks == STARTER.machine("cp-3").disks
    assert "cp-3" in cluster["cp-firewall"].machines
    assert not {"address", "nat", "monthly-cost"} & list_gaps(cluster, "cp-3")


def test_stated_values_override_the_conversion() -> None:
    cluster = STARTER.update("cp-3", site="on-prem", public_address=True, monthly_cost=90)
    assert (cluster.machine("cp-3").nat, cluster.machine("cp-3").monthly_cost) == (False, 90)
    assert not {"nat", "monthly-cost"} & list_gaps(cluster, "cp-3")


def test_move_can_change_the_role_and_the_name() -> None:
    cluster = STARTER.update("cp-3", site="on-prem", role="worker", name="worker-3")
    assert cluster.raft_group("etcd").voters == cluster["cp-firewall"].machines == ("cp-1", "cp-2")
    assert cluster.machine("worker-3").address == "10.41.0.13"


def test_whole_control_plane_can_leave_aws() -> None:
    cluster = meshlab.reference()
    for machine in cluster.control_plane:
        cluster = cluster.update(machine, site="dc-1")
    assert not [
        item for item in cluster.cost(samples=100).to_frame().index if item.startswith(("EC2", "EBS"))
    ]
    assert meshlab.load(cluster.to_dict()) == cluster


def test_unknown_instance_type_warns_and_leaves_gaps() -> None:
    with pytest.warns(UserWarning, match="m6i.huge") as caught:
        cluster = STARTER.update("cp-1", instance_type="m6i.huge")
    assert caught[0].filename == __file__
    assert list_gaps(cluster, "cp-1") == {"cores", "memory"}
    assert not STARTER.update("cp-1", instance_type="m6i.huge", cores=4, memory="16GiB").gaps


def test_distant_leader_adds_a_wan_round_trip_to_each_commit() -> None:
    def measure_commit_ms(leader: str) -> float:
        hops = MOVED.latency(request="etcd-put", leaders={"etcd": leader}, samples=2000).hops()
        return hops.loc[hops["kind"] == "quorum", "mean_ms"].item()

    assert measure_commit_ms("cp-3") - measure_commit_ms("cp-1") == pytest.approx(2 * (4 - 0.4), rel=0.1)


def test_failed_leader_is_replaced() -> None:
    result = MOVED.latency(request="etcd-put", leaders={"etcd": "cp-3"}, fail="cp-3", samples=200)
    assert result.requests[0].failing == 0


@pytest.mark.parametrize("leaders", [{"etcd": "worker-1"}, {"etdc": "cp-1"}, {"web": "cp-1"}, "cp-1"])
def test_invalid_leaders_are_refused(leaders: dict[str, str]) -> None:
    with pytest.raises(MeshlabError):
        STARTER.latency(leaders=leaders)


def test_every_placement_is_built_as_named() -> None:
    topology = add_third_site(nat=False).topology
    placements = (*list_placements(topology), "cloud+cloud+on-prem+on-prem+colo")
    assert len(placements) == 11
    assert tuple(get_placement(with_placement(topology, value)) for value in placements) == placements


@pytest.mark.parametrize("varied", [["voters=cloud+mars+cloud"], ["voters=all", "masters=5"], ["voters="]])
def test_invalid_placements_are_refused(varied: list[str]) -> None:
    with pytest.raises(InputError):
        select_dimensions(STARTER, varied)


@pytest.mark.long
def test_one_voter_per_site_survives_a_site_but_needs_longer_timers() -> None:
    search = add_third_site(nat=False, latency="60ms").explore(voters="colo+cloud+on-prem", samples=500)
    (_, today), (_, spread) = search.to_frame().iterrows()
    assert (today.critical_sites, today.heartbeat_ms) == ("cloud", 100)
    assert (spread.critical_sites, spread.heartbeat_ms, spread.election_timeout_ms) == ("", 200, 2000)
    assert (spread.worst_leader, spread.worst_leader_p99_ms) == ("cp-3", pytest.approx(4 * 60, rel=0.05))
    assert spread.best_leader_p99_ms < 140
    assert not spread.verdict.startswith("rejected")
    json.dumps(search.to_dict(), allow_nan=False)


@pytest.mark.long
def test_voters_that_cannot_connect_are_rejected() -> None:
    search = add_third_site(nat=True).explore(voters=["cloud+on-prem+colo", "colo"], samples=200)
    assert list(search.to_frame()["verdict"][1:]) == ["rejected: network"] * 2


@pytest.mark.long
def test_workload_that_starts_later_rejects_no_placement() -> None:
    search = STARTER.add_workload("sol", role="solana", starts="12mo").explore(voters="on-prem", samples=200)
    assert [design["rejected"] for design in get_designs(search).values()] == [None, None]
