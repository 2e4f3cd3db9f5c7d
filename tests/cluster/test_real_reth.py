"""Real Reth, deployed from a spec alone, follows a private network and restarts twice on its data.

The test leaves the log of each start, and that of the network's producer, in its folder.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

import meshlab
from meshlab.model.profiles.reth import RETH
from meshlab.model.tables.metrics import load_metrics
from support import needs
from support.clock import until
from support.real_cluster import programs
from support.real_cluster.private_chain import wait_for_answer
from support.real_cluster.private_reth import NODE, RethChain, build_relay_image, build_reth_image, post
from support.real_workloads import apply, removing_workloads, write_spec

pytestmark = pytest.mark.nightly

RETH_IMAGE, RELAY_IMAGE = "example/reth:v2.12.0", "example/lighthouse:test"
"""Plans refuse an earlier Reth on a new private network. The test itself also suits those."""
IN_CHAINS = "--namespace=chains"
POD = "pod/ethereum-0"
DEADLINE_S = 600
SMALL_CACHE = {"--engine.cross-block-cache-size": 64}
PRUNER_RUNS = "reth_consensus_engine_persistence_prune_before_duration_seconds_count"


@pytest.fixture(scope="session")
def reth():
    return Path(needs.find_program("reth") or needs.skip("Reth"))


class Replica:
    """The replica, as its operator and an application see it."""

    def __init__(self, cluster, chain, folder):
        self.cluster, self.chain, self.folder = cluster, chain, folder
        self.node = cluster.nodes[NODE]
        workload = {"name": "ethereum", "role": "ethereum", "machines": [NODE], **chain.settings}
        workload |= {"image": RETH_IMAGE, "consensus-image": RELAY_IMAGE}
        workload |= {"cores": 1.9, "memory": "4GiB", "consensus-memory-share": "10%", "storage": "1GiB"}
        workload["args"] |= SMALL_CACHE | RETH.metrics.options
        spec = write_spec(cluster, folder / "cluster.yaml", workloads=[workload])
        self.live = meshlab.load(spec).bind(kubernetes=cluster.kubeconfig, state_dir=folder / "state")

    def get_address(self):
        [pod] = self.cluster.get(POD, IN_CHAINS)
        return pod["status"]["podIP"]

    def get_container(self):
        """Return the status of Reth's container; empty if there is none."""
        pods = self.cluster.get(POD, IN_CHAINS)
        statuses = (status for pod in pods for status in pod["status"].get("containerStatuses", ()))
        return next((status for status in statuses if status["name"] == "ethereum"), {})

    def save_log(self, name):
        log = self.cluster.kubectl("logs", POD, IN_CHAINS, "--container=ethereum", check=False)
        (self.folder / f"{name}.log").write_text(log)
        return log

    def is_in_service(self):
        slices = self.cluster.get("endpointslices", IN_CHAINS)
        return any(entry["conditions"]["ready"] for item in slices for entry in item["endpoints"] or ())

    def call(self, method, *parameters):
        """Call the pod, whether it is Ready or not."""
        url = f"http://{self.get_address()}:{RETH.port}"
        return wait_for_answer(lambda: post(url, method, *parameters), method)

    def get_height(self):
        return int(self.call("eth_blockNumber")["result"], 16)

    def read_metrics(self):
        return programs.run(
            "curl", "-sf", f"http://{self.get_address()}:{RETH.metrics.port}{RETH.metrics.path}"
        )

    def has_pruned(self):
        return re.search(rf"(?m)^{PRUNER_RUNS} [1-9]", self.read_metrics())

    def call_service(self, method, *parameters):
        """Call the Service from another node."""
        [service] = self.cluster.get("service/ethereum", IN_CHAINS)
        with self.cluster.nodes["w-2"].enter_network():
            url = f"http://{service['spec']['clusterIP']}:{RETH.port}"
            return wait_for_answer(lambda: post(url, method, *parameters), "the Service")


def check_service_has_a_new_block(replica):
    number = int(replica.chain.call("eth_blockNumber"), 16) + 1
    until(replica.is_in_service, "the replica to enter its Service", DEADLINE_S, pause_s=2)
    until(lambda: replica.get_height() >= number, "a new block", DEADLINE_S, pause_s=2)
    request = ("eth_getBlockByNumber", hex(number), False)
    assert replica.call_service(*request)["result"]["hash"] == replica.chain.call(*request)["hash"]


def check_metrics_and_admin_api(replica):
    text = replica.read_metrics()
    values = {
        metric.quantity: float(re.search(rf"(?m)^{metric.name} (\S+)$", text)[1])
        for metric in load_metrics()
        if metric.program == "reth"
    }
    assert values["finalized"] > 0 and values["height"] > 0 and values["peers"] == 1
    assert replica.call("admin_nodeInfo")["error"]["code"] == -32601


def check_folders(replica):
    """The guard against data loss and `initial-data` rely on these. Reth created them, and not as root."""
    volume = replica.chain.get_volume(NODE)
    for folder in (*RETH.read_storage({}, {}).folders.values(), f"{RETH.archive_path}/{RETH.archive_marker}"):
        path = volume / Path(folder).relative_to("/data")
        assert any(path.iterdir()) and path.stat().st_uid != 0


def read_advertised_node(replica, name):
    return re.search(r"P2P networking initialized enode=(\S+)", replica.save_log(name))[1]


def delete_pod(replica):
    replica.cluster.kubectl("delete", POD, IN_CHAINS)


def kill_process(replica):
    container = replica.get_container()["containerID"].removeprefix("containerd://")
    replica.node.run("ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=KILL", container)


def restart(replica, stop):
    """Return the height before and after. Reth hears of no block meanwhile, so it has only its data."""
    with replica.chain.cut_off(NODE):
        before, old = replica.get_height(), replica.get_container()["containerID"]
        stop(replica)

        def has_restarted():
            container = replica.get_container()
            return container.get("started") and container["containerID"] != old

        until(has_restarted, "a new container", DEADLINE_S, pause_s=2)
        return before, replica.get_height()


@pytest.mark.timeout(1800)
def test_reth_follows_a_private_network_and_restarts_on_its_data(geth, reth, real_cluster, tmp_path):
    real_cluster.nodes[NODE].load_image(build_reth_image(reth), RETH_IMAGE)
    real_cluster.nodes[NODE].load_image(build_relay_image(tmp_path), RELAY_IMAGE)
    with RethChain(geth, real_cluster, tmp_path).run() as chain, removing_workloads(real_cluster):
        replica = Replica(real_cluster, chain, tmp_path)
        try:
            apply(replica.live)
            check_service_has_a_new_block(replica)
            check_metrics_and_admin_api(replica)
            check_folders(replica)
            advertised = read_advertised_node(replica, "first")
            assert f"@{replica.node.address}:30303" in advertised

            # Before 2.12, Reth may never start again if it stops during its first pruning.
            until(replica.has_pruned, "the first pruning", DEADLINE_S, pause_s=2)
            before, stored = restart(replica, delete_pod)
            assert stored >= before
            check_service_has_a_new_block(replica)
            assert read_advertised_node(replica, "second") == advertised

            # A crash loses the newest blocks, which Reth keeps in memory.
            _, after_crash = restart(replica, kill_process)
            assert after_crash >= stored
            check_service_has_a_new_block(replica)
            assert read_advertised_node(replica, "third") == advertised
            assert replica.get_container()["restartCount"] == 1
        finally:
            replica.save_log("last")
    real_cluster.kubectl("delete", "--ignore-not-found", f"pv/ethereum-{NODE}")
