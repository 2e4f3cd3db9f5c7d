"""Ethereum, deployed as geth (the execution client) and Lighthouse (the consensus client) in one pod."""

from __future__ import annotations

import time

from meshlab.model.environment.package_data import list_chain_metrics
from meshlab.model.profiles import ethereum_options
from meshlab.model.profiles.deployment import (
    PRIVATE_NETWORK,
    ApiPort,
    ChainContainer,
    ChainDeployment,
    ChainSecret,
    MetricsEndpoint,
    repeat_option,
)
from meshlab.model.profiles.interface import ChainProfile, RpcCall

CONSENSUS_IMAGE = "sigp/lighthouse:v8.3.3"
"""The default of `consensus-image`. Changing it would restart the Ethereum nodes of existing clusters."""
_SLOT_S = 12.0

_GETH = ChainContainer(
    ethereum_options.GETH,
    (
        *repeat_option("--datadir", "/data/geth"),
        *repeat_option("--authrpc.jwtsecret", "/jwt/jwt.hex"),
        "--http",
        *repeat_option("--http.addr", "0.0.0.0"),
        *repeat_option("--http.api", ethereum_options.DEFAULT_NAMESPACES),
        "--http.vhosts=*",
    ),
    8545,
    "/",
    # eth.syncing is also false if no consensus client has ever connected. Without --datadir, the console creates a
    # folder in the home directory, which only root has.
    'geth attach --exec \'var head = eth.getBlock("latest");'
    " console.log(head.number, Math.floor(Date.now() / 1000 - head.timestamp))' --datadir /data/geth",
    peer_ports=(("TCP", 30303), ("UDP", 30303)),
    resource_fraction=0.75,
    reserved_options=ethereum_options.RESERVED_GETH_OPTIONS,
    comma_separated_options=ethereum_options.GETH_LIST_OPTIONS,
    api_ports=(ApiPort("websocket", 8546, "ws", "--ws"),),
    metrics=MetricsEndpoint(
        "geth",
        6060,
        "/debug/metrics/prometheus",
        {"--metrics": True, "--metrics.addr": "0.0.0.0", "--metrics.port": "6060"},
    ),
)
# github.com/sigp/lighthouse book/src/run_a_node.md
_LIGHTHOUSE = ChainContainer(
    ethereum_options.LIGHTHOUSE,
    (
        "beacon_node",
        *repeat_option("--datadir", "/data/lighthouse"),
        *repeat_option("--execution-endpoint", "http://127.0.0.1:8551"),
        *repeat_option("--execution-jwt", "/jwt/jwt.hex"),
        "--http",
        *repeat_option("--http-address", "0.0.0.0"),
        "--disable-upnp",
        # It logs to its output anyway, and would keep another 2 GB of debug logs on the volume.
        *repeat_option("--logfile-max-number", "0"),
    ),
    5052,
    "/eth/v1/node/version",
    command=("lighthouse",),
    peer_ports=(("TCP", 9000), ("UDP", 9000), ("UDP", 9001)),
    resource_fraction=0.25,
    image=CONSENSUS_IMAGE,
    reserved_options=ethereum_options.RESERVED_LIGHTHOUSE_OPTIONS,
    comma_separated_options=("--boot-nodes", "--libp2p-addresses", "--trusted-peers"),
    api_ports=(ApiPort("beacon", 5052, "http"),),
    metrics=MetricsEndpoint(
        "lighthouse",
        5054,
        options={"--metrics": True, "--metrics-address": "0.0.0.0", "--metrics-port": "5054"},
    ),
)
_DEPLOYMENT = ChainDeployment(
    images=("client-go", "geth"),
    mode="full",
    modes=("full", "archive", "expiry"),
    mode_patterns={"archive": r"-gcmode[= ]archive\b", "expiry": r"-history\.chain[= ](?!all\b)"},
    pruned_in_place=(("archive", "full"),),
    networks=(*ethereum_options.CHECKPOINT_URLS, PRIVATE_NETWORK),
    refused_networks=dict.fromkeys(("holesky", "goerli"), "it has been shut down"),
    configure=ethereum_options.configure,
    containers=(_GETH, _LIGHTHOUSE),
    user=10001,
    archive_path="/data/geth/geth",
    archive_marker="chaindata",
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


def _fetch_head_field(call: RpcCall, name: str) -> int:
    return int(call("eth_getBlockByNumber", "latest", False)["result"][name], 16)


def _fetch_block_time(call: RpcCall) -> float:
    # During a snap sync, the head is the genesis block. Only then does eth_syncing serve, to show progress.
    if _fetch_head_field(call, "number") == 0 and isinstance(progress := call("eth_syncing")["result"], dict):
        return time.time() - (int(progress["highestBlock"], 16) - int(progress["currentBlock"], 16)) * _SLOT_S
    return _fetch_head_field(call, "timestamp")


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
    finality_step=32,
    resync_parameter="ethereum.resync",
    resync_method="using snap sync",
    resync_effort="a snap sync of many hours to days",
    server_commands=(r"--datadir\b",),
    tool_commands=(r"(?:^|geth +)attach\b",),
    deployment=_DEPLOYMENT,
    fetch_block_time=_fetch_block_time,
    fetch_height=lambda call: _fetch_head_field(call, "number"),
    fetch_peers=lambda call: int(call("net_peerCount")["result"], 16),
    programs=("geth", "erigon", "reth", "besu", "nethermind"),
    consensus_programs=("lighthouse", "prysm", "teku", "nimbus", "lodestar"),
    common_format_programs=("reth", "teku"),
    process_pattern=r"ethereum|geth|erigon|reth|besu|nethermind|lighthouse|prysm|beacon-chain|teku|nimbus|lodestar",
    height_metrics=list_chain_metrics("ethereum", "height"),
    peer_metrics=list_chain_metrics("ethereum", "peers"),
    parse_logs_first=True,  # Lighthouse's JSON has the same keys as etcd's, and differs only in its level names.
)
