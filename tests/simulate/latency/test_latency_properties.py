"""On random clusters, latency agrees with `fail` about what is down, and nothing that gets worse improves it."""

from __future__ import annotations

import random
from dataclasses import replace
from itertools import combinations
from pathlib import Path

import pytest
import yaml

import meshlab
from meshlab.model import Topology
from meshlab.simulate.latency import Latency, latency

SERVICES = {
    "api-read": "kubernetes-api",
    "api-write": "kubernetes-api",
    "kubelet-api": "kubernetes-api",
    "kubectl-omni": "kubernetes-api",
    "etcd-put": "etcd",
    "vault-read": "vault",
    "vault-write": "vault",
    "web": "web",
}
SITES = ("east", "west", "north")


def create_cluster(rng: random.Random, folder: Path) -> meshlab.Cluster:
    """Return three or five voters and four workers at three sites. Each pod is bound to its node by a local volume."""
    voters = [f"cp-{i}" for i in range(rng.choice([3, 5]))]
    workers = [f"worker-{i}" for i in range(4)]
    machines = [
        {
            "name": name,
            "role": "control-plane" if name in voters else "worker",
            "site": rng.choice(SITES),
            "cores": rng.choice([4, 16]),
            "memory": "32GiB",
            "disks": [{"name": "sda", "size": "1TB", "system": True, "fsync": f"{rng.choice([1, 1, 20])}ms"}],
        }
        for name in voters + workers
    ]
    links = [
        {
            "between": list(pair),
            "latency": {"median": f"{rng.choice([1, 5, 40])}ms", "sigma": 0.2},
            "loss": rng.choice(["0%", "0.1%", "3%"]),
            "bandwidth": rng.choice(["100Mbps", "1Gbps"]),
        }
        for pair in combinations(SITES, 2)
    ]

    def describe_workload(name: str, *needs: str) -> dict[str, object]:
        return {
            "name": name,
            "replicas": 3,
            "machines": rng.sample(workers, 3),
            "storage": "1GiB",
            "needs": list(needs),
        }

    spec = {
        "meshlab": "v1",
        "name": "random",
        "sites": [{"name": site} for site in SITES],
        "machines": machines,
        "links": links,
        "overlay": {"name": "kubespan"},
        "orchestrator": {"name": "omni"},
        "raft-groups": [
            {"name": "etcd", "engine": "etcd", "voters": voters},
            {"name": "vault", "engine": "hashicorp", "voters": voters},
        ],
        "services": [{"name": "kubernetes-api", "role": "api", "members": voters, "needs": ["etcd"]}],
        "workloads": [describe_workload("db"), describe_workload("web", "db", *rng.choice([(), ("vault",)]))],
    }
    file = folder / "cluster.yaml"
    file.write_text(yaml.safe_dump(spec))
    return meshlab.load(file)


def draw_failures(rng: random.Random, cluster: Topology, count: int) -> list[str]:
    common = [part.name for part in (*cluster.machines, *cluster.links, *cluster.links)]
    return [
        rng.choice(common if rng.random() < 0.8 else [*SITES, "kubespan", "etcd", "db"]) for _ in range(count)
    ]


def assert_no_better(after: Latency, before: Latency, context: object) -> None:
    assert after.failing >= before.failing, context
    assert after.most <= before.most * (1 + 1e-9), context
    for name in ("p50", "p95", "p99"):
        assert getattr(after, name).value >= getattr(before, name).value * (1 - 1e-9), (name, context)


@pytest.mark.parametrize("seed", range(25))
def test_requests_fail_when_their_service_is_down(seed: int, tmp_path: Path) -> None:
    rng = random.Random(seed)
    cluster = create_cluster(rng, tmp_path)
    down = draw_failures(rng, cluster, rng.randrange(1, 5))
    states = cluster.fail(down).states
    for request, service in SERVICES.items():
        [answer] = cluster.latency(request=request, fail=down, samples=200).requests
        if not states[service].serving:
            assert answer.failing == 1, (request, down)
        elif request in ("etcd-put", "kubectl-omni"):  # their clients can use any server
            assert answer.failing == 0, (request, down)
        assert bool(answer.causes) == bool(answer.failing)
        if states[service].serving:
            assert f"{service} is unavailable" not in answer.causes


@pytest.mark.parametrize("seed", range(30))
def test_further_failure_never_improves_an_answer(seed: int, tmp_path: Path) -> None:
    rng = random.Random(seed)
    cluster = create_cluster(rng, tmp_path)
    down = draw_failures(rng, cluster, 3)
    load = rng.choice([0, 0, 200])
    for request in SERVICES:
        answers = [latency(cluster, request, load=load, without=down[:n], samples=300) for n in range(4)]
        for count in range(1, 4):
            assert_no_better(answers[count], answers[count - 1], (request, down[:count]))


@pytest.mark.parametrize("seed", range(25))
def test_worse_link_never_improves_an_answer(seed: int, tmp_path: Path) -> None:
    rng = random.Random(seed)
    cluster = create_cluster(rng, tmp_path)
    link = rng.choice(cluster.links)
    worse_link = [
        replace(link, loss=link.loss + rng.choice([0.0001, 0.05])),
        replace(link, loss=rng.choice([0.6, 0.9, 1.0])),
        replace(link, latency=link.latency.scaled(rng.choice([1.01, 3]))),
        replace(link, bandwidth=link.bandwidth / rng.choice([1.01, 1000])),
        replace(link, mtu=1200),
    ][seed % 5]
    options = {
        "load": rng.choice([0, 0, 200]),
        "without": draw_failures(rng, cluster, seed % 2),
        "samples": 300,
    }
    for request in SERVICES:
        after = latency(cluster.with_component(worse_link), request, **options)
        assert_no_better(after, latency(cluster, request, **options), (request, worse_link, options))
