"""Measure the limit of one real geth as the manual says, and check what meshlab predicts from it."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest

import meshlab
from support import needs
from support.clock import until
from support.real_cluster import rpc_load
from support.real_cluster.private_chain import PrivateChain, build_geth_image, build_lighthouse_image
from support.real_workloads import apply, removing_workloads, write_spec

GETH, LIGHTHOUSE = "example/client-go:limit", "example/lighthouse:test"
CORES = 0.32
"""geth gets three quarters, which is 240m."""
SHARES = (0.5, 0.8, 1.4)
"""The loads, as multiples of one replica's limit."""
SECONDS = 30
CONNECTIONS = 16
TOLERANCE = 0.4
"""Wide, because the speed of a shared machine varies. docs/accuracy.md has the measured errors."""


@pytest.fixture
def spec(real_cluster, tmp_path):
    """The spec of two running replicas."""
    geth = Path(needs.find_program("geth") or needs.skip("geth"))
    real_cluster.load_image(build_geth_image(geth), GETH)
    real_cluster.load_image(build_lighthouse_image(tmp_path), LIGHTHOUSE)
    workload = {"name": "ethereum", "role": "ethereum", "image": GETH, "consensus-image": LIGHTHOUSE}
    workload |= {
        "replicas": 2,
        "machines": ["w-1", "w-2"],
        "cores": CORES,
        "memory": "2GiB",
        "storage": "1GiB",
    }
    with PrivateChain(geth, real_cluster, tmp_path).run() as chain, removing_workloads(real_cluster):
        links = [{"between": ["lab", "lab"], "latency": "0.05ms"}]
        path = write_spec(
            real_cluster, tmp_path / "cluster.yaml", links=links, workloads=[workload | chain.settings]
        )
        apply(meshlab.load(path).bind(kubernetes=real_cluster.kubeconfig, state_dir=tmp_path / "state"))
        real_cluster.wait_until_ready(2, "pods", "--namespace=chains")
        yield path
    real_cluster.kubectl("delete", "--ignore-not-found", "pv/ethereum-w-1", "pv/ethereum-w-2")


def send_load(cluster, host, connections, rate=0.0):
    arguments = (f"{host}:8545", SECONDS, connections, rate)
    return json.loads(
        cluster.nodes["cp-1"].run(sys.executable, "-IS", rpc_load.__file__, *map(str, arguments))
    )


def predict(design, rate, lost):
    design = design.update("ethereum", requests_per_second=rate)
    load = design.fail(*lost).workloads().loc["ethereum", "load"]
    latency = design.latency(request="ethereum", load=rate, fail=lost).to_frame().iloc[0]
    return {"per_s": min(rate, latency["max_per_s"]), "load": load, **latency[["p50_ms", "p95_ms"]]}


@pytest.mark.nightly
def test_the_limit_of_one_replica_predicts_two_and_the_survivor(real_cluster, spec):
    [service] = real_cluster.get("service/ethereum", "--namespace=chains")
    address = service["spec"]["clusterIP"]
    pods = {pod["spec"]["nodeName"]: pod for pod in real_cluster.get("pods", "--namespace=chains")}
    send_load(real_cluster, address, 2 * CONNECTIONS)  # warms up both replicas
    one = send_load(real_cluster, pods["w-1"]["status"]["podIP"], CONNECTIONS)
    limit = one["per_s"]

    design = meshlab.load(spec).update("ethereum", max_requests_per_second=limit)
    both = design.latency(request="ethereum").to_frame()["max_per_s"].iloc[0]
    cases = [(share, lost) for lost in ((), ("w-2",)) for share in SHARES]
    predicted = {case: predict(design, case[0] * limit, case[1]) for case in cases}
    print(f"one replica: {one}\npredicted for two: {both}", *predicted.items(), sep="\n", flush=True)

    two = send_load(real_cluster, address, 2 * CONNECTIONS)
    print(f"measured for two: {two}", flush=True)
    measured = {}
    for share, lost in cases:
        if lost and share == SHARES[0]:
            statefulset = pods["w-2"]["metadata"]["ownerReferences"][0]["name"]
            real_cluster.kubectl("scale", "--namespace=chains", f"statefulset/{statefulset}", "--replicas=0")
            until(lambda: len(real_cluster.get("pods", "--namespace=chains")) == 1, "the loss", pause_s=1)
        measured[share, lost] = send_load(real_cluster, address, 2 * CONNECTIONS, share * limit)
        print("measured", (share, lost), measured[share, lost], flush=True)

    assert two["per_s"] == pytest.approx(both, rel=TOLERANCE)
    for case in cases:
        assert measured[case]["per_s"] == pytest.approx(predicted[case]["per_s"], rel=TOLERANCE), case
    [overloaded] = (case for case in cases if predicted[case]["load"] > 1)
    assert max(cases, key=lambda case: measured[case]["p50_ms"]) == overloaded
