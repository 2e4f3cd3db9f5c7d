"""The emulated Solana node: its RPCs, timing and command-line behaviour."""

from collections.abc import Callable, Mapping

from meshlab.emulate.pods.chain.calls import (
    HttpReply,
    RpcError,
    handle_rpc,
    reply_text,
)
from meshlab.emulate.pods.chain.head import ChainParameters, SyncState
from meshlab.emulate.pods.chain.interface import EmulatedChain, EmulatedClient
from meshlab.model.profiles.solana import SOLANA

_SLOT_S = SOLANA.block_interval
_NODE_UNHEALTHY = -32005
_VERSION = "4.4.0"
_FEATURE_SET = 3_722_100_051
_MAINNET_GENESIS_HASH = "5eykt4UsFv8P8NJdTREpY1vzqKqZKvdpKuc147dw2N9d"


def _handle_solana(state: SyncState, method: str, path: str, body: bytes) -> HttpReply:
    if method == "GET" and path == "/health":  # Agave always returns 200, with the state in the body
        if state.healthy:
            return reply_text("ok")
        return reply_text("behind" if state.following else "unknown")
    if method == "POST":
        return handle_rpc(state, body, _SOLANA_METHODS, "Method not found")
    return reply_text("Used HTTP Method is not allowed. POST or OPTIONS is required\n", 405)


def _get_solana_health(state: SyncState) -> object:
    if state.healthy:
        return "ok"
    if not state.following:
        raise RpcError(_NODE_UNHEALTHY, "Node is unhealthy", {"numSlotsBehind": None})
    error_data = {"numSlotsBehind": state.behind}
    raise RpcError(_NODE_UNHEALTHY, f"Node is behind by {state.behind} slots", error_data)


def _get_solana_nodes(state: SyncState) -> object:
    return [
        {
            "pubkey": state.identity[:44],
            "gossip": "127.0.0.1:8001",
            "rpc": None,  # with --private-rpc
            "tpu": None,
            "version": _VERSION,
            "featureSet": _FEATURE_SET,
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


def _get_network_id(options: Mapping[str, str]) -> str:
    genesis_hash = options.get("--expected-genesis-hash", "")
    return "" if genesis_hash == _MAINNET_GENESIS_HASH else genesis_hash


_SLOTS_PER_EPOCH = 432_000

_SOLANA_METHODS: dict[str, Callable[[SyncState], object]] = {
    "getAccountInfo": _get_solana_clock,
    "getGenesisHash": lambda state: state.network_id or _MAINNET_GENESIS_HASH,
    "getHealth": _get_solana_health,
    "getSlot": lambda state: state.head,
    "getBlockHeight": lambda state: state.head,
    "getMaxShredInsertSlot": lambda state: state.tip if state.following else state.head,
    "getVersion": lambda state: {"solana-core": _VERSION, "feature-set": _FEATURE_SET},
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


CHAIN = EmulatedChain(
    # Epoch 1064 began about 2026-10-21. Agave is unhealthy at 128 slots. Replay and start times are estimates.
    parameters=ChainParameters(
        "solana", _SLOT_S, 1064 * _SLOTS_PER_EPOCH, 1_792_540_800, 2 / _SLOT_S, 600.0, 600.0, 0, 128
    ),
    clients=(
        EmulatedClient(
            kind="solana",
            images=("agave", "jito-solana", "solana", "firedancer"),
            program="agave-validator",
            option_parser="clap-2",
            rpc_port=8899,
            data_option="--ledger",
            enable_option="--rpc-port",
            port_option="--rpc-port",
            address_option="--rpc-bind-address",
            get_network_id=_get_network_id,
            seccomp_error="thread 'main' panicked at fs/src/dirs.rs:12:9:\nassertion failed: io_uring_supported()",
        ),
    ),
    log_prefix="[%Y-%m-%dT%H:%M:%S.000000000Z INFO  meshlab] ",
    handle_request=_handle_solana,
)
