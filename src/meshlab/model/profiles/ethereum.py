"""Ethereum, deployed as geth (the execution client) and Lighthouse (the consensus client) in one pod."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from typing import Any

from meshlab.model.profiles.deployment import (
    MAX_HEAD_AGE_S,
    ChainContainer,
    ChainDeployment,
    ChainSecret,
    repeat_option,
)
from meshlab.model.profiles.interface import ChainProfile, RpcCall

CONSENSUS_IMAGE = "sigp/lighthouse:v8.2.0"
"""The default of `consensus-image`. Changing it would restart the Ethereum nodes of existing clusters."""
_SLOT_S = 12.0

_GETH = ChainContainer(
    "ethereum",
    (
        *repeat_option("--datadir", "/data/geth"),
        *repeat_option("--authrpc.jwtsecret", "/jwt/jwt.hex"),
        "--http",
        *repeat_option("--http.addr", "0.0.0.0"),
        "--http.vhosts=*",
    ),
    8545,
    "/",
    # eth.syncing is also false if no consensus client has ever connected.
    f"geth attach --exec 'Date.now() / 1000 - eth.getBlock(\"latest\").timestamp < {MAX_HEAD_AGE_S}'"
    " /data/geth/geth.ipc | grep -qx true",
    peer_ports=(("TCP", 30303), ("UDP", 30303)),
    resource_fraction=0.75,
)
# github.com/sigp/lighthouse book/src/run_a_node.md
_LIGHTHOUSE = ChainContainer(
    "consensus",
    (
        "beacon_node",
        *repeat_option("--network", "mainnet"),
        *repeat_option("--datadir", "/data/lighthouse"),
        *repeat_option("--execution-endpoint", "http://127.0.0.1:8551"),
        *repeat_option("--execution-jwt", "/jwt/jwt.hex"),
        *repeat_option("--checkpoint-sync-url", "https://mainnet.checkpoint.sigp.io"),
        "--http",
        *repeat_option("--http-address", "0.0.0.0"),
        "--disable-upnp",
    ),
    5052,
    "/eth/v1/node/version",
    command=("lighthouse",),
    peer_ports=(("TCP", 9000), ("UDP", 9000), ("UDP", 9001)),
    resource_fraction=0.25,
    image=CONSENSUS_IMAGE,
)
_DEPLOYMENT = ChainDeployment(
    images=("client-go", "geth"),
    mode="full",
    containers=(_GETH, _LIGHTHOUSE),
    grace_s=300,
    secret=ChainSecret(
        volume="jwt",
        name="ethereum-jwt",
        stored_name="ethereum jwt",
        operation="kubernetes.jwt",
        title="Create the Ethereum Engine API JWT Secret",
        reason="The JWT secret is generated for this cluster instead of using a chart's public default.",
    ),
)


def _parse_health(reply: Mapping[str, Any]) -> Mapping[str, Any]:
    if "error" in reply:
        raise ValueError(json.dumps(reply["error"])[:200])
    result = reply.get("result")
    if not isinstance(result, dict):
        return {"healthy": True, "syncing": False, "lag": 0.0}
    highest_block = int(str(result.get("highestBlock", "0x0")), 16)
    current_block = int(str(result.get("currentBlock", "0x0")), 16)
    return {"healthy": False, "syncing": True, "lag": float(highest_block - current_block)}


def _fetch_block_time(call: RpcCall) -> float:
    syncing = call("eth_syncing")["result"]
    latest_block_time = float(int(call("eth_getBlockByNumber", "latest", False)["result"]["timestamp"], 16))
    # geth 1.17.10 reports progress even at the head, until it has indexed all transactions.
    if isinstance(syncing, dict) and time.time() - latest_block_time >= MAX_HEAD_AGE_S:
        # The latest block is the genesis block until the state is complete.
        missing_blocks = int(syncing["highestBlock"], 16) - int(syncing["currentBlock"], 16)
        return time.time() - max(missing_blocks * _SLOT_S, float(MAX_HEAD_AGE_S))
    return latest_block_time


ETHEREUM = ChainProfile(
    name="ethereum",
    images=("client-go", "geth", "reth", "op-reth", "nethermind", "besu", "erigon"),
    network_patterns=(
        r"(?<!\S)--(sepolia|holesky|hoodi|goerli|dev)(?:=true)?(?!\S)",
        r"(?<!\S)(?:--chain|--network|--networkid|--config(?=[= ][\w-]+(?!\S)))[= ](?:\S*/)?([\w.$(){}-]+)",
        r"(?<![^/])(op)-reth\b",
    ),
    title="Ethereum",
    color="#4f5fb5",
    mentions=r"ethereum|\b(?:go-ethereum|geth|reth|nethermind|besu|erigon)\b",
    shutdown=300.0,
    block_interval=_SLOT_S,
    resync_parameter="ethereum.resync",
    resync_method="using snap sync",
    resync_effort="a snap sync of many hours to days",
    server_commands=(r"--datadir\b",),
    tool_commands=(r"(?:^|geth +)attach\b",),
    deployment=_DEPLOYMENT,
    health_call="eth_syncing",
    parse_health=_parse_health,
    height_call="eth_blockNumber",
    fetch_block_time=_fetch_block_time,
    programs=("geth", "erigon", "reth", "besu", "nethermind"),
    consensus_programs=("lighthouse", "prysm", "teku", "nimbus", "lodestar"),
    common_format_programs=("reth", "teku"),
    process_pattern=r"ethereum|geth|erigon|reth|besu|nethermind|lighthouse|prysm|beacon-chain|teku|nimbus|lodestar",
    # Those of geth, Besu, Nethermind and beacon nodes.
    height_metrics=(
        "chain_head_block",
        "ethereum_blockchain_height",
        "nethermind_blocks",
        "beacon_head_slot",
    ),
    peer_metrics=("p2p_peers", "ethereum_peer_count", "libp2p_peers"),
    parse_logs_first=True,  # Lighthouse's JSON has the same keys as etcd's, and differs only in its level names.
)
