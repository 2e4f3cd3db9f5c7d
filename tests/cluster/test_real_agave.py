"""A real Agave, deployed from a spec alone, follows a private network.

A node repairs the 60 slots since its snapshot before it advances. An unoptimized build does that in time only if the
producer batches entries for longer than Agave's 50 ms.
The files in tests/data/real-chains/solana are extracts of such runs.
"""

from __future__ import annotations

import json
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

import meshlab
from meshlab.model.chains.replicas import list_replicas
from support.clock import until
from support.real_cluster import programs, sandbox
from support.real_cluster.node import GATEWAY
from support.real_cluster.private_solana import GOSSIP_PORT, SMALL_HOST_OPTIONS, Agave, call
from support.real_workloads import apply, removing_workloads, write_spec

pytestmark = pytest.mark.nightly

IMAGE = "example/validator:built"
POD = ("--namespace=chains", "pod/solana-0")
PRODUCER = f"{GATEWAY}:8899"
CONFIRMED = {"commitment": "confirmed"}
SUBSCRIBE = """
import sys, websocket
connection = websocket.create_connection("ws://" + sys.argv[1], timeout=60)
connection.send('{"jsonrpc": "2.0", "id": 1, "method": "slotSubscribe"}')
connection.recv()
print(connection.recv())
"""


@pytest.fixture(scope="session")
def agave():
    return Agave.find()


def ask_producer(method, *parameters):
    return call(PRODUCER, method, *parameters)["result"]


class Replica:
    """The replica on w-1, as its operator and an application on another node see it."""

    def __init__(self, cluster, folder):
        self.cluster, self.folder = cluster, folder
        self.storage_path = f"/var/local/{uuid.uuid4().hex}"
        self.volume = cluster.nodes["w-1"].path(f"{self.storage_path}/solana")
        self.volume.mkdir(parents=True)

    def deploy(self):
        args = {
            "--entrypoint": f"{GATEWAY}:{GOSSIP_PORT}",
            "--expected-genesis-hash": ask_producer("getGenesisHash"),
            "--known-validator": ask_producer("getIdentity")["identity"],
            **dict.fromkeys(SMALL_HOST_OPTIONS, True),
        }
        workload = {"name": "solana", "role": "solana", "machines": ["w-1"], "image": IMAGE}
        workload |= {"cores": 1.5, "memory": "8GiB", "storage": "1GiB", "storage-path": self.storage_path}
        workload |= {"chain-network": "private", "args": args}
        spec = write_spec(self.cluster, self.folder / "cluster.yaml", workloads=[workload])
        apply(meshlab.load(spec).bind(kubernetes=self.cluster.kubeconfig, state_dir=self.folder / "state"))

    def read_log(self, *options):
        return self.cluster.kubectl("logs", *POD, *options, check=False)

    def get_address(self, port_name):
        [service] = self.cluster.get("service/solana", "--namespace=chains")
        [port] = (port["port"] for port in service["spec"]["ports"] if port["name"] == port_name)
        return f"{service['spec']['clusterIP']}:{port}"

    def ask(self, method, *parameters):
        reply = call(self.get_address("rpc"), method, *parameters, run=self.cluster.nodes["w-2"].run)
        with (self.folder / "calls.jsonl").open("a") as calls:
            print(json.dumps({"method": method, "params": parameters, "reply": reply}), file=calls)
        return reply.get("result")

    def wait_for_a_new_slot(self):
        head = ask_producer("getSlot", CONFIRMED)
        until(lambda: (self.ask("getSlot", CONFIRMED) or 0) > head, "a new slot", pause_s=1)


def check_the_history(replica):
    """Return the signature of one of the producer's votes, which are ordinary transactions."""
    [validator] = replica.ask("getVoteAccounts", CONFIRMED)["current"]
    [latest] = replica.ask("getSignaturesForAddress", validator["votePubkey"], CONFIRMED | {"limit": 1})
    found = replica.ask("getTransaction", latest["signature"], CONFIRMED)
    assert found["slot"] == latest["slot"] and found["meta"]["err"] is None
    block = replica.ask("getBlock", latest["slot"], CONFIRMED | {"transactionDetails": "signatures"})
    assert latest["signature"] in block["signatures"]
    return latest["signature"]


def check_the_other_apis(replica):
    assert replica.ask("getHealth") == "ok"
    assert replica.ask("getGenesisHash") == ask_producer("getGenesisHash")
    client = (sys.executable, "-c", SUBSCRIBE, replica.get_address("ws"))
    assert json.loads(replica.cluster.nodes["w-2"].run(*client))["method"] == "slotNotification"
    identity = replica.ask("getIdentity")["identity"]
    [seen] = (node for node in ask_producer("getClusterNodes") if node["pubkey"] == identity)
    assert seen["gossip"].startswith(f"{replica.cluster.nodes['w-1'].address}:80") and seen["rpc"] is None
    assert (replica.volume / "rocksdb").stat().st_uid != 0
    for method in (
        "getVersion",
        "getEpochInfo",
        "getClusterNodes",
        "getMaxShredInsertSlot",
    ):
        assert replica.ask(method)
    assert replica.ask("getNoSuchThing") is None


def stop_and_resume(replica, signature):
    """Meanwhile, the volume becomes root's, as it was in release 0.4.0."""
    scale = ("scale", "--namespace=chains", "statefulset/solana")
    identity = replica.ask("getIdentity")
    with ThreadPoolExecutor() as pool:
        log = pool.submit(replica.read_log, "--follow")
        replica.wait_for_a_new_slot()
        replica.cluster.kubectl(*scale, "--replicas=0")
    (replica.folder / "first.log").write_text(log.result())
    assert "All services have completed" in log.result()
    until(lambda: not replica.cluster.get(*POD), "the pod's removal", pause_s=1)
    (replica.folder / "events.txt").write_text(replica.cluster.kubectl("get", "events", "--namespace=chains"))
    programs.run("chown", "-R", "0:0", f"{replica.volume}/")
    programs.run("chmod", "-R", "g-ws", f"{replica.volume}/")
    replica.cluster.kubectl(*scale, "--replicas=1")
    replica.wait_for_a_new_slot()
    (replica.folder / "resumed.log").write_text(replica.read_log())
    assert replica.ask("getIdentity") == identity and replica.ask("getTransaction", signature, CONFIRMED)


def test_agave_follows_a_private_network_serves_and_resumes(agave, real_cluster, tmp_path):
    replica = Replica(real_cluster, tmp_path)
    real_cluster.nodes["w-1"].load_image(agave.build_image(), IMAGE)
    agave.create_genesis(tmp_path / "producer")
    with agave.run_producer(tmp_path / "producer", GATEWAY), removing_workloads(real_cluster):
        replica.deploy()
        replica.wait_for_a_new_slot()
        signature = check_the_history(replica)
        check_the_other_apis(replica)
        stop_and_resume(replica, signature)
    real_cluster.kubectl("delete", "--ignore-not-found", "pv/solana-w-1")


@pytest.mark.parametrize("network", ["mainnet", "testnet", "devnet"])
def test_agave_accepts_the_arguments_of_a_public_network(agave, cluster_support, tmp_path, network):
    """It runs in a network namespace that has only loopback. It refuses that entry point after it has parsed all."""
    cluster = meshlab.reference().update(
        "solana", chain_network=network, args={"--entrypoint": "127.0.0.1:9"}
    )
    [replica] = list_replicas(cluster.topology, cluster["solana"])
    key = Ed25519PrivateKey.generate()
    pair = key.private_bytes_raw() + key.public_key().public_bytes_raw()
    (identity := tmp_path / "identity.json").write_text(json.dumps(list(pair)))
    local = {"/identity/identity.json": identity, "/data": tmp_path, "$(POD_IP)": "127.0.0.1"}
    command = [agave.validator, *(local.get(word, word) for word in replica.arguments["solana"])]
    with sandbox.enter_network():
        run = subprocess.run(command, env={}, capture_output=True, text=True, timeout=120, check=False)
    assert "invalid entrypoint address: 127.0.0.1:9" in run.stdout + run.stderr
    assert "deprecated" not in run.stdout + run.stderr
