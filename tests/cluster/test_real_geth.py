"""The reference cluster's geth under a real kubelet, on a private chain with no peers."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

import meshlab
from meshlab.provision.manifests import chains
from support import needs
from support.clock import until
from support.real_cluster import programs
from support.real_cluster.images import Image
from support.real_cluster.private_chain import NO_PEERS, build_lighthouse_image
from support.real_workloads import apply, removing_workloads, write_spec

pytestmark = pytest.mark.nightly

POD = ("--namespace=chains", "pod/ethereum-0")
STORAGE_PATH = "/var/local/geth"


@pytest.fixture(scope="session")
def geth():
    return Path(needs.find_program("geth") or needs.skip("geth"))


@pytest.fixture
def genesis_time(geth, real_cluster, tmp_path):
    """Deploy the node with a plan. Its only block lies in the future, so that its head stays recent."""
    image = meshlab.reference()["ethereum"].image
    assert image.rpartition(":v")[2] in programs.run(geth, "version")
    node = real_cluster.nodes["w-1"]
    node.load_image(Image({"/usr/local/bin/geth": geth}, ("geth",), env=(*NO_PEERS, "GETH_CACHE=64")), image)
    node.load_image(build_lighthouse_image(tmp_path), chains.CHAINS["ethereum"].containers[1].image)

    timestamp = int(time.time()) + 3600
    genesis = json.loads(node.run(geth, "--dev", "dumpgenesis")) | {"timestamp": hex(timestamp)}
    node.path("/var/tmp/genesis.json").write_text(json.dumps(genesis))
    node.run(geth, "--datadir", f"{STORAGE_PATH}/ethereum/geth", "init", "/var/tmp/genesis.json")

    workload = {"name": "ethereum", "role": "ethereum", "machines": [node.name], "image": image}
    workload |= {"cores": 1, "memory": "2GiB", "storage": "1GiB", "storage-path": STORAGE_PATH}
    spec = write_spec(real_cluster, tmp_path / "cluster.yaml", workloads=[workload])
    with removing_workloads(real_cluster):
        apply(meshlab.load(spec).bind(kubernetes=real_cluster.kubeconfig, state_dir=tmp_path / "state"))
        yield timestamp
    real_cluster.kubectl("delete", "--ignore-not-found", "pv/ethereum-w-1")


def test_geth_becomes_ready_stops_cleanly_and_keeps_its_data(genesis_time, real_cluster):
    def evaluate(expression):
        attach = ("geth", "attach", "--exec", expression, "/data/geth/geth.ipc")
        return json.loads(real_cluster.kubectl("exec", *POD, "-c", "ethereum", "--", *attach))

    def get_exit():
        [pod] = real_cluster.get(*POD)
        [status] = (item for item in pod["status"]["containerStatuses"] if item["name"] == "ethereum")
        return status["state"].get("terminated")

    def set_finalizers(names):
        real_cluster.kubectl(
            "patch", *POD, "--type=merge", "-p", json.dumps({"metadata": {"finalizers": names}})
        )

    real_cluster.wait_until_ready(1, *POD)
    identity = evaluate("admin.nodeInfo.id")
    assert evaluate("net.peerCount") == 0

    set_finalizers(["example.com/keep-status"])
    try:
        real_cluster.kubectl("delete", *POD, "--wait=false")
        until(get_exit, "geth to exit", pause_s=1)
        assert get_exit()["exitCode"] == 0  # a kill at the end of the grace period gives 137
    finally:
        set_finalizers([])

    real_cluster.wait_until_ready(1, *POD)
    assert evaluate("admin.nodeInfo.id") == identity
    assert evaluate("eth.getBlock(0).timestamp") == genesis_time
    assert "Unclean shutdown" not in real_cluster.kubectl("logs", *POD, "-c", "ethereum")
