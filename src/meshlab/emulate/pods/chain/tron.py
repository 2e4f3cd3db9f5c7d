"""The emulated Tron node: its RPCs, timing and command-line behaviour."""

import hashlib
from collections.abc import Mapping

from meshlab.emulate.pods.chain.calls import (
    HttpReply,
    reply_json,
)
from meshlab.emulate.pods.chain.head import ChainParameters, SyncState
from meshlab.emulate.pods.chain.interface import EmulatedChain, EmulatedClient

_TRON_FINALITY_BLOCKS = 19
"""A block is final when 19 of the 27 witnesses have built on it."""


def _handle_tron(state: SyncState, method: str, path: str, body: bytes) -> HttpReply:
    if path == "/wallet/getnowblock":
        return reply_json(_get_tron_block(state))
    if path == "/wallet/getnodeinfo":
        return reply_json(_get_tron_node_info(state))
    return 404, "text/html", b"<html><body><h2>HTTP ERROR 404 Not Found</h2></body></html>"


def _get_network_id(options: Mapping[str, str]) -> str:
    """The emulator goes by the name of the configuration file, so every private network has the ID 0."""
    name = options.get("--config", "")
    return "201910292" if "nile" in name else "0" if "private" in name else ""


def _compute_tron_block_id(state: SyncState, number: int) -> str:
    return f"{number:016x}" + _digest(state, number)[16:]


def _get_tron_block(state: SyncState) -> dict[str, object]:
    raw = {
        "number": state.head,
        "timestamp": int(state.chain.get_block_time(state.head) * 1000),
        "parentHash": _compute_tron_block_id(state, state.head - 1),
        "txTrieRoot": _digest(state, "trie", state.head),
        "witness_address": "41" + _digest(state, "witness", state.head % 27)[:40],
        "version": 36,
    }
    header = {"raw_data": raw, "witness_signature": _digest(state, "signature", state.head) * 2 + "00"}
    return {"blockID": _compute_tron_block_id(state, state.head), "block_header": header}


def _get_tron_node_info(state: SyncState) -> dict[str, object]:
    finalized_height = max(0, state.head - _TRON_FINALITY_BLOCKS)
    return {
        "beginSyncNum": state.head,
        "block": f"Num:{state.head},ID:{_compute_tron_block_id(state, state.head)}",
        "solidityBlock": f"Num:{finalized_height},ID:{_compute_tron_block_id(state, finalized_height)}",
        "currentConnectCount": state.peers,
        "activeConnectCount": state.peers // 2,
        "passiveConnectCount": state.peers - state.peers // 2,
        "peerList": [],
        "configNodeInfo": {"codeVersion": "4.8.2", "p2pVersion": state.network_id or "11111"},
    }


def _digest(state: SyncState, *parts: object) -> str:
    return hashlib.sha256(":".join(str(part) for part in (state.chain.name, *parts)).encode()).hexdigest()


CHAIN = EmulatedChain(
    # The anchor is the genesis of the main network. Replay and start times are estimates.
    parameters=ChainParameters("tron", 3.0, 0, 1_529_891_469, 30.0, 180.0, 600.0, 0, 20),
    clients=(
        EmulatedClient(
            kind="tron",
            images=("java-tron", "tron"),
            program="FullNode",
            option_parser="java",
            rpc_port=8090,  # from its configuration file
            data_option="--output-directory",
            get_network_id=_get_network_id,
        ),
    ),
    log_prefix="%H:%M:%S.000 INFO  [main] [app](StandIn.java:1) ",
    log_dates={"tron": ""},
    handle_request=_handle_tron,
)
