"""Tron, deployed as a java-tron full node."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from meshlab.model.profiles.deployment import (
    MAX_HEAD_AGE_S,
    ChainContainer,
    ChainDeployment,
    repeat_option,
)
from meshlab.model.profiles.interface import ChainProfile, RpcCall

_BLOCK_S = 3.0
_MAX_LAG_BLOCKS = 20
"""A node further behind counts as syncing. This is about the distance to the solidified block."""

# github.com/tronprotocol/tron-docker single_node/README.md; uses the image's entrypoint and mainnet config
_JAVA_TRON = ChainContainer(
    "tron",
    repeat_option("-d", "/data"),
    8090,
    "/wallet/getnowblock",
    "curl -sf http://127.0.0.1:8090/wallet/getnowblock | "
    f"jq -e '.block_header.raw_data.timestamp / 1000 > now - {MAX_HEAD_AGE_S}' | grep -qx true",
    peer_ports=(("TCP", 18888), ("UDP", 18888)),
    java_heap_fraction=0.75,  # the vendor's ratio, 12 GB of 16; the rest is for off-heap memory
)
_DEPLOYMENT = ChainDeployment(
    images=("java-tron",), mode="full", containers=(_JAVA_TRON,), grace_s=120, log_directory="/java-tron/logs"
)


def _parse_health(reply: Mapping[str, Any]) -> Mapping[str, Any] | None:
    header = (reply.get("block_header") or {}).get("raw_data") or {}
    if "timestamp" not in header:
        return None
    lag = max(0.0, (time.time() - float(header["timestamp"]) / 1000) / _BLOCK_S)
    is_behind = lag > _MAX_LAG_BLOCKS
    return {
        "healthy": not is_behind,
        "syncing": is_behind,
        "lag": round(lag, 1),
        "height": header.get("number", 0),
    }


def _fetch_block_time(call: RpcCall) -> float:
    return float(call("/wallet/getnowblock")["block_header"]["raw_data"]["timestamp"]) / 1000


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
    health_call="/wallet/getnowblock",
    parse_health=_parse_health,
    fetch_block_time=_fetch_block_time,
    programs=("tron", "java-tron"),
    process_pattern=r"tron(?![a-z])|fullnode",
    runtime_process="java",
    height_metrics=("tron:header_height",),
    peer_metrics=("tron:peers",),
)
