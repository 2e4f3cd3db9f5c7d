"""The RPCs of the emulated Solana, Ethereum and Tron blockchain nodes, limited to those that probes and
operators use.

The handlers are pure functions from a request and a `SyncState` to an HTTP response.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable
from typing import Any

from meshlab.emulate.pods.chain.head import SyncState

HttpReply = tuple[int, str, bytes]
"""HTTP status, content type, body."""

_JSON = "application/json"
_METHOD_NOT_FOUND = -32601
_NODE_UNHEALTHY = -32005


class _RpcError(Exception):
    def __init__(self, code: int, message: str, data: object = None) -> None:
        super().__init__(message)
        self.body = {"code": code, "message": message} | ({} if data is None else {"data": data})


def handle_request(state: SyncState, method: str, path: str, body: bytes) -> HttpReply:
    """Respond to an HTTP request using the API of the node's blockchain."""
    path = path.partition("?")[0].rstrip("/") or "/"
    serve = {"solana": _handle_solana, "ethereum": _handle_ethereum, "tron": _handle_tron}[state.chain.name]
    return serve(state, method, path, body)


def _reply_json(data: object, status: int = 200) -> HttpReply:
    return status, _JSON, json.dumps(data).encode()


def _reply_text(text: str, status: int = 200) -> HttpReply:
    return status, "text/plain", text.encode()


def _digest(state: SyncState, *parts: object) -> str:
    return hashlib.sha256(":".join(str(part) for part in (state.chain.name, *parts)).encode()).hexdigest()


def _handle_rpc(
    state: SyncState, body: bytes, methods: dict[str, Callable[[SyncState], object]]
) -> HttpReply:
    """Handle a single or batch JSON-RPC 2.0 request."""
    try:
        request = json.loads(body)
    except ValueError:
        return _reply_json(
            {"jsonrpc": "2.0", "id": None, "error": {"code": -32700, "message": "parse error"}}
        )
    if isinstance(request, list):
        return _reply_json([_dispatch_rpc(state, item, methods) for item in request])
    return _reply_json(_dispatch_rpc(state, request, methods))


def _dispatch_rpc(
    state: SyncState, request: Any, methods: dict[str, Callable[[SyncState], object]]
) -> dict[str, object]:
    if not isinstance(request, dict) or "method" not in request:
        return {"jsonrpc": "2.0", "id": None, "error": {"code": -32600, "message": "invalid request"}}
    reply: dict[str, object] = {"jsonrpc": "2.0", "id": request.get("id")}
    call = methods.get(str(request["method"]))
    try:
        if call is None:
            message = f"the method {request['method']} does not exist/is not available"
            raise _RpcError(_METHOD_NOT_FOUND, message)
        reply["result"] = call(state)
    except _RpcError as error:
        reply["error"] = error.body
    return reply


def _handle_solana(state: SyncState, method: str, path: str, body: bytes) -> HttpReply:
    if method == "GET" and path == "/health":  # Agave always returns 200, with the state in the body
        if state.healthy:
            return _reply_text("ok")
        return _reply_text("behind" if state.following else "unknown")
    if method == "POST":
        return _handle_rpc(state, body, _SOLANA_METHODS)
    return _reply_text("Used HTTP Method is not allowed. POST or OPTIONS is required", 405)


def _get_solana_health(state: SyncState) -> object:
    if state.healthy:
        return "ok"
    if not state.following:
        raise _RpcError(_NODE_UNHEALTHY, "Node is unhealthy", {"numSlotsBehind": None})
    error_data = {"numSlotsBehind": state.behind}
    raise _RpcError(_NODE_UNHEALTHY, f"Node is behind by {state.behind} slots", error_data)


def _get_solana_nodes(state: SyncState) -> object:
    return [
        {
            "pubkey": state.identity[:44],
            "gossip": "127.0.0.1:8001",
            "rpc": "127.0.0.1:8899",
            "tpu": None,
            "version": "3.0.0",
            "featureSet": 3_294_202_862,
            "shredVersion": 50_093,
        }
    ]


def _get_solana_clock(state: SyncState) -> object:
    """Return the clock sysvar, which head-age probes read. No other account is emulated."""
    info = {
        "slot": state.head,
        "epoch": state.head // _SLOTS_PER_EPOCH,
        "unixTimestamp": int(state.chain.get_block_time(state.head)),
    }
    data = {"program": "sysvar", "parsed": {"type": "clock", "info": info}, "space": 40}
    return {"context": {"slot": state.head}, "value": {"data": data, "lamports": 1_169_280}}


_SLOTS_PER_EPOCH = 432_000

_SOLANA_METHODS: dict[str, Callable[[SyncState], object]] = {
    "getAccountInfo": _get_solana_clock,
    "getHealth": _get_solana_health,
    "getSlot": lambda state: state.head,
    "getBlockHeight": lambda state: state.head,
    "getMaxShredInsertSlot": lambda state: state.tip if state.following else state.head,
    "getVersion": lambda state: {"solana-core": "3.0.0", "feature-set": 3_294_202_862},
    "getIdentity": lambda state: {"identity": state.identity[:44]},
    "getClusterNodes": _get_solana_nodes,
    "getEpochInfo": lambda state: {
        "absoluteSlot": state.head,
        "blockHeight": state.head,
        "epoch": state.head // _SLOTS_PER_EPOCH,
        "slotIndex": state.head % _SLOTS_PER_EPOCH,
        "slotsInEpoch": _SLOTS_PER_EPOCH,
    },
}


def _handle_ethereum(state: SyncState, method: str, path: str, body: bytes) -> HttpReply:
    if path.startswith("/eth/v1/node/"):
        return _handle_beacon(state, path.removeprefix("/eth/v1/node/"))
    if method == "GET":  # geth returns an empty 200, which indicates only liveness
        return _reply_text("")
    return _handle_rpc(state, body, _ETHEREUM_METHODS)


def _get_sync_progress(state: SyncState) -> object:
    # Without a consensus client, geth cannot tell that it is behind.
    if state.healthy or not state.has_consensus:
        return False
    head = hex(state.head)
    tip = hex(state.tip)
    return {"startingBlock": head, "currentBlock": head, "highestBlock": tip}


_ETHEREUM_METHODS: dict[str, Callable[[SyncState], object]] = {
    "eth_blockNumber": lambda state: hex(state.head),
    "eth_getBlockByNumber": lambda state: {  # always the latest block
        "number": hex(state.head),
        "timestamp": hex(int(state.chain.get_block_time(state.head))),
    },
    "eth_syncing": _get_sync_progress,
    "eth_chainId": lambda state: "0x1",
    "net_version": lambda state: "1",
    "net_listening": lambda state: True,
    "net_peerCount": lambda state: hex(state.peers),
    "web3_clientVersion": lambda state: "Geth/v1.17.0-stable/linux-amd64/go1.26",
}

_BEACON_GENESIS = 1_606_824_023
"""Unix time of slot 0 of the beacon chain."""


def _handle_beacon(state: SyncState, call: str) -> HttpReply:
    # A slot lasts 12 seconds.
    slot = int(state.now - _BEACON_GENESIS) // 12
    if call == "health":
        if state.healthy:
            return 200, _JSON, b""
        return (206 if state.following else 503), _JSON, b""
    data: dict[str, dict[str, object]] = {
        "syncing": {
            "head_slot": str(slot - state.behind),
            "sync_distance": str(state.behind),
            "is_syncing": not state.healthy,
            "is_optimistic": False,
            "el_offline": not state.following,
        },
        "version": {"version": "Lighthouse/v8.0.0/x86_64-linux"},
        "peer_count": {"connected": str(state.peers), "connecting": "0", "disconnected": "0"},
    }
    if call in data:
        return _reply_json({"data": data[call]})
    return _reply_json({"code": 404, "message": f"no such call: /eth/v1/node/{call}"}, 404)


_TRON_FINALITY_BLOCKS = 19
"""A block is final when 19 of the 27 witnesses have built on it."""


def _handle_tron(state: SyncState, method: str, path: str, body: bytes) -> HttpReply:
    if path == "/wallet/getnowblock":
        return _reply_json(_get_tron_block(state))
    if path == "/wallet/getnodeinfo":
        return _reply_json(_get_tron_node_info(state))
    return _reply_json({"Error": f"no such call: {path}"}, 404)


def _compute_tron_block_id(state: SyncState, number: int) -> str:
    return f"{number:016x}" + _digest(state, number)[16:]


def _get_tron_block(state: SyncState) -> dict[str, object]:
    raw = {
        "number": state.head,
        "timestamp": int(state.chain.get_block_time(state.head) * 1000),
        "parentHash": _compute_tron_block_id(state, state.head - 1),
        "txTrieRoot": _digest(state, "trie", state.head),
        "witness_address": "41" + _digest(state, "witness", state.head % 27)[:40],
        "version": 32,
    }
    return {"blockID": _compute_tron_block_id(state, state.head), "block_header": {"raw_data": raw}}


def _get_tron_node_info(state: SyncState) -> dict[str, object]:
    finalized_height = max(0, state.head - _TRON_FINALITY_BLOCKS)
    return {
        "beginSyncNum": state.head,
        "block": f"Num:{state.head},ID:{_compute_tron_block_id(state, state.head)}",
        "solidityBlock": f"Num:{finalized_height},ID:{_compute_tron_block_id(state, finalized_height)}",
        "currentConnectCount": state.peers,
        "activeConnectCount": state.peers,
        "passiveConnectCount": 0,
        "peerList": [],
        "configNodeInfo": {"codeVersion": "4.8.1", "p2pVersion": "11111"},
    }
