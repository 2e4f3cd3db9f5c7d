"""`review`, `fail` and `availability` agree on which machines reach each other and the internet."""

from __future__ import annotations

import random
from dataclasses import replace
from itertools import combinations

import pytest

import meshlab
from meshlab.model import Distribution, State, Topology
from meshlab.model import components as c
from meshlab.review import review
from meshlab.simulate.availability import availability
from meshlab.simulate.run.steady_state import compute_steady_state
from support.workload_clusters import YEARLY

WAN = "us-east-1--dc-1"
CONNECTION_RULES = {
    "nat-peers-cannot-meet",
    "wireguard-port-closed",
    "sites-cannot-meet",
    "node-ports-closed",
}


def list_connection_faults(topology: Topology) -> list[str]:
    findings = (f for f in review(topology) if f.severity != "info" and not f.lacks_input)
    return [finding.rule for finding in findings if finding.rule in CONNECTION_RULES]


def draw_design(seed: int) -> Topology:
    rng = random.Random(seed)
    sites = [
        c.Site(name="cloud", place="aws-region"),
        c.Site(name="hall", internet_via=rng.choice(["", "", "cloud"])),
        c.Site(name="barn"),
    ][: rng.choice([2, 3])]
    names = [site.name for site in sites]
    uplinks = [c.Uplink(name=f"{site}-{i}", site=site) for site in names[1:] for i in range(rng.randrange(3))]
    machines = [c.Machine(name="cp", role="control-plane", site="cloud", public_address=rng.random() < 0.8)]
    for index in range(3):
        nat = rng.random() < 0.6
        site = rng.choice(names[1:])
        machines.append(
            c.Machine(name=f"w{index}", role="worker", site=site, nat=nat, public_address=not nat)
        )
    links = [
        c.Link(name=f"{a}--{b}", a=a, b=b, latency=Distribution.constant(0.002), routed=rng.random() < 0.4)
        for a, b in combinations(names, 2)
    ]
    firewalls = []
    for index in range(rng.randrange(4)):
        ports = rng.choice([(1, 65535), (1, 65535), (50000, 50000)])
        peers = (rng.choice(["0.0.0.0/0", "0.0.0.0/0", "10.0.0.0/8", "198.51.100.0/24", "hall"]),)
        firewalls.append(
            c.Firewall(
                name=f"firewall-{index}",
                machines=rng.choice([("cp",), ("cp",), ("w0", "w1", "w2")]),
                rules=tuple(c.FirewallRule(protocol, ports, peers) for protocol in ("tcp", "udp")),
                egress=(c.EgressRule("tcp", (443, 443), peers),) if rng.random() < 0.15 else (),
            )
        )
    components = (
        *(replace(part, reliability=YEARLY) for part in (*sites, *uplinks, *machines, *links)),
        *firewalls,
        *([c.Overlay(name="kubespan")] if rng.random() < 0.75 else []),
        c.RaftGroup(name="etcd", engine="etcd", voters=("cp",)),
        c.Service(name="api", members=("cp",)),
        c.Service(name="mesh", role="mesh"),
        c.Workload(name="chain", role="tron", machines=("w0", "w1"), replicas=rng.choice([1, 2])),
    )
    return Topology("drawn", components)


def test_review_fail_and_availability_agree_on_random_designs() -> None:
    seen = set()
    for seed in range(120):
        design = draw_design(seed)
        states, exact = compute_steady_state(design, ()), availability(design, samples=2)
        faults = list_connection_faults(design)
        # Without an overlay, the review also checks ports that running pods can do without, such as the kubelet's.
        if faults != ["node-ports-closed"]:
            assert bool(faults) == (states["mesh"] is not State.UP), seed
        network = {part.name for part in design if isinstance(part, c.Link | c.Uplink)}
        after = {name: compute_steady_state(design, [name]) for name in network}
        for service, state in states.items():
            assert state.serving == (exact[service].unavailability < 1), seed
            fatal = {name for name in network if state.serving and not after[name][service].serving}
            assert fatal == network.intersection(exact[service].single_points_of_failure), seed
        named = network & {name for f in review(design) if f.rule == "single-uplink" for name in f.components}
        assert named == network.intersection(exact["chain"].single_points_of_failure), seed
        seen |= {*faults, states["mesh"], bool(named)}
    assert seen == {*CONNECTION_RULES, State.UP, State.DEGRADED, State.DOWN, True, False}


def test_a_second_security_group_closes_nothing() -> None:
    starter = meshlab.starter()
    rule = c.FirewallRule("tcp", (50000, 50000), ("10.0.0.0/8",))
    group = c.Firewall(name="admin-sg", machines=tuple(m.name for m in starter.control_plane), rules=(rule,))
    assert list_connection_faults(starter.with_component(group)) == []


@pytest.fixture
def private():
    cluster = meshlab.reference()
    for node in cluster.control_plane:
        cluster = cluster.update(node.name, public_address=False, elastic_ip=False)
    return cluster


def test_a_private_control_plane_needs_a_routed_link(private) -> None:
    assert list_connection_faults(private) == ["nat-peers-cannot-meet"]
    assert availability(private, "mesh")["mesh"].unavailability == 1
    routed = private.update(WAN, routed=True)
    assert list_connection_faults(routed) == []
    assert availability(routed, "mesh")["mesh"].downtime_minutes_per_year == pytest.approx(191, abs=1)


def test_assumptions_of_an_import_do_not_cut_off_a_private_control_plane(private) -> None:
    imported = private.update(WAN, gaps=["latency"])
    for worker in imported.workers:
        imported = imported.update(worker.name, gaps=["nat"])
    assert imported.fail().states["mesh"] is State.UP
    assert any("`public-address`" in note for note in imported.fail().notes)
