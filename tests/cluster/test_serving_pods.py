"""Real geth pods stop without failing a request, stay in their Service while busy, and leave it when they stall."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest
import requests

import meshlab
from meshlab.provision.export.haproxy import HAPROXY_FILE, export_haproxy_files
from support.clock import until
from support.real_cluster import rpc_load
from support.real_cluster.cluster import is_ready
from support.real_cluster.private_chain import PrivateChain, build_geth_image, build_lighthouse_image
from support.real_proxy import find_haproxy
from support.real_workloads import apply, removing_workloads, write_spec

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(2400)]

GETH, LIGHTHOUSE = "example/client-go:test", "example/lighthouse:test"
IN_CHAINS = "--namespace=chains"
CALLER = "cp-1"
PODS = {"w-1": "ethereum-0-0", "w-2": "ethereum-1-0"}
RATE, THREADS = 45, 9
STOPS = 30
OVERLOAD_S, OVERLOAD_CONNECTIONS = 120, 200
DEADLINE_S = 300
CALL = {"jsonrpc": "2.0", "id": 1, "method": "eth_blockNumber"}


class Replicas:
    """Two running replicas."""

    def __init__(self, cluster, chain, spec):
        self.cluster, self.chain, self.folder = cluster, chain, spec.parent
        self.design = meshlab.load(spec)

    def deploy(self, design):
        apply(design.bind(kubernetes=self.cluster.kubeconfig, state_dir=self.folder / "state"))
        self.wait_until_serving(*PODS)

    def get_pod(self, node):
        return next(pod for pod in self.cluster.get("pods", IN_CHAINS) if pod["spec"]["nodeName"] == node)

    def list_serving(self):
        """Return the nodes whose replica the Service has."""
        slices = self.cluster.get("endpointslices", IN_CHAINS)
        endpoints = (entry for item in slices for entry in item["endpoints"] or ())
        return {entry["nodeName"] for entry in endpoints if entry["conditions"]["ready"]}

    def wait_until_serving(self, *nodes):
        until(lambda: self.list_serving() == set(nodes), f"only {nodes} to serve", DEADLINE_S, pause_s=0.5)

    def restart(self, node):
        self.cluster.kubectl("delete", f"pod/{PODS[node]}", IN_CHAINS)
        self.wait_until_serving(*PODS)

    @contextmanager
    def calling(self, url, *, keeps_alive):
        """Send `RATE` requests a second during the block, without retries. Yield the count of each outcome."""
        outcomes, stop, counts = [], threading.Event(), Counter()

        def call_repeatedly(offset_s):
            with self.cluster.nodes[CALLER].enter_network(), requests.Session() as session:
                session.trust_env = False
                session.headers["Connection"] = "keep-alive" if keeps_alive else "close"
                due = time.monotonic() + offset_s
                while not stop.wait(due - time.monotonic()):
                    due += THREADS / RATE
                    try:
                        reply = session.post(url, json=CALL, timeout=30)
                        outcomes.append("ok" if "result" in reply.text else f"status {reply.status_code}")
                    except requests.RequestException as error:
                        outcomes.append("refused" if "refused" in str(error) else type(error).__name__)

        with ThreadPoolExecutor(THREADS) as pool:
            callers = [pool.submit(call_repeatedly, index / RATE) for index in range(THREADS)]
            try:
                yield counts
            finally:
                stop.set()
        for caller in callers:
            caller.result()
        counts.update(outcomes)
        print(f"\n{url}, keep-alive {keeps_alive}: {dict(counts)}", flush=True)


@pytest.fixture(scope="module")
def replicas(real_cluster, geth, tmp_path_factory, request):
    folder = tmp_path_factory.mktemp("serving")
    real_cluster.load_image(build_geth_image(geth), GETH)
    real_cluster.load_image(build_lighthouse_image(folder), LIGHTHOUSE)
    workload = {"name": "ethereum", "role": "ethereum", "image": GETH, "consensus-image": LIGHTHOUSE}
    workload |= {"replicas": 2, "machines": list(PODS), "cores": 0.64, "memory": "2GiB", "storage": "1GiB"}
    volumes = [f"pv/ethereum-{node}" for node in PODS]
    request.addfinalizer(lambda: real_cluster.kubectl("delete", "--ignore-not-found", *volumes))
    with PrivateChain(geth, real_cluster, folder).run() as chain, removing_workloads(real_cluster):
        spec = write_spec(real_cluster, folder / "cluster.yaml", workloads=[workload | chain.settings])
        replicas = Replicas(real_cluster, chain, spec)
        replicas.deploy(replicas.design)
        yield replicas


def test_an_overloaded_replica_stays_in_its_service(replicas):
    pod = replicas.get_pod("w-2")
    load = rpc_load.Load(
        pod["status"]["podIP"], time.monotonic() + 1, OVERLOAD_S, 2.0, connections=OVERLOAD_CONNECTIONS
    )
    command = (sys.executable, "-IS", rpc_load.__file__, json.dumps(load))
    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(replicas.cluster.nodes[CALLER].run, *command)
        until(
            lambda: sending.done() or "w-2" not in replicas.list_serving(), "the load", DEADLINE_S, pause_s=1
        )
    errors = Counter(rpc_load.Outcome(*row).error for row in json.loads(sending.result()))
    events = replicas.cluster.get("events", IN_CHAINS)
    failed_probes = [
        (item["count"], item["message"][:60]) for item in events if item["reason"] == "Unhealthy"
    ]
    print(f"\noverload: {dict(errors)}; failed probes: {failed_probes}", flush=True)

    def list_ready_conditions(pod):
        return [entry for entry in pod["status"]["conditions"] if entry["type"] == "Ready"]

    assert errors["TimeoutError"], "the load did not overload it"
    # The condition has the time of its last change.
    assert is_ready(pod) and list_ready_conditions(replicas.get_pod("w-2")) == list_ready_conditions(pod)


def test_a_stalled_replica_leaves_its_service(replicas):
    replicas.wait_until_serving(*PODS)
    with replicas.chain.cut_off("w-2"):
        start = time.monotonic()
        replicas.wait_until_serving("w-1")
        print(f"\nthe stalled replica left after {time.monotonic() - start:.0f} s", flush=True)
    replicas.wait_until_serving(*PODS)


def test_stops_fail_no_request(replicas):
    replicas.wait_until_serving(*PODS)
    [service] = replicas.cluster.get("service/ethereum", IN_CHAINS)
    url = f"http://{service['spec']['clusterIP']}:8545"
    with replicas.calling(url, keeps_alive=False) as new, replicas.calling(url, keeps_alive=True) as kept:
        for node in list(PODS) * (STOPS // len(PODS)):
            replicas.restart(node)
    assert set(new) == {"ok"}
    # HTTP lets a server close an idle connection just as its client sends on it. Only a proxy avoids that.
    assert "refused" not in kept and kept.total() - kept["ok"] < STOPS


def test_the_first_rollout_of_pods_without_a_stop_delay_fails_no_request(replicas):
    patch = [
        {"op": "remove", "path": f"/spec/template/spec/containers/{index}/lifecycle"} for index in (0, 1)
    ]
    for pod in PODS.values():
        stateful_set = f"statefulset/{pod.removesuffix('-0')}"
        replicas.cluster.kubectl(
            "patch", stateful_set, IN_CHAINS, "--type=json", f"--patch={json.dumps(patch)}"
        )

    def list_hooks():
        pods = replicas.cluster.get("pods", IN_CHAINS)
        return ["lifecycle" in pod["spec"]["containers"][0] for pod in pods if is_ready(pod)]

    until(lambda: list_hooks() == [False, False], "pods without a hook", DEADLINE_S, pause_s=1)
    replicas.wait_until_serving(*PODS)
    [service] = replicas.cluster.get("service/ethereum", IN_CHAINS)
    with replicas.calling(f"http://{service['spec']['clusterIP']}:8545", keeps_alive=False) as outcomes:
        replicas.deploy(replicas.design)
    assert list_hooks() == [True, True] and set(outcomes) == {"ok"}


def test_stops_behind_the_exported_proxy_fail_no_request(replicas):
    haproxy = find_haproxy()
    exposure = {"type": "NodePort", "sources": ["0.0.0.0/0"]}
    design = replicas.design.update("ethereum", proxy={"retries": 0}, expose=exposure)
    replicas.deploy(design)
    configuration = replicas.folder / HAPROXY_FILE
    configuration.write_text(export_haproxy_files(design.topology)[HAPROXY_FILE], encoding="utf-8")
    log = replicas.folder / "haproxy.log"
    with ExitStack() as stack:
        with replicas.cluster.nodes[CALLER].enter_network():
            command = [haproxy, "-n", "100", "-f", configuration]
            process = subprocess.Popen(command, stderr=stack.enter_context(log.open("w")))
            stack.callback(stack.enter_context(process).kill)
            until(lambda: is_listening(8545), "the proxy")
        with replicas.calling("http://127.0.0.1:8545", keeps_alive=True) as outcomes:
            for node in PODS:
                replicas.cluster.kubectl("delete", f"pod/{PODS[node]}", IN_CHAINS, "--wait=false")
                until(lambda node=node: f"/{node} is DOWN" in log.read_text(), "a failed check", DEADLINE_S)
                # The proxy has left the replica while its client still runs.
                address = replicas.get_pod(node)["status"]["podIP"]
                with replicas.cluster.nodes[node].enter_network():
                    assert is_listening(8545, address)
                until(lambda node=node: f"/{node} is UP" in log.read_text(), "its return", DEADLINE_S)
    assert set(outcomes) == {"ok"}


def is_listening(port, address="127.0.0.1"):
    with socket.socket() as connection:
        return connection.connect_ex((address, port)) == 0
