"""Reth's options, against the table made from its source, and its probe in a real shell."""

from __future__ import annotations

import asyncio
import json
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import product

import pytest

import meshlab
from meshlab.emulate.pods.command_validation import check_arguments
from meshlab.emulate.pods.exec_probes import run_exec_probe
from meshlab.model import Workload
from meshlab.model.alerts import build_rule_groups
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.chains.settings import UnsupportedChainSettings, configure_node
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import get_deployment, list_deployable_clients
from meshlab.model.profiles.ethereum_options import JWT_FILE
from meshlab.model.profiles.options import parse_options
from meshlab.model.profiles.readiness import build_readiness_script
from meshlab.model.profiles.reth import RETH

DEPLOYMENT = CHAINS["ethereum"].deployment
GENESIS = {
    "config": {"chainId": 7, "terminalTotalDifficulty": 0},
    "difficulty": "0",
    "gasLimit": "1",
    "alloc": {},
}
ENODE = f"enode://{'ab' * 64}@10.0.0.9:30303"


@pytest.fixture
def configure(tmp_path):
    (tmp_path / "genesis.json").write_text(json.dumps(GENESIS))

    def configure(network="", args=(), files=(), **fields):
        workload = Workload(
            name="node",
            role="ethereum",
            chain_network=network,
            args=tuple(dict(args).items()),
            files=("genesis.json",) if network == "private" else files,
            **{"image": "ghcr.io/paradigmxyz/reth:v2.5.1"} | fields,
        )
        return configure_node(workload, tmp_path, serves_metrics=True)

    return configure


@pytest.mark.parametrize(("network", "mode"), list(product(DEPLOYMENT.networks, DEPLOYMENT.modes)))
def test_reth_has_every_default_option(configure, network, mode):
    arguments = configure(network, mode=mode).arguments["ethereum"]
    assert check_arguments("reth", arguments) is None
    assert check_arguments("reth", [*arguments, "--http.vhosts=*"]).status == 2
    options = parse_options(arguments)
    assert options["--chain"] == ("/config/genesis.json" if network == "private" else network)
    assert ("--prune.account-history.distance" in options) == (mode != "archive")
    assert any("receipts" in option for option in options) == (mode == "expiry")


SAVED_FOR_FULL = """[prune.segments]
sender_recovery = "full"
account_history = { distance = 10064 }
storage_history = { distance = 10064 }
"""
SAVED_FOR_EXPIRY = SAVED_FOR_FULL + "receipts.before = 15537394\nbodies_history.before = 15537394\n"


@pytest.mark.parametrize(
    ("mode", "text", "exits"),
    [
        ("archive", "", False),
        ("full", "", True),
        ("full", SAVED_FOR_FULL, False),
        ("full", SAVED_FOR_EXPIRY, True),
        ("expiry", SAVED_FOR_FULL, True),
        ("expiry", SAVED_FOR_EXPIRY, False),
    ],
)
def test_a_config_file_that_reth_would_rewrite_gets_a_note(configure, tmp_path, mode, text, exits):
    (tmp_path / "reth.toml").write_text(text)
    node = configure(args={"--config": "/config/reth.toml"}, mode=mode, files=("reth.toml",))
    assert any("--config" in note for note in node.notes) == exits


def test_a_private_network_never_falls_back_to_the_boot_nodes_of_mainnet(configure):
    alone = configure("private")
    assert "--disable-discovery" in alone.arguments["ethereum"]
    assert any("--trusted-peers" in note for note in alone.notes)
    options = parse_options(configure("private", {"--bootnodes": (ENODE, ENODE)}).arguments["ethereum"])
    assert options["--bootnodes"] == f"{ENODE},{ENODE}"
    assert options.keys() & {"--disable-discovery", "--disable-dns-discovery"} == {"--disable-dns-discovery"}
    with pytest.raises(UnsupportedChainSettings):
        configure("private", {"--disable-discovery": False})


@pytest.mark.parametrize(
    "args",
    [
        {"--http.api": "eth,admin"},
        {"--ws.api": "all"},
        {"--http.api": "debug"},
        {"--network-id": "5"},
        {"--prune.receipts.distance": "20000"},
    ],
)
def test_unsafe_options_are_refused(configure, args):
    with pytest.raises(UnsupportedChainSettings, match=next(iter(args))):
        configure(args=args)


def test_a_name_selects_a_client_but_cannot_contradict_the_image(configure):
    assert configure(image="example/node:1", client="reth").arguments["ethereum"][0] == "node"
    with pytest.raises(UnsupportedChainSettings, match="`image`"):
        configure(image="ethereum/client-go:v1.17.12", client="reth")


def test_every_execution_client_pairs_with_every_consensus_client(configure):
    clients = list_deployable_clients("ethereum")
    pairs = list(
        product(*([item for item in clients if item.is_consensus == kind] for kind in (False, True)))
    )
    network_ids = set()
    for execution, consensus in pairs:
        fields = {
            "image": "example/node:1",
            "client": execution.program,
            "consensus_client": consensus.program,
        }
        deployment = get_deployment(Workload(name="node", role="ethereum", **fields))
        assert deployment.programs == (execution.program, consensus.program)
        assert len(set(deployment.peer_port_ranges)) == len(deployment.peer_port_ranges)
        configuration = configure("private", **fields)
        assert all(JWT_FILE in " ".join(words) for words in configuration.arguments.values())
        assert [api.port for api in configuration.endpoints] == [8545, 8546, 5052]
        network_ids.add(configuration.network_id)
    assert len(pairs) > 1 == len(network_ids)
    assert (
        len({item.data_path for item in clients})
        == len({item.metrics.port for item in clients})
        == len(clients)
    )


@pytest.mark.parametrize(
    ("height", "age_s", "is_ready"), [(26, 5, True), (26, 600, False), (0, 5, False), (None, 0, False)]
)
def test_the_probe_passes_only_with_a_recent_head(tmp_path, height, age_s, is_ready):
    requests = []
    block = None if height is None else {"number": hex(height), "timestamp": hex(int(time.time()) - age_s)}

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            requests.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps({"result": block}, separators=(",", ":")).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.timeout = 20
        thread = threading.Thread(target=server.handle_request)
        thread.start()
        script = build_readiness_script(RETH.head_command.replace("8545", str(server.server_port)), 36)
        local_script = script.replace("/tmp/", f"{tmp_path}/")
        result = subprocess.run(["sh", "-c", local_script], capture_output=True, text=True, timeout=20)
        thread.join()
    assert [request["method"] for request in requests] == ["eth_getBlockByNumber"]
    assert (result.returncode == 0) == is_ready, result

    async def send(port, method, path, body):
        assert json.loads(body) == requests[0]
        return 200, json.dumps({"result": block})

    assert (asyncio.run(run_exec_probe(["sh", "-c", script], send, None, {})) == "") == is_ready


def test_the_alerts_read_its_height_and_allow_for_its_slow_sync():
    topology = meshlab.load("hardened").update("ethereum", image="ghcr.io/paradigmxyz/reth:v2.5.1").topology
    workload = topology.workload("ethereum")
    groups = build_rule_groups(topology, list_replicas(topology, workload), [], [])
    rules = {rule.get("alert") or rule["record"]: rule for group in groups for rule in group["rules"]}
    assert "reth_blockchain_tree_canonical_chain_height" in rules["meshlab:replica_height"]["expr"]
    sync_s = estimate_recovery(topology, workload).unattended.quantile(0.95)
    assert int(rules["MeshlabFirstSyncOverdue"]["for"].removesuffix("s")) > sync_s > 2 * 86400
