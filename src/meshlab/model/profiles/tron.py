"""Tron, deployed as a java-tron full node."""

from __future__ import annotations

from meshlab.model.profiles.deployment import (
    ChainContainer,
    ChainDeployment,
    repeat_option,
)
from meshlab.model.profiles.interface import ChainProfile, RpcCall

_BLOCK_S = 3.0

# github.com/tronprotocol/tron-docker single_node/README.md; uses the image's entrypoint and mainnet config
_JAVA_TRON = ChainContainer(
    "tron",
    repeat_option("-d", "/data"),
    8090,
    "/wallet/getnowblock",
    "curl -sf -m 8 http://127.0.0.1:8090/wallet/getnowblock | jq -r '.block_header.raw_data | select(.)"
    r""" | "\(.number // 0) \(now - (.timestamp // 0) / 1000 | floor)"'""",
    peer_ports=(("TCP", 18888), ("UDP", 18888)),
    java_heap_fraction=0.75,  # the vendor's ratio, 12 GB of 16; the rest is for off-heap memory
)
_DEPLOYMENT = ChainDeployment(
    images=("java-tron",), mode="full", containers=(_JAVA_TRON,), grace_s=120, log_directory="/java-tron/logs"
)


def _fetch_head_field(call: RpcCall, name: str) -> int:
    """java-tron omits fields that are zero, such as the genesis block's number and timestamp."""
    return int(call("/wallet/getnowblock")["block_header"]["raw_data"].get(name, 0))


TRON = ChainProfile(
    name="tron",
    images=("java-tron", "tron-node"),
    network_patterns=(r"\b(nile|shasta|private)(?:[_-]?net)?[\w-]*\.conf\b",),
    title="Tron",
    color="#b3352f",
    mentions=r"\b(?:java-)?tron\b",
    shutdown=120.0,
    block_interval=_BLOCK_S,
    rpc_method="GET",
    resync_parameter="tron.first-sync",
    resync_method="from genesis (a database snapshot avoids this)",
    resync_effort="a multi-terabyte snapshot download, or weeks without one",
    deployment=_DEPLOYMENT,
    fetch_block_time=lambda call: _fetch_head_field(call, "timestamp") / 1000,
    fetch_height=lambda call: _fetch_head_field(call, "number"),
    fetch_peers=lambda call: call("/wallet/getnodeinfo")["currentConnectCount"],
    programs=("tron", "java-tron"),
    process_pattern=r"tron(?![a-z])|fullnode",
    runtime_process="java",
    height_metrics=("tron:header_height",),
    peer_metrics=("tron:peers",),
)
