"""The exact model, the steady state and the time simulation agree on which failures take a service down."""

from __future__ import annotations

import math
from dataclasses import replace
from functools import cache
from itertools import combinations

import numpy as np
import pytest
from monte_carlo import count_failed_samples

from meshlab.model import Distribution, State, Topology, UnknownComponent
from meshlab.model.components import (
    Link,
    LoadBalancer,
    Machine,
    Overlay,
    RaftGroup,
    Service,
    Site,
    Uplink,
    Workload,
)
from meshlab.model.constraints import PodAffinity
from meshlab.model.spec import reference
from meshlab.simulate.availability import availability, structure, tolerance
from meshlab.simulate.availability.exact.compiling import compile_service
from meshlab.simulate.availability.exact.evaluate import evaluate_probabilities
from meshlab.simulate.availability.trees.formula import (
    find_single_points,
    holds,
    list_events,
)
from meshlab.simulate.availability.trees.rates import collect_rates, to_unavailabilities
from meshlab.simulate.run.run import simulate
from meshlab.simulate.run.steady_state import compute_steady_state
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.workload_clusters import REPAIR_S, VOTERS, YEAR_S, YEARLY, make_app, make_rack

WAN = "us-east-1--dc-1"
HORIZON = 900.0
KEPT_ENDPOINTS = {(("cp0", "a--a"), "client"), (("a--a", "etcd"), "client"), (("a--a", "api"), "client")}
"""The switch alone makes the database's node NotReady. If the control plane fails with it, nothing removes the
endpoint, so the client must keep serving. A monotone formula cannot express that a second failure helps."""


def make_link(a: str, b: str) -> Link:
    return Link(name=f"{a}--{b}", a=a, b=b, latency=Distribution.constant(0.002), routed=True)


def make_cluster(control_plane: str, workers: str) -> Topology:
    """Build a cluster with one machine per letter; the letter is its site. Site a has a switch."""
    sites = sorted({*control_plane, *workers})
    nodes = [Machine(name=f"cp{i}", role="control-plane", site=s) for i, s in enumerate(control_plane)]
    voters = tuple(node.name for node in nodes)
    nodes += [Machine(name=f"w{i}", role="worker", site=s) for i, s in enumerate(workers)]
    hosts = tuple(node.name for node in nodes[-2:])
    components = (
        *(Site(name=site) for site in sites),
        *nodes,
        *(make_link(a, b) for a, b in [("a", "a"), *combinations(sites, 2)]),
        Overlay(name="kubespan"),
        RaftGroup(name="etcd", engine="etcd", voters=voters),
        Service(name="api", role="api", members=voters),
        Service(name="mesh", role="mesh", members=("kubespan",)),
        Workload(name="chain", role="tron", machines=hosts, replicas=len(hosts)),
    )
    return Topology("test", components)


SHAPES = {
    "reference": reference,
    "single-site": lambda: make_cluster("aaa", "aa"),
    "three-sites": lambda: make_cluster("abc", "abc"),
    "no-overlay": lambda: (
        make_cluster("aaa", "bb").without("kubespan").with_component(Service(name="mesh", role="mesh"))
    ),
    "one-control-plane-node": lambda: make_cluster("a", "ab"),
    "one-machine": lambda: make_cluster("a", ""),
    "five-voters": lambda: make_cluster("aabbc", "c"),
    "machine-link": lambda: make_cluster("aaa", "bb").with_component(make_link("cp0", "w1")),
    "uplinks": lambda: (
        make_cluster("a", "bc")
        .with_component(replace(make_link("a", "b"), routed=False))
        .with_component(Uplink(name="isp-1", site="b"))
        .with_component(Uplink(name="isp-2", site="b"))
        .with_component(Site(name="c", internet_via="b"))
    ),
    "small-mtu": lambda: make_cluster("aab", "ab").with_component(replace(make_link("a", "b"), mtu=1460)),
    "bypass": lambda: make_cluster("aaa", "ab").with_component(
        Overlay(name="kubespan", allow_down_peer_bypass=True)
    ),
    "more-services": lambda: (
        make_cluster("a", "bb")
        .with_component(Service(name="ingress", members=("w0", "w1")))
        .with_component(Service(name="registry", members=("w0",), needs=("etcd",)))
        .with_component(Service(name="console", role="management", members=("w1",)))
    ),
    "workloads": lambda: make_rack(
        make_app("web", "w0"),
        make_app("blog", "w1"),
        make_app("db", "w1", controller="statefulset", volume="network"),
        make_app("shop", "w0 w2", needs=("db", "agent")),
        make_app("quorum", "w0 w1 w2", min_ready=2, anti_affinity=(PodAffinity("kubernetes.io/hostname"),)),
        make_app("agent", "", controller="daemonset"),
    ),
    # Without a priority, the last free node goes to whichever pod is evicted first, which only simulation draws.
    "full": lambda: make_rack(
        make_app("large", "w0", 10), make_app("larger", "w1", 11, priority=1), make_app("small", "w2", 3)
    ),
    "database": lambda: make_rack(
        make_app("pg", "w0 w1", controller="statefulset", software="cloudnative-pg"),
        make_app("operator", "w2", software="cloudnative-pg-operator"),
        make_app("shop", "w1 w2", needs=("pg",)),
    ),
    "hypervisors": lambda: make_rack(
        make_app("pair", "w0 w1"),
        make_app("single", "w2"),
        LoadBalancer(name="vip", technology="vip", targets=VOTERS),
        hosts={"h0": "cp0 w0 w1", "h1": "cp1 cp2 w2"},
    ),
    "endpoints": lambda: make_rack(
        LoadBalancer(name="proxy", technology="haproxy", targets=VOTERS[:1]),
        LoadBalancer(name="name", technology="dns", targets=VOTERS),
        LoadBalancer(name="edge", technology="vip", ports=(443,), targets=("w0", "w1")),
        workers=2,
    ),
    "remote-dependency": lambda: (
        make_cluster("a", "ab")
        .with_component(make_app("db", "w0", storage=1e9))
        .with_component(make_app("client", "w1", storage=1e9, needs=("db",)))
    ),
    "external-control-plane": lambda: make_rack(make_app("web", "w0"), workers=2).without(*VOTERS),
}


@cache
def build_shape(name: str) -> Topology:
    return SHAPES[name]()


def list_failure_sets(topology: Topology, max_failures: int) -> list[tuple[str, ...]]:
    names = [component.name for component in topology if component.kind != "firewall"]
    return [down for count in range(max_failures + 1) for down in combinations(names, count)]


def simulate_final_states(topology: Topology, down: tuple[str, ...], at: float) -> dict[str, State]:
    scenario = Scenario("failures", HORIZON, tuple(Fault.fail(name, at) for name in down))
    timeline = simulate(topology, scenario, replicates=1).timelines[0]
    return {name: timeline.get_intervals(name)[-1].state for name in topology.service_names}


def find_disagreements(topology: Topology, max_failures: int, engine) -> list[tuple[tuple[str, ...], str]]:
    formulas = structure(topology, complete=True)
    mismatches = []
    for down in list_failure_sets(topology, max_failures):
        states = engine(topology, down)
        works = dict.fromkeys(down, False)
        mismatches += [
            (down, s)
            for s in topology.service_names
            if states[s].serving != (holds(formulas[s], works) or (down, s) in KEPT_ENDPOINTS)
        ]
    return mismatches


@pytest.mark.parametrize("name", SHAPES)
def test_exact_matches_steady_state_for_double_failures(name: str) -> None:
    assert find_disagreements(build_shape(name), 2, compute_steady_state) == []


@pytest.mark.parametrize("name", SHAPES)
def test_exact_matches_simulation_for_single_failures(name: str) -> None:
    assert (
        find_disagreements(
            build_shape(name), 1, lambda topology, down: simulate_final_states(topology, down, 0.0)
        )
        == []
    )


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.parametrize("at", [0.0, 10.0])
@pytest.mark.parametrize("name", SHAPES)
def test_exact_matches_simulation_for_double_failures(name: str, at: float) -> None:
    assert (
        find_disagreements(
            build_shape(name), 2, lambda topology, down: simulate_final_states(topology, down, at)
        )
        == []
    )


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
    assert (
        compute_steady_state(build_shape(name), down)["mesh"]
        == simulate_final_states(build_shape(name), down, 10.0)["mesh"]
        == state
    )


@pytest.mark.parametrize("name", ["workloads", "full", "hypervisors", "database"])
def test_engines_agree_on_workload_downtime(name: str) -> None:
    topology = build_shape(name)
    exact = availability(topology)
    formulas = structure(topology)
    down = to_unavailabilities(collect_rates(topology))
    runs = [
        simulate(
            topology, Scenario("one", 2 * REPAIR_S, (Fault.fail(part.name, 10, REPAIR_S),)), replicates=4
        )
        for part in topology
        if part.reliability
    ]
    for service in (workload.name for workload in topology.applications):
        expected = exact[service].unavailability
        samples = 2**25
        failed = count_failed_samples(formulas[service], down, samples, seed=0)
        # Five standard deviations: a false alarm is rarer than 1 in 10,000.
        assert abs(failed - expected * samples) <= 5 * math.sqrt(expected * samples) + 1
        # Each component fails once a year. The runs add the boot time, and omit overlapping failures.
        downtimes = [run.services[service].mean for run in runs]
        assert sum(downtimes) == pytest.approx(expected * YEAR_S, rel=0.05, abs=10)
        assert sum(map(bool, downtimes)) == pytest.approx(exact[service].outages_per_year, abs=0.01)


def test_same_shape_workloads_keep_names_and_rates() -> None:
    topology = make_rack(*(make_app(f"web{i}", f"w{i}") for i in range(12)), workers=12)
    flaky = replace(topology.machine("w7"), reliability=replace(YEARLY, rate=5 / YEAR_S))
    topology = topology.with_component(flaky)
    exact = availability(topology)
    formulas = structure(topology)
    down = to_unavailabilities(collect_rates(topology))
    for i in range(12):
        result = exact[f"web{i}"]
        diagrams = compile_service(formulas[f"web{i}"])
        separately = evaluate_probabilities(
            diagrams, np.array([[down.get(event, 0.0)] for event in diagrams.events])
        )
        assert result.unavailability == pytest.approx(separately[0], rel=1e-9)
        assert result.importance[0].component == result.cut_sets[0].events[0] == f"w{i}"


def add_failure_rates(topology: Topology) -> Topology:
    physical = Site | Link | Machine
    return replace(
        topology,
        components=tuple(replace(c, reliability=YEARLY) if isinstance(c, physical) else c for c in topology),
    )


def test_a_stretched_mesh_matches_the_general_solver() -> None:
    topology = add_failure_rates(make_cluster("abcde", "abfg"))
    diagrams = compile_service(structure(topology)["mesh"])
    expected = evaluate_probabilities(diagrams, np.full((len(diagrams.events), 1), YEARLY.unavailability))[0]
    assert availability(topology, "mesh")["mesh"].unavailability == pytest.approx(expected, rel=1e-9, abs=0)


@pytest.mark.long
@pytest.mark.nightly
def test_a_mesh_with_seven_control_plane_sites_is_solved() -> None:
    mesh = availability(add_failure_rates(make_cluster("abcdefg", "abcdefghijklmnopqrst")), "mesh")["mesh"]
    assert 0 < mesh.cut_sets[0].probability < mesh.unavailability < YEARLY.unavailability**4


def test_wan_link_dominates_mesh_downtime() -> None:
    mesh = availability(reference(), "mesh")["mesh"]
    assert mesh.single_points_of_failure == (WAN, "us-east-1")
    wan, region = 3 * 30 * math.exp(1.2**2 / 2), 0.02 * 240 * math.exp(0.8**2 / 2)  # rate x mean repair
    assert mesh.downtime_minutes_per_year == pytest.approx(wan + region, rel=1e-3)


@pytest.mark.parametrize("name", SHAPES)
def test_single_points_of_failure_match_enumeration(name: str) -> None:
    for formula in structure(build_shape(name), complete=True).values():
        fatal = {event for event in list_events(formula) if not holds(formula, {event: False})}
        assert find_single_points(formula) == (fatal if holds(formula, {}) else set())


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
    topology = build_shape(name)
    stopped = {machine.name for place in down for machine in topology.machines_in(place)}
    running = [machine.name for machine in topology.machines if machine.name not in stopped]
    expected = dict.fromkeys(topology.service_names)
    for count in range(len(running) + 1):
        outcomes = [compute_steady_state(topology, (*down, *lost)) for lost in combinations(running, count)]
        expected |= {s: count for s in expected if all(states[s].serving for states in outcomes)}
    assert tolerance(topology, down) == expected


def test_tolerance_suggests_the_nearest_name() -> None:
    with pytest.raises(UnknownComponent, match="us-east-1a"):
        tolerance(reference(), ["us-eats-1a"])


def test_mesh_formula_is_independent_of_worker_count() -> None:
    small = make_cluster("abcab", "abcde")
    large = make_cluster("abcab", "abcde" * 400)
    assert structure(large)["mesh"] == structure(small)["mesh"]
    assert tolerance(large) == {"etcd": 2, "api": 2, "chain": 1, "mesh": 4}
    assert compute_steady_state(large, ["a--e", "b--e", "c--e"])["mesh"] is State.DOWN
