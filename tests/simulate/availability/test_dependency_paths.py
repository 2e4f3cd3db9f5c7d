"""Every engine applies the rule that a dependency needs a path, as a plain networkx search does."""

import random
from itertools import combinations

import networkx as nx
import pytest
import yaml

import meshlab
from meshlab.model import State
from meshlab.model.spec import parse
from meshlab.review import review
from meshlab.simulate.availability.exact.structure import structure
from meshlab.simulate.availability.trees.formula import holds
from meshlab.simulate.run.run import simulate
from meshlab.simulate.run.steady_state import compute_steady_state
from meshlab.simulate.scenario.scenario import Fault, Scenario

SITES = ("a", "b", "c")
WORKERS = [f"{site}{number}" for site in SITES for number in (1, 2)]
APPS = ("db", "cache", "api", "web")
HORIZON_S = 3000.0


def draw_design(rng, movable=False):
    """Return three sites of workers around a control plane that all of them reach."""
    nat = {site: rng.random() < 0.4 for site in SITES}
    links = [{"between": ["hub", site]} for site in SITES] + [{"between": [site, site]} for site in SITES]
    links += [
        {"between": list(pair), "mtu": rng.choice([1500] * 5 + [1400])} for pair in combinations(SITES, 2)
    ]
    applications = []
    for position, name in enumerate(APPS):
        machines = rng.sample(WORKERS, rng.randint(1, 3))
        needs = [
            other
            for i, other in enumerate(APPS)
            if i != position and rng.random() < (0.6 if i < position else 0.1)
        ]
        application = {"name": name, "machines": machines, "replicas": len(machines), "needs": needs}
        application["inferred-from"] = dict.fromkeys(needs, "env HOST")
        if name == "db":
            application["software"] = rng.choice(["none", "cloudnative-pg", "zookeeper"])
        elif len(machines) == 3:
            application["min-ready"] = rng.randint(1, 2)
        if name == "db" or not movable:
            application["storage"] = "1GiB"
        applications.append(application)
    return {
        "meshlab": "v1",
        "name": "drawn",
        "sites": [{"name": site} for site in ("hub", *SITES)],
        "machines": [
            {"name": "cp", "role": "control-plane", "site": "hub"},
            *(
                {"name": name, "role": "worker", "site": name[0], "nat": nat[name[0]], "fails": "1/y"}
                for name in WORKERS
            ),
        ],
        "links": [link | {"latency": "2ms", "fails": "1/y"} for link in links],
        "overlay": {"name": "kubespan"},
        "firewalls": [{"name": "closed", "machines": rng.sample(WORKERS, rng.randint(0, 2))}],
        "raft-groups": [{"name": "etcd", "engine": "etcd", "voters": ["cp"]}],
        "services": [{"name": "kubernetes-api", "members": ["cp"], "needs": ["etcd"]}],
        "applications": applications,
    }


def build_tunnels(design, down, partitions):
    machines = {m["name"]: m for m in design["machines"] if not {m["name"], m["site"]} & set(down)}
    links = {
        frozenset(link["between"])
        for link in design["links"]
        if link.get("mtu", 1500) >= 1480 and "--".join(link["between"]) not in down
    } - set(map(frozenset, partitions))
    tunnels = nx.Graph((name, name) for name in machines)
    for pair in combinations(machines.values(), 2):
        sites = frozenset(machine["site"] for machine in pair)
        listeners = [m for m in pair if m["name"] not in design["firewalls"][0]["machines"]]
        if sites in links and any(len(sites) == 1 or not machine.get("nat") for machine in listeners):
            tunnels.add_edge(*(machine["name"] for machine in pair))
    return tunnels


def search_serving(design, down=(), partitions=()):
    """Return the applications that serve, for pods that cannot move. Pods that lack a callee are pruned."""
    tunnels = build_tunnels(design, down, partitions)
    ready = set(tunnels["cp"])
    apps = {app["name"]: app for app in design["applications"]}
    required = {name: app.get("min-ready", 1) for name, app in apps.items()}
    nodes = {name: [node for node in app["machines"] if node in tunnels] for name, app in apps.items()}
    if apps["db"]["software"] == "cloudnative-pg":
        nodes["db"] = sorted(nodes["db"], key=lambda node: node not in ready)[:1]
    elif apps["db"]["software"] == "zookeeper":
        required["db"] = apps["db"]["replicas"] // 2 + 1
        peers = tunnels.subgraph(nodes["db"])
        nodes["db"] = [
            node for node in peers if any(len(peers[leader]) >= required["db"] for leader in peers[node])
        ]
    calls = nx.DiGraph()
    calls.add_nodes_from((name, node) for name in APPS for node in nodes[name])
    calls.add_edges_from(
        ((name, node), (needed, other))
        for name, node in list(calls)
        for needed in apps[name]["needs"]
        for other in nodes[needed]
        if tunnels.has_edge(node, other) and (other in ready or node not in ready)
    )
    while failing := [
        pod
        for pod in calls
        if {name for name, _ in calls[pod]} != set(apps[pod[0]]["needs"])
        or sum(name == pod[0] for name, _ in calls) < required[pod[0]]
    ]:
        calls.remove_nodes_from(failing)
    return {name for name, _ in calls}


def settle(topology, down=(), partitions=()):
    states = compute_steady_state(topology, down, partitions)
    return {name: states[name] for name in APPS if states[name].serving}


def simulate_to_end(topology, down=(), partitions=()):
    faults = [Fault.fail(name, 60.0) for name in down]
    faults += [Fault("partition", 60.0, groups=((a,), (b,))) for a, b in partitions]
    [timeline] = simulate(
        topology, Scenario("drawn", HORIZON_S, tuple(faults)), replicates=1, seed=0
    ).timelines
    last = (interval for interval in timeline.intervals if interval.end >= HORIZON_S)
    return {i.component: i.state for i in last if i.component in APPS and i.state.serving}


def list_failures(topology):
    return [*WORKERS, *SITES, *(link.name for link in topology.links)]


@pytest.mark.parametrize("seed", range(30))
def test_fail_and_simulate_agree_with_a_graph_search(seed):
    rng = random.Random(seed)
    design = draw_design(rng)
    topology = parse(yaml.safe_dump(design))
    for _ in range(4):
        down = rng.sample(list_failures(topology), rng.randint(0, 2))
        partitions = rng.sample(list(combinations(("hub", *SITES), 2)), rng.randint(0, 2))
        states = settle(topology, down, partitions)
        assert set(states) == search_serving(design, down, partitions), (down, partitions)
        assert simulate_to_end(topology, down, partitions) == states, (down, partitions)


@pytest.mark.parametrize("movable", [False, True])
@pytest.mark.parametrize("seed", range(15))
def test_availability_agrees_on_every_single_failure(seed, movable):
    design = draw_design(random.Random(seed), movable)
    topology = parse(yaml.safe_dump(design))
    formulas = structure(topology, only=APPS)
    healthy = search_serving(design)
    for down in ([], *([name] for name in list_failures(topology))):
        serving = set(settle(topology, down)) if movable else search_serving(design, down)
        # What is down with no failures counts as always down, even if a failure would move it to a better place.
        assert {
            name for name in APPS if holds(formulas[name], dict.fromkeys(down, False))
        } == serving & healthy, down


@pytest.mark.parametrize("seed", range(15))
def test_availability_agrees_on_a_link_and_two_machines(seed):
    rng = random.Random(seed)
    design = draw_design(rng)
    design["applications"][0]["software"] = rng.choice(["none", "zookeeper"])
    topology = parse(yaml.safe_dump(design))
    formulas = structure(topology, only=APPS)
    for machines in combinations(WORKERS, 2):
        down = [*machines, rng.choice([link.name for link in topology.links if link.a != "hub"])]
        serving = {name for name in APPS if holds(formulas[name], dict.fromkeys(down, False))}
        assert serving == search_serving(design, down), down


@pytest.mark.parametrize("seed", range(15))
def test_rescheduled_pods_have_the_paths_of_their_new_node(seed):
    rng = random.Random(seed)
    topology = parse(yaml.safe_dump(draw_design(rng, movable=True)))
    for worker in rng.sample(WORKERS, 2):
        assert simulate_to_end(topology, [worker]) == settle(topology, [worker])
        unplugged = [(worker, other) for other in ("cp", *WORKERS) if other != worker]
        assert simulate_to_end(topology, [], unplugged) == settle(topology, [], unplugged)
        assert set(settle(topology, [], unplugged)) == set(settle(topology, [worker]))


@pytest.mark.parametrize("seed", range(15))
def test_latency_and_review_agree_with_a_graph_search(seed, tmp_path):
    rng = random.Random(seed)
    design = draw_design(rng)
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(design))
    cluster = meshlab.load(tmp_path / "cluster.yaml")
    states = settle(cluster)
    all_pods_serve = [states.get(name) for name in APPS] == [State.UP] * len(APPS)
    assert any(finding.rule == "dependency-unreachable" for finding in review(cluster)) != all_pods_serve
    clients = {name for name in APPS if cluster.workload(name).needs}
    for down in ([], [rng.choice(list_failures(cluster))]):
        failed = {
            name: cluster.latency(request=name, fail=down, samples=200).to_frame()["failed_fraction"].min()
            for name in clients
        }
        assert {name for name in clients if failed[name] < 1} == search_serving(design, down) & clients, down


def test_pods_behind_another_nat_cannot_use_the_primary():
    cluster = (
        meshlab.starter()
        .add_site("colo", network="10.42.0.0/24")
        .add_link("cloud", "colo", latency="4ms")
        .add_link("on-prem", "colo", latency="4ms")
        .update("worker-2", site="colo")
        .update("db", software="cloudnative-pg", leader="worker-1")
    )
    partly = cluster.update("api", machines=["worker-1", "worker-2"], replicas=2).fail()
    assert partly.workloads().loc["api", ["state", "cause"]].tolist() == ["degraded", "dependency"]
    cut_off = cluster.update("api", machines=["worker-2"], replicas=1)
    assert not cut_off.fail().states["api"].serving
    assert cut_off.availability("api").to_frame().loc["api", "availability"] == 0
