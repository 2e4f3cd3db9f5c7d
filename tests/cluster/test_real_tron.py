"""A real java-tron, deployed from a spec alone, starts from an archive and follows a private network.

The test leaves the node's logs, metrics and replies in its folder. Those in tests/data/real-chains/tron are extracts.
"""

from __future__ import annotations

import json
import re
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import pytest

import meshlab
from meshlab.model import LiveError
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.profiles.deployment import FILES_PATH
from meshlab.model.profiles.tron import TRON
from meshlab.provision.manifests import initial_data
from support.archive_server import format_checksum, serve_archive
from support.clock import WAIT_TIMEOUT_S, until
from support.real_cluster import images, programs, sandbox
from support.real_cluster.cluster import is_ready
from support.real_cluster.node import GATEWAY
from support.real_cluster.private_tron import NETWORK, WITNESS, JavaTron, archive_database, call, get_height
from support.real_workloads import apply, removing_workloads, write_spec

pytestmark = pytest.mark.nightly

IMAGE = "example/full-node:built"
POD = ("--namespace=chains", "pod/tron-0")
ARCHIVED_HEIGHT = 2
CALLERS = 200
GET_BLOCK_ONE = """
import grpc, sys
print(grpc.insecure_channel(sys.argv[1]).unary_unary("/protocol.Wallet/GetBlockByNum2")(b"\\x08\\x01", 30).hex())
"""


@pytest.fixture(scope="session")
def java_tron():
    return JavaTron.find()


class Replica:
    """The replica on w-1, as its operator and an application on another node see it."""

    def __init__(self, cluster, folder):
        self.cluster, self.folder = cluster, folder
        self.storage_path = f"/var/local/{uuid.uuid4().hex}"
        self.volume = cluster.nodes["w-1"].path(f"{self.storage_path}/tron")
        self.volume.mkdir(parents=True)

    def deploy(self, url, checksum):
        (self.folder / "node.conf").write_text(f'{NETWORK}node.active = ["{GATEWAY}:18888"]\n')
        workload = {"name": "tron", "role": "tron", "machines": ["w-1"], "image": IMAGE}
        workload |= {"cores": 1, "memory": "2GiB", "storage": "1GiB", "storage-path": self.storage_path}
        workload |= {"chain-network": "private", "files": ["node.conf"], "args": {"--rpc-thread": 2}}
        workload["initial-data"] = {"url": url, "checksum": checksum}
        spec = write_spec(self.cluster, self.folder / "cluster.yaml", workloads=[workload])
        apply(meshlab.load(spec).bind(kubernetes=self.cluster.kubeconfig, state_dir=self.folder / "state"))

    def get_status(self, kind):
        return next((pod["status"].get(kind, [{}])[0] for pod in self.cluster.get(*POD)), {})

    def read_log(self, *options):
        return self.cluster.kubectl("logs", *POD, *options, check=False)

    def list_imported_blocks(self):
        return [int(number) for number in re.findall(r"PushBlock block number: (\d+)", self.read_log())]

    def get_address(self, port_name):
        [service] = self.cluster.get("service/tron", "--namespace=chains")
        [port] = (port["port"] for port in service["spec"]["ports"] if port["name"] == port_name)
        return f"{service['spec']['clusterIP']}:{port}"

    def call(self, port_name, path):
        url = f"http://{self.get_address(port_name)}{path}"
        return json.loads(self.cluster.nodes["w-2"].run("curl", "-sf", "-m", "10", url, check=False) or "{}")

    def wait_for_a_new_block(self):
        head = get_height(call("127.0.0.1:8090", "/wallet/getnowblock"))
        until(lambda: get_height(self.call("rpc", "/wallet/getnowblock")) > head, "a new block", pause_s=1)


def refuse_a_corrupt_archive(replica, server):
    archive = server.content
    server.content = (
        archive[:4] + bytes([archive[4] ^ 1]) + archive[5:]
    )  # It still unpacks: this is gzip's time.
    with pytest.raises(LiveError) as error:
        replica.deploy(server.url, format_checksum(archive, "md5"))
    print(error.value)
    assert format_checksum(server.content, "md5")[4:] in replica.read_log("--container=initial-data")
    assert (
        not (replica.volume / "database").exists() and not replica.get_status("containerStatuses")["started"]
    )
    server.content = archive


def start_from_the_archive(replica, server):
    server.requests.clear()
    server.faults = ["drop"]
    replica.deploy(server.url + "-repaired", format_checksum(server.content, "md5"))
    replica.wait_for_a_new_block()
    assert ["Range" in headers for _, headers in server.requests] == [False, True]
    assert replica.list_imported_blocks()[0] > ARCHIVED_HEIGHT


def check_the_apis(replica):
    block_id = call("127.0.0.1:8090", "/wallet/getblockbynum?num=1")["blockID"]
    assert replica.call("rpc", "/wallet/getblockbynum?num=1")["blockID"] == block_id
    assert replica.call("confirmed", "/walletsolidity/getblockbynum?num=1")["blockID"] == block_id
    assert replica.call("rpc", f"/wallet/getaccount?visible=true&address={WITNESS}")["balance"] > 0
    replies = {path: replica.call("rpc", path) for path in ("/wallet/getnodeinfo", "/wallet/getnowblock")}
    (replica.folder / "replies.json").write_text(json.dumps(replies, indent=1))
    assert replies["/wallet/getnodeinfo"]["configNodeInfo"]["supportConstant"]
    client = (sys.executable, "-c", GET_BLOCK_ONE, replica.get_address("grpc"))
    assert block_id in replica.cluster.nodes["w-2"].run(*client)
    [pod] = replica.cluster.get(*POD)
    metrics = programs.run("curl", "-sf", f"http://{pod['status']['podIP']}:9527/metrics")
    (replica.folder / "metrics.txt").write_text(metrics)
    assert f"External IP: {replica.cluster.nodes['w-1'].address}" in replica.read_log()
    assert (replica.volume / "database/block").stat().st_uid != 0 and not (replica.volume / "logs").exists()


def check_the_height_for_the_probe(replica):
    """When the API is too busy to answer, the readiness probe takes a change in this line for progress."""
    [container] = TRON.deployment.containers
    command = ("exec", *POD, "--container=tron", "--", "bash", "-c", container.height_command)
    [first] = replica.cluster.kubectl(*command).splitlines()
    assert float(first.split()[1]) > ARCHIVED_HEIGHT
    until(lambda: replica.cluster.kubectl(*command).strip() != first, "a new height", pause_s=1)


def stay_ready_with_keep_alive_callers(replica):
    """By default, java-tron accepts 50 connections, and the probe's own would wait behind the callers'."""
    [pod] = replica.cluster.get(*POD)
    probe = pod["spec"]["containers"][0]["readinessProbe"]
    removal_s = (probe["failureThreshold"] + 1) * max(probe["periodSeconds"], probe["timeoutSeconds"])
    address = replica.get_address("rpc")
    with ExitStack() as stack:
        callers = [stack.enter_context(closing(HTTPConnection(address, timeout=60))) for _ in range(CALLERS)]
        with replica.cluster.nodes["w-2"].enter_network():
            for caller in callers:
                caller.connect()
                caller.auto_open = False  # A connection that java-tron closes must fail the test.

        def fetch_heights():
            for caller in callers:
                caller.request("GET", "/wallet/getnowblock")
            return [get_height(json.load(caller.getresponse())) for caller in callers]

        first_height = max(fetch_heights())
        end = time.monotonic() + removal_s
        until(
            lambda: min(fetch_heights()) > first_height and time.monotonic() > end,
            "enough probes to remove the replica",
            removal_s + WAIT_TIMEOUT_S,
            pause_s=2,
        )
        assert replica.call("rpc", "/wallet/getnowblock")
        [later] = replica.cluster.get(*POD)
    # The conditions have the times of their last changes.
    assert is_ready(later) and later["status"]["conditions"] == pod["status"]["conditions"]


def stop_and_resume(replica, server):
    """Meanwhile, the volume becomes root's, as it was in release 0.4.0."""
    scale = ("scale", "--namespace=chains", "statefulset/tron")
    blocks = replica.list_imported_blocks()
    with ThreadPoolExecutor() as pool:
        log = pool.submit(replica.read_log, "--follow")
        replica.wait_for_a_new_block()
        replica.cluster.kubectl(*scale, "--replicas=0")
    (replica.folder / "first.log").write_text(log.result())
    assert "******** close end ********" in log.result()
    until(lambda: not replica.cluster.get(*POD), "the pod's removal", pause_s=1)
    programs.run("chown", "-R", "0:0", f"{replica.volume}/")
    programs.run("chmod", "-R", "g-ws", f"{replica.volume}/")
    server.requests.clear()
    replica.cluster.kubectl(*scale, "--replicas=1")
    replica.wait_for_a_new_block()
    (replica.folder / "resumed.log").write_text(replica.read_log())
    # java-tron keeps its last two blocks only in memory.
    assert replica.list_imported_blocks()[0] >= blocks[-2] > blocks[0] and not server.requests


def test_java_tron_starts_from_an_archive_serves_and_resumes(java_tron, real_cluster, tmp_path):
    (folder := tmp_path / "witness").mkdir()
    replica = Replica(real_cluster, tmp_path)
    with java_tron.run_witness(folder) as witness, removing_workloads(real_cluster):
        real_cluster.nodes["w-1"].load_image(java_tron.build_image(), IMAGE)
        real_cluster.nodes["w-1"].load_image(images.with_python(), initial_data.IMAGE)
        with serve_archive(archive_database(witness, folder, ARCHIVED_HEIGHT), GATEWAY) as server:
            refuse_a_corrupt_archive(replica, server)
            start_from_the_archive(replica, server)
            check_the_apis(replica)
            check_the_height_for_the_probe(replica)
            stay_ready_with_keep_alive_callers(replica)
            stop_and_resume(replica, server)
    real_cluster.kubectl("delete", "--ignore-not-found", "pv/tron-w-1")


@pytest.mark.parametrize(
    ("network", "p2p_version", "genesis_id"),
    [
        ("mainnet", "11111", "00000000000000001ebf88508a03865c71d452e25f4d51194196a1d22b6653dc"),
        ("nile", "201910292", "0000000000000000d698d4192c56cb6be724a558448e2684802de4d6cd8690dc"),
    ],
    ids=["mainnet", "nile"],
)
def test_java_tron_builds_the_genesis_of_a_public_network(
    java_tron, cluster_support, tmp_path, network, p2p_version, genesis_id
):
    """The node is a plain process, in a network namespace that has only loopback."""
    peers = tmp_path / "peers.conf"
    peers.write_text('seed.node.ip.list = ["127.0.0.1:9"]\nnode { fastForward = [], dns.treeUrls = [] }\n')
    cluster = meshlab.reference().update("tron", chain_network=network, files=[str(peers)])
    [replica] = list_replicas(cluster.topology, cluster["tron"])
    for name, content in replica.files.items():
        (tmp_path / name).write_bytes(content)
    [container] = replica.deployment.containers
    *arguments, java_options = (
        re.sub(f"({FILES_PATH}|/data)(?=/|$)", str(tmp_path), word)
        for word in (*replica.arguments["tron"], *container.java_options)
    )
    with sandbox.enter_network():
        programs.run("ip", "link", "set", "lo", "up")
        with java_tron.run(tmp_path, *arguments, java_options=java_options) as node:
            until(lambda: node.poll() or call("127.0.0.1:8090", "/wallet/getnowblock"), "the API", pause_s=1)
            assert node.poll() is None, (tmp_path / "stdout.log").read_text()[-3000:]
            assert call("127.0.0.1:8090", "/wallet/getnowblock")["blockID"] == genesis_id
            assert (
                call("127.0.0.1:8090", "/wallet/getnodeinfo")["configNodeInfo"]["p2pVersion"] == p2p_version
            )
            assert len(call("127.0.0.1:8090", "/wallet/listwitnesses")["witnesses"]) == 27
