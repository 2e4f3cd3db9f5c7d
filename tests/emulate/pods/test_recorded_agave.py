"""Compare the emulated Solana node and triage with recordings of Agave 4.4.0 on a private network."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

import meshlab
from meshlab.emulate.pods.chain.head import SyncState
from meshlab.emulate.pods.chain.table import CLIENT_BY_PROGRAM, EMULATED_CHAINS, handle_request
from meshlab.emulate.pods.command_validation import parse_command
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.profiles import CHAINS

RECORDINGS = Path(__file__).parents[2] / "data/real-chains/solana"
REPLIES = json.loads((RECORDINGS / "replies.json").read_text())


def call_emulated_node(method, network_id=""):
    state = SyncState(EMULATED_CHAINS["solana"].parameters, 0.0, 43, 43, True, 1, "", network_id=network_id)
    request = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method})
    return json.loads(handle_request(state, "POST", "/", request.encode())[2])


def list_fields(reply, prefix=""):
    if isinstance(reply, list):
        return set().union(*(list_fields(item, prefix) for item in reply))
    if isinstance(reply, dict):
        return set().union(*(list_fields(value, f"{prefix}.{key}") for key, value in reply.items()))
    return {(prefix, type(reply))}


@pytest.mark.parametrize("method", REPLIES)
def test_the_emulated_node_gives_only_recorded_fields(method):
    assert set() < list_fields(call_emulated_node(method)) <= list_fields(REPLIES[method])


@pytest.mark.parametrize("method", ["getHealth", "getVersion", "getNoSuchThing"])
def test_the_emulated_node_gives_the_recorded_reply(method):
    assert call_emulated_node(method) == REPLIES[method]


@pytest.mark.parametrize(("network", "genesis"), [("mainnet", "5eykt"), ("devnet", "EtWTR")])
def test_the_emulated_node_reports_its_network(network, genesis):
    cluster = meshlab.reference().update("solana", chain_network=network)
    [replica] = list_replicas(cluster.topology, cluster["solana"])
    container = {"image": "agave", "command": ["agave-validator"], "args": replica.arguments["solana"]}
    network_id = CLIENT_BY_PROGRAM["agave-validator"].get_network_id(parse_command(container)[1])
    assert call_emulated_node("getGenesisHash", network_id)["result"].startswith(genesis)
    assert (network_id == "") is (network == "mainnet")  # Data of earlier releases has no ID.


def test_the_profile_reads_the_recorded_clock():
    def call(method, *parameters):
        return REPLIES[method]

    assert (CHAINS["solana"].fetch_height(call), CHAINS["solana"].fetch_block_time(call)) == (34, 1798885660)


def test_a_healthy_log_shows_no_fault():
    """The log has the pod's start, and its lines about slots and roots once it had caught up."""
    incident = meshlab.load_incident(RECORDINGS / "healthy.log")
    assert not incident.ongoing and not incident._summary.ranking.causes
