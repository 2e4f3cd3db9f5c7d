"""Ethereum, deployed as an execution client and a consensus client in one pod."""

import time
from typing import Any

from meshlab.base.environment.package_data import list_chain_metrics
from meshlab.model.profiles import ethereum_options
from meshlab.model.profiles.deployment import PRIVATE_NETWORK, ChainDeployment, ChainSecret
from meshlab.model.profiles.geth import GETH
from meshlab.model.profiles.interface import ChainProfile, InboundPeerQuery, RpcCall
from meshlab.model.profiles.lighthouse import LIGHTHOUSE
from meshlab.model.profiles.lodestar import LODESTAR
from meshlab.model.profiles.reth import RETH

_SLOT_S = 12.0

_DEPLOYMENT = ChainDeployment(
    mode="full",
    modes=("full", "archive", "expiry"),
    networks=(*ethereum_options.CHECKPOINT_URLS, PRIVATE_NETWORK),
    refused_networks=dict.fromkeys(("holesky", "goerli"), "it has been shut down"),
    configure_network=ethereum_options.configure_network,
    containers=(GETH, LIGHTHOUSE),
    other_clients=(RETH, LODESTAR),
    user=10001,
    admin_ports={8551: "the Engine API"},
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


def _count_inbound_peers(reply: Any) -> int:
    return sum((peer["state"], peer["direction"]) == ("connected", "inbound") for peer in reply["data"])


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
    # These are the consensus client's. An execution client lists its peers only in its admin API.
    inbound_peers=InboundPeerQuery(
        ethereum_options.BEACON_API.port, "/eth/v1/node/peers?state=connected", _count_inbound_peers
    ),
    programs=("geth", "erigon", "reth", "besu", "nethermind"),
    consensus_programs=("lighthouse", "prysm", "teku", "nimbus", "lodestar"),
    common_format_programs=("reth", "teku"),
    process_pattern=r"ethereum|geth|erigon|reth|besu|nethermind|lighthouse|prysm|beacon-chain|teku|nimbus|lodestar",
    height_metrics=list_chain_metrics("ethereum", "height"),
    peer_metrics=list_chain_metrics("ethereum", "peers"),
    parse_logs_first=True,  # Lighthouse's JSON has the same keys as etcd's, and differs only in its level names.
)
