"""The emulated Ethereum node: its RPCs, timing and command-line behaviour."""

import json
import math
import re
import time
from collections.abc import Callable, Mapping, Sequence

from meshlab.emulate.pods.chain.calls import (
    JSON_TYPE,
    HttpReply,
    handle_rpc,
    reply_json,
    reply_text,
)
from meshlab.emulate.pods.chain.head import ChainParameters, SyncState
from meshlab.emulate.pods.chain.interface import EmulatedChain, EmulatedClient, HttpSender
from meshlab.model.profiles.geth import HEAD_SCRIPT


def _handle_ethereum(state: SyncState, method: str, path: str, body: bytes) -> HttpReply:
    if path.startswith("/eth/v1/node/"):
        return _handle_beacon(state, path.removeprefix("/eth/v1/node/"))
    if method == "GET":  # geth returns an empty 200, which indicates only liveness
        return reply_text("")
    return handle_rpc(state, body, _ETHEREUM_METHODS)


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
    "eth_chainId": lambda state: hex(int(state.network_id or 1)),
    "net_version": lambda state: state.network_id or "1",
    "net_listening": lambda state: True,
    "net_peerCount": lambda state: hex(state.peers),
    "rpc_modules": lambda state: dict.fromkeys(("eth", "net", "rpc", "web3"), "1.0"),
    "web3_clientVersion": lambda state: "Geth/v1.17.12-stable/linux-amd64/go1.26.8",
}

_BEACON_GENESIS = 1_606_824_023
"""Unix time of slot 0 of the beacon chain."""


def _handle_beacon(state: SyncState, call: str) -> HttpReply:
    # A slot lasts 12 seconds.
    slot = int(state.now - _BEACON_GENESIS) // 12
    if call == "health":
        if state.healthy:
            return 200, JSON_TYPE, b""
        return (206 if state.following else 503), JSON_TYPE, b""
    data: dict[str, dict[str, object]] = {
        "syncing": {
            "head_slot": str(slot - state.behind),
            "sync_distance": str(state.behind),
            "is_syncing": not state.healthy,
            "is_optimistic": False,
            "el_offline": not state.following,
        },
        "version": {"version": "Lighthouse/v8.3.3/x86_64-linux"},
        "peer_count": {"connected": str(state.peers), "connecting": "0", "disconnected": "0"},
    }
    if call in data:
        return reply_json({"data": data[call]})
    return reply_json({"code": 404, "message": f"no such call: /eth/v1/node/{call}"}, 404)


def _get_network_id(options: Mapping[str, str]) -> str:
    """The emulator does not read a private network's genesis, and takes its network ID for its chain ID."""
    test_networks = {"--sepolia": "11155111", "--hoodi": "560048"}
    selected = (*options, f"--{options.get('--chain')}")
    network_id = next((test_networks[option] for option in selected if option in test_networks), "")
    return options.get("--networkid", network_id)


_HEAD_AGE_PATTERN = re.compile(r'Date\.now\(\) / 1000 - eth\.getBlock\("latest"\)\.timestamp < (\d+)')
"""The probe of pods that release 0.4.0 or earlier deployed."""
_PRINT_HEAD_SCRIPT = (
    'var head = eth.getBlock("latest");'
    " console.log(head.number, Math.floor(Date.now() / 1000 - head.timestamp))"
)
"""The probe's script up to 0.7.0."""


async def _run_geth(words: Sequence[str], send: HttpSender) -> str | None:
    """Print or check the latest block's age, using the same RPC as geth's console."""
    if tuple(words[:2]) != ("attach", "--exec") or len(words) not in (3, 4, 5):
        return None
    script = words[2]
    match = _HEAD_AGE_PATTERN.fullmatch(script.strip())
    if match is None and script not in (HEAD_SCRIPT, _PRINT_HEAD_SCRIPT):
        raise ValueError(f"the emulator does not support {script[:100]!r} in geth's console")
    request = {"jsonrpc": "2.0", "id": 1, "method": "eth_getBlockByNumber", "params": ["latest", False]}
    status, text = await send(8545, "POST", "/", json.dumps(request))
    if not status:
        raise ValueError("Fatal: Unable to attach to remote geth: connection refused")
    head = json.loads(text).get("result")
    if not head:
        return "TypeError: Cannot read property of null"
    age_s = time.time() - int(head["timestamp"], 16)
    return json.dumps(age_s < int(match[1])) if match else f"{int(head['number'], 16)} {math.floor(age_s)}"


CHAIN = EmulatedChain(
    # The anchor is the first block after the Merge. Replay and start times are estimates. geth keeps dirty state
    # in memory and rewinds up to 128 blocks after an unclean shutdown.
    parameters=ChainParameters("ethereum", 12.0, 15_537_394, 1_663_224_179, 20.0, 120.0, 600.0, 128, 8),
    clients=(
        EmulatedClient(
            kind="ethereum",
            images=("client-go", "geth", "besu", "nethermind", "reth", "erigon"),
            program="geth",
            option_parser="go",
            rpc_port=8545,
            data_option="--datadir",
            enable_option="--http",
            port_option="--http.port",
            address_option="--http.addr",
            engine_option="--led-by",
            get_network_id=_get_network_id,
            run_probe=_run_geth,
        ),
        EmulatedClient(
            kind="beacon",
            images=("lighthouse", "prysm", "teku", "nimbus", "lodestar"),
            program="lighthouse",
            option_parser="clap-4",
            rpc_port=5052,
            data_option="--datadir",
            enable_option="--http",
            port_option="--http-port",
            address_option="--http-address",
            engine_option="--leads",
        ),
    ),
    other_programs=(
        EmulatedClient(
            kind="ethereum",
            images=("reth",),
            program="reth",
            option_parser="clap-4",
            rpc_port=8545,
            data_option="--datadir",
            enable_option="--http",
            port_option="--http.port",
            address_option="--http.addr",
            get_network_id=_get_network_id,
        ),
        EmulatedClient(
            kind="beacon",
            images=("lodestar",),
            program="lodestar",
            option_parser="yargs",
            rpc_port=9596,
            data_option="--dataDir",
            port_option="--rest.port",
            address_option="--rest.address",
        ),
    ),
    log_prefix="INFO [%m-%d|%H:%M:%S.000] ",
    log_dates={"geth": "%m-%d|", "lighthouse": "%b %d "},
    handle_request=_handle_ethereum,
)
