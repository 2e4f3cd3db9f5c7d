"""A replica of geth and a real consensus client on the test cluster, and the checks that hold for every such client."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import meshlab
from meshlab.model.profiles.deployment import ChainClient
from meshlab.model.tables.metrics import load_metrics
from support.clock import until
from support.real_cluster import programs
from support.real_cluster.cluster import RealCluster
from support.real_cluster.private_beacon import BeaconChain, fetch_from_producer
from support.real_workloads import apply, removing_workloads, write_spec

GETH_IMAGE = "example/client-go:test"
IN_CHAINS = "--namespace=chains"
DEADLINE_S = 600


class BeaconReplica:
    """The replica on w-1, as its operator and an application on another node see it."""

    def __init__(
        self, cluster: RealCluster, chain: BeaconChain, client: ChainClient, folder: Path, settings: dict
    ) -> None:
        self.cluster, self.chain, self.client, self.folder = cluster, chain, client, folder
        self.volume = chain.get_volume("w-1")
        workload = {"name": "ethereum", "role": "ethereum", "machines": ["w-1"], "image": GETH_IMAGE}
        workload |= {"cores": 1.9, "memory": "4GiB", "consensus-memory-share": "75%", "storage": "1GiB"}
        workload |= chain.settings | settings
        options = chain.settings["consensus-args"] | client.metrics.options
        workload["consensus-args"] = options | settings.get("consensus-args", {})
        spec = write_spec(cluster, folder / "cluster.yaml", workloads=[workload])
        self.live = meshlab.load(spec).bind(kubernetes=cluster.kubeconfig, state_dir=folder / "state")

    @contextmanager
    def deploy(self) -> Iterator[BeaconReplica]:
        """Yield the replica once it is in its Service. Afterwards, save its logs and remove it."""
        with removing_workloads(self.cluster):
            try:
                apply(self.live)
                self.wait_until_in_service()
                yield self
            finally:
                self.save_logs("last")
        self.cluster.kubectl("delete", "--ignore-not-found", "pv/ethereum-w-1")

    def get_pod(self) -> dict:
        [pod] = self.cluster.get("pods", IN_CHAINS)
        return pod

    def get_statuses(self) -> dict[str, dict]:
        """Return the status of each container."""
        return {status["name"]: status for status in self.get_pod()["status"]["containerStatuses"]}

    def save_logs(self, prefix: str) -> dict[str, str]:
        """Return the log of each container."""
        logs = {}
        for container in ("ethereum", "consensus"):
            arguments = ("pod/ethereum-0", IN_CHAINS, f"--container={container}")
            logs[container] = self.cluster.kubectl("logs", *arguments, check=False)
            (self.folder / f"{prefix}-{container}.log").write_text(logs[container])
        return logs

    def is_in_service(self) -> bool:
        slices = self.cluster.get("endpointslices", IN_CHAINS)
        return any(entry["conditions"]["ready"] for item in slices for entry in item["endpoints"] or ())

    def wait_until_in_service(self) -> None:
        until(self.is_in_service, "the replica to enter its Service", DEADLINE_S, pause_s=2)

    def request(self, port_name: str, path: str, *options: str) -> dict:
        """Return the Service's reply; empty if there is none."""
        [service] = self.cluster.get("service/ethereum", IN_CHAINS)
        [port] = (port["port"] for port in service["spec"]["ports"] if port["name"] == port_name)
        url = f"http://{service['spec']['clusterIP']}:{port}{path}"
        return json.loads(
            self.cluster.nodes["w-2"].run("curl", "-sf", "-m10", *options, url, check=False) or "{}"
        )

    def fetch_block(self, number: str) -> dict | None:
        call = {"jsonrpc": "2.0", "id": 1, "method": "eth_getBlockByNumber", "params": [number, False]}
        options = ("-H", "Content-Type: application/json", "-d", json.dumps(call))
        return self.request("rpc", "/", *options).get("result")

    def scrape(self) -> str:
        """Return the consensus client's metrics."""
        address, endpoint = self.get_pod()["status"]["podIP"], self.client.metrics
        text = programs.run("curl", "-sf", f"http://{address}:{endpoint.port}{endpoint.path}")
        (self.folder / "metrics.txt").write_text(text)
        return text


def check_both_clients_serve_new_blocks(replica: BeaconReplica) -> None:
    """Blocks that the producer has not yet made must reach both APIs of the Service."""
    number = hex(int(replica.chain.call("eth_blockNumber"), 16) + 1)
    served = {}

    def has_block() -> dict:
        served.update(replica.fetch_block(number) or {})
        return served

    until(has_block, "a new block in geth", DEADLINE_S, pause_s=2)
    assert served["hash"] == replica.chain.call("eth_getBlockByNumber", number, False)["hash"]
    root = fetch_from_producer("/eth/v1/beacon/headers/head")["root"]
    path = f"/eth/v1/beacon/headers/{root}"
    until(lambda: replica.request("beacon", path), "a new beacon block", DEADLINE_S, pause_s=2)


def check_metrics(replica: BeaconReplica) -> None:
    """The client must export every metric that meshlab lists for it."""
    text = replica.scrape()
    values = {}
    for metric in load_metrics():
        if metric.program == replica.client.program:
            samples = re.findall(rf"(?m)^{metric.name}(?:{{.*}})? (\S+)$", text)
            assert samples, metric.name
            values[metric.quantity] = sum(map(float, samples))
    assert 0 < values["height"] <= values["network-height"] and values["peers"] == 1 and "finalized" in values


def resync_the_consensus_client(replica: BeaconReplica) -> str:
    """Erase its data, but not geth's, and return its new log."""
    program = replica.client.program
    replica.save_logs("before-resync")
    node_key = (replica.volume / "geth/geth/nodekey").read_text()
    (marker := replica.volume / program / "marker").touch()
    plan = replica.live.plan(resync=f"ethereum@w-1:{program}")
    assert f"chains/data-ethereum-0:{program}" in plan.last_copies
    phrase = " ".join([plan.approval, *(f"wipe {name}" for name in plan.last_copies)])
    assert plan.apply(phrase).state == "done"
    replica.wait_until_in_service()
    logs = replica.save_logs("resynced")
    assert not marker.exists()
    assert (replica.volume / "geth/geth/nodekey").read_text() == node_key
    assert re.search(r"Loaded most recent local block +number=[1-9]", logs["ethereum"])
    return logs["consensus"]
