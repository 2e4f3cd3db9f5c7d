"""The exact model, the steady state and the time simulation agree on which failures take a service down."""

from __future__ import annotations

import math
from dataclasses import replace
from functools import cache
from itertools import combinations

import pytest

from meshlab.availability import availability, structure, tolerance
from meshlab.availability.trees.formula import events, holds, single_points
from meshlab.model import Distribution, State, Topology, UnknownComponent
from meshlab.model.components import Link, Machine, Overlay, RaftGroup, Service, Site, Workload
from meshlab.model.spec import reference
from meshlab.simulate import Fault, Scenario, simulate, standing

WAN = "us-east-1--dc-1"
HORIZON = 900.0


def link(a: str, b: str) -> Link:
    return Link(name=f"{a}--{b}", a=a, b=b, latency=Distribution.constant(0.002), routed=True)


def cluster(control_plane: str, workers: str) -> Topology:
    """Build a cluster with one machine per letter; the letter is its site. Site a has a switch."""
    sites = sorted({*control_plane, *workers})
    nodes = [Machine(name=f"cp{i}", role="control-plane", site=s) for i, s in enumerate(control_plane)]
    voters = tuple(node.name for node in nodes)
    nodes += [Machine(name=f"w{i}", role="worker", site=s) for i, s in enumerate(workers)]
    hosts = tuple(node.name for node in nodes[-2:])
    components = (
        *(Site(name=site) for site in sites),
        *nodes,
        *(link(a, b) for a, b in [("a", "a"), *combinations(sites, 2)]),
        Overlay(name="kubespan"),
        RaftGroup(name="etcd", engine="etcd", voters=voters),
        Service(name="api", role="api", members=voters),
        Service(name="mesh", role="mesh", members=("kubespan",)),
        Workload(name="chain", role="tron", machines=hosts, replicas=len(hosts)),
    )
    return Topology("test", components)


SHAPES = {
    "reference": reference,
    "single-site": lambda: cluster("aaa", "aa"),
    "three-sites": lambda: cluster("abc", "abc"),
    "no-overlay": lambda: (
        cluster("aaa", "bb").without("kubespan").with_component(Service(name="mesh", role="mesh"))
    ),
    "one-control-plane-node": lambda: cluster("a", "ab"),
    "one-machine": lambda: cluster("a", ""),
    "five-voters": lambda: cluster("aabbc", "c"),
    "machine-link": lambda: cluster("aaa", "bb").with_component(link("cp0", "w1")),
    "small-mtu": lambda: cluster("aab", "ab").with_component(replace(link("a", "b"), mtu=1460)),
    "bypass": lambda: cluster("aaa", "ab").with_component(
        Overlay(name="kubespan", allow_down_peer_bypass=True)
    ),
    "more-services": lambda: (
        cluster("a", "bb")
        .with_component(Service(name="ingress", members=("w0", "w1")))
        .with_component(Service(name="registry", members=("w0",), needs=("etcd",)))
        .with_component(Service(name="console", role="management", members=("w1",)))
    ),
}


@cache
def shape(name: str) -> Topology:
    return SHAPES[name]()


def failures(topology: Topology, most: int) -> list[tuple[str, ...]]:
    names = [component.name for component in topology if component.kind != "firewall"]
    return [down for count in range(most + 1) for down in combinations(names, count)]


def simulated(topology: Topology, down: tuple[str, ...], at: float) -> dict[str, State]:
    scenario = Scenario("failures", HORIZON, tuple(Fault.fail(name, at) for name in down))
    timeline = simulate(topology, scenario, replicates=1).timelines[0]
    return {name: timeline.of(name)[-1].state for name in topology.service_names}


def disagreements(topology: Topology, most: int, engine) -> list[tuple[tuple[str, ...], str]]:
    formulas = structure(topology, complete=True)
    found = []
    for down in failures(topology, most):
        states, works = engine(topology, down), dict.fromkeys(down, False)
        found += [(down, s) for s in topology.service_names if states[s].serving != holds(formulas[s], works)]
    return found


@pytest.mark.parametrize("name", SHAPES)
def test_exact_matches_steady_state_for_all_single_and_double_failures(name: str) -> None:
    assert disagreements(shape(name), 2, standing) == []


@pytest.mark.parametrize("name", SHAPES)
def test_exact_matches_simulation_for_all_single_failures_at_time_zero(name: str) -> None:
    assert disagreements(shape(name), 1, lambda topology, down: simulated(topology, down, 0.0)) == []


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.parametrize("at", [0.0, 10.0])
@pytest.mark.parametrize("name", SHAPES)
def test_exact_matches_simulation_for_all_single_and_double_failures(name: str, at: float) -> None:
    assert disagreements(shape(name), 2, lambda topology, down: simulated(topology, down, at)) == []


@pytest.mark.parametrize(
    ("name", "down", "state"),
    [
        ("reference", (WAN,), "down"),
        ("reference", (WAN, "dc-1"), "down"),
        ("reference", ("us-east-1",), "down"),
        ("reference", ("kubespan",), "down"),
        ("reference", ("dc-1",), "up"),
        ("reference", ("master-1", "master-2"), "up"),
        ("reference", ("dc-1--dc-1",), "degraded"),
        ("three-sites", ("c",), "up"),
        ("three-sites", ("a--c",), "degraded"),
        ("three-sites", ("a--c", "b--c"), "down"),
        ("single-site", ("a--a",), "down"),
        ("one-control-plane-node", ("cp0",), "down"),
        ("machine-link", ("a--b",), "degraded"),
        ("small-mtu", (), "down"),
    ],
)
def test_mesh_is_down_when_a_site_is_cut_off(name: str, down: tuple[str, ...], state: str) -> None:
    assert standing(shape(name), down)["mesh"] == simulated(shape(name), down, 10.0)["mesh"] == state


def test_wan_link_dominates_mesh_downtime() -> None:
    mesh = availability(reference(), "mesh")["mesh"]
    assert mesh.single_points_of_failure == (WAN, "us-east-1")
    wan, region = 3 * 30 * math.exp(1.2**2 / 2), 0.02 * 240 * math.exp(0.8**2 / 2)  # rate x mean repair
    assert mesh.downtime_minutes_per_year == pytest.approx(wan + region, rel=1e-3)


@pytest.mark.parametrize("name", SHAPES)
def test_single_points_of_failure_match_enumeration(name: str) -> None:
    for formula in structure(shape(name), complete=True).values():
        fatal = {event for event in events(formula) if not holds(formula, {event: False})}
        assert single_points(formula) == (fatal if holds(formula, {}) else set())


@pytest.mark.parametrize(
    ("name", "down"),
    [
        ("reference", ()),
        ("reference", ("us-east-1a--us-east-1b",)),
        ("reference", ("workers", "kubespan")),
        ("five-voters", ("c",)),
        ("five-voters", ("a--b",)),
        ("more-services", ()),
    ],
)
def test_tolerance_matches_enumeration(name: str, down: tuple[str, ...]) -> None:
    topology = shape(name)
    stopped = {machine.name for place in down for machine in topology.machines_in(place)}
    running = [machine.name for machine in topology.machines if machine.name not in stopped]
    expected = dict.fromkeys(topology.service_names)
    for count in range(len(running) + 1):
        outcomes = [standing(topology, (*down, *lost)) for lost in combinations(running, count)]
        expected |= {s: count for s in expected if all(states[s].serving for states in outcomes)}
    assert tolerance(topology, down) == expected


def test_tolerance_suggests_the_nearest_name() -> None:
    with pytest.raises(UnknownComponent, match="us-east-1a"):
        tolerance(reference(), ["us-eats-1a"])


def test_mesh_formula_does_not_grow_with_the_number_of_workers() -> None:
    small, large = cluster("abcab", "abcde"), cluster("abcab", "abcde" * 400)
    assert structure(large)["mesh"] == structure(small)["mesh"]
    assert tolerance(large) == {"etcd": 2, "api": 2, "chain": 1, "mesh": 4}
    assert standing(large, ["a--e", "b--e", "c--e"])["mesh"] is State.DOWN
