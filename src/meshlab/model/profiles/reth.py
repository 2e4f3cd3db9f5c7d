"""Reth, an execution client for Ethereum. The options follow the source of 2.5.1 (crates/node/core/src/args)."""

import json
from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.model.profiles import ethereum_options as shared
from meshlab.model.profiles.deployment import (
    FILES_PATH,
    HEAD_REQUEST_TIMEOUT_S,
    PRIVATE_NETWORK,
    ChainClient,
    MetricsEndpoint,
    NodeDefaults,
    NodeSettings,
    repeat_option,
    reserve_options,
)
from meshlab.model.profiles.ethereum_options import DEFAULT_NAMESPACES, EXECUTION, GENESIS
from meshlab.model.profiles.options import Options, OptionValue
from meshlab.model.profiles.reth_snapshots import KEPT_STATES, SNAPSHOTS
from meshlab.model.profiles.storage import (
    ALL,
    PRUNED_ARCHIVE,
    ClientStorage,
    History,
    get_value,
    parse_amount,
    read_toml,
    resolve_folder,
)

_DATA_PATH = "/data/reth"
_PRUNED_STATES: Options = {
    "--prune.sender-recovery.full": True,
    "--prune.account-history.distance": str(KEPT_STATES),
    "--prune.storage-history.distance": str(KEPT_STATES),
}
_PRUNING_BY_MODE: dict[str, Options] = {
    "archive": {},
    # Reth's own --full also deletes old receipts, which the other replicas of a Service would still serve.
    "full": _PRUNED_STATES,
    "expiry": {**_PRUNED_STATES, "--prune.bodies.pre-merge": True, "--prune.receipts.pre-merge": True},
}
_HISTORY_PREFIXES = tuple(
    f"--prune.{segment}" for segment in ("sender", "transaction", "receipts", "account", "storage", "bodies")
)
_STATE_SEGMENTS = ("account_history", "storage_history")
_BLOCK_SEGMENTS = ("bodies_history", "receipts")
_PRUNED_STATE_SEGMENTS = {
    "sender_recovery": "full",
    **{segment: {"distance": KEPT_STATES} for segment in _STATE_SEGMENTS},
}
"""`_PRUNED_STATES`, as Reth saves them."""
_RESERVED_OPTIONS = reserve_options(
    {
        shared.FOR_NETWORK: "--chain --dev --auto-mine",
        shared.FOR_DATA: "--datadir",
        "`mode` selects the history that it keeps": "--full --minimal",
        shared.FOR_ENGINE: "--authrpc.addr --authrpc.port --authrpc.jwtsecret --disable-auth-server"
        " --disable-engine-api",
        shared.FOR_API: "--http --http.addr --http.port --ws.addr --ws.port --rpc.jwtsecret --instance"
        " --with-unused-ports",
        shared.FOR_PEERS: "--port --discovery.port --discovery.v5.port",
    }
)

_HEAD_REQUEST = json.dumps(
    {"jsonrpc": "2.0", "id": 1, "method": "eth_getBlockByNumber", "params": ["latest", False]}
)
# The image has bash, but no HTTP client. With HTTP/1.0, the reply is not chunked, and the server ends the connection.
_HEAD_SCRIPT = "; ".join(
    (
        f"exec 3<>/dev/tcp/127.0.0.1/{shared.RPC_PORT} || exit",
        r'printf "POST / HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json\r\n'
        r'Content-Length: ${#0}\r\n\r\n%s" "$0" >&3',
        f'read -r -d "" -t {HEAD_REQUEST_TIMEOUT_S} reply <&3',
        r"[[ $reply =~ \"number\":\ ?\"(0x[0-9a-f]+)\" ]] || exit",
        "let height=BASH_REMATCH[1]",
        r"[[ $reply =~ \"timestamp\":\ ?\"(0x[0-9a-f]+)\" ]] || exit",
        "let age=EPOCHSECONDS-BASH_REMATCH[1]",
        "echo $height $age",
    )
)
_METRICS_PORT = 6061
_HEIGHT_SCRIPT = "; ".join(
    (
        f"exec 3<>/dev/tcp/127.0.0.1/{_METRICS_PORT} || exit",
        r'printf "GET /metrics HTTP/1.0\r\n\r\n" >&3',
        'grep "^reth_blockchain_tree_canonical_chain_height " <&3',
    )
)
_FIRST_SAFE_TO_STOP = (2, 12)
"""The first release that starts without a prune checkpoint for the senders (static_file/manager.rs)."""


def _configure(settings: NodeSettings) -> NodeDefaults:
    reth = shared.get_stated_options(settings, EXECUTION)
    shared.require_ordinary_namespaces("Reth", reth, others=("trace", "ots"))
    if pruning := [option for option in reth if option.startswith(_HISTORY_PREFIXES)]:
        raise ValueError(f"`mode` selects the history that Reth keeps: remove {pruning[0]} from `args`")
    address = shared.get_peer_address(settings)
    # Without a known public address, Reth asks public web services for it.
    defaults: dict[str, OptionValue] = {"--nat": f"extip:{address}" if address else "publicip"}
    defaults["--rpc.max-connections"] = str(settings.max_connections)
    defaults |= _PRUNING_BY_MODE[settings.mode]
    if reth.get("--ws") is not False:
        defaults |= {
            "--ws": True,
            "--ws.addr": "0.0.0.0",
            "--ws.api": DEFAULT_NAMESPACES,
            "--ws.origins": "*",
        }
    if settings.network == PRIVATE_NETWORK:
        network, notes = _join_private_network(reth), tuple(_list_missing_inputs(settings, reth))
    elif reth.get("--network-id"):
        raise ValueError(
            f"--network-id would disconnect Reth from {settings.network}: remove it from `args`, or set"
            " `chain-network: private`"
        )
    else:
        network, notes = {"--chain": settings.network}, ()
    if _rewrites_mounted_config(settings, reth):
        notes += (
            f"Reth exits in the mode {settings.mode}, because it cannot save its pruning to the --config file:"
            f" remove --config, or copy the [prune] tables from {_DATA_PATH}/reth.toml of a replica without it",
        )
    return NodeDefaults(
        {EXECUTION: {**network, **defaults}}, notes=notes, pruning_hazard=_describe_early_stop(settings)
    )


def _describe_early_stop(settings: NodeSettings) -> str:
    """Say that Reth may never start again if it stops before its first pruning has ended; empty if it will.

    No guard could prevent every such stop, and Reth's own shutdown can begin that pruning.
    """
    if not _PRUNING_BY_MODE[settings.mode] or settings.version >= _FIRST_SAFE_TO_STOP:
        return ""
    first = ".".join(map(str, _FIRST_SAFE_TO_STOP))
    return (
        f"a Reth before {first} may never start again if it stops before its first pruning has ended. Set `image` to"
        f" one whose tag is v{first}.0 or later, or set `mode: archive`"
    )


def _rewrites_mounted_config(settings: NodeSettings, reth: Options) -> bool:
    """Reth saves its pruning options to a file that differs from them (launch/common.rs). `files` are read-only."""
    path = get_value(reth, "--config")
    if not _PRUNING_BY_MODE[settings.mode] or not path.startswith(f"{FILES_PATH}/"):
        return False
    segments = _read_segments(settings.files, path)
    expected = dict(_PRUNED_STATE_SEGMENTS)
    if settings.mode == "expiry":
        # The block of the Merge depends on the network, and a private one may have none.
        if settings.network != PRIVATE_NETWORK and not segments.keys() >= set(_BLOCK_SEGMENTS):
            return True
        expected |= {name: segments[name] for name in _BLOCK_SEGMENTS if name in segments}
    return segments != expected


def _read_segments(files: Mapping[str, bytes], path: str) -> dict[str, Any]:
    segments = dig(read_toml(files, path), "prune", "segments")
    return segments if isinstance(segments, dict) else {}


def _join_private_network(reth: Options) -> Options:
    """Without --bootnodes, Reth's discovery would contact mainnet's boot nodes, and that option cannot be empty."""
    chain = {"--chain": f"{FILES_PATH}/{GENESIS}"}
    if reth.get("--disable-discovery") or reth.get("--d"):
        return chain
    if reth.get("--disable-discovery") is False and not reth.get("--bootnodes"):
        raise ValueError("without --bootnodes, Reth contacts mainnet's boot nodes: list your own in `args`")
    return {**chain, "--disable-dns-discovery" if reth.get("--bootnodes") else "--disable-discovery": True}


def _list_missing_inputs(settings: NodeSettings, reth: Options) -> Iterator[str]:
    if fields := shared.list_missing_genesis_fields(settings):
        yield f"Reth cannot follow the network until {GENESIS} has {', '.join(fields)}"
    if not (reth.get("--bootnodes") or reth.get("--trusted-peers")):
        yield "Reth knows no peer of the private network: set --bootnodes or --trusted-peers in `args`"


def _read_storage(options: Options, files: Mapping[str, bytes]) -> ClientStorage:
    """The options of the mode take precedence over the segments that a `--config` file prunes."""
    segments = _read_segments(files, get_value(options, "--config"))
    history = {shared.TRANSACTION_INDEX: ALL}
    overridden: tuple[str, ...]
    if "--prune.bodies.pre-merge" in options:
        mode, overridden = "expiry", (*_STATE_SEGMENTS, *_BLOCK_SEGMENTS)
        history[shared.OLD_BLOCKS] = -shared.MERGE_BLOCK
    elif "--prune.account-history.distance" in options:
        mode, overridden = "full", _STATE_SEGMENTS
    else:
        mode = PRUNED_ARCHIVE if segments.keys() & _STATE_SEGMENTS else "archive"
        overridden = ()
    for segment in (*_STATE_SEGMENTS, *_BLOCK_SEGMENTS, "transaction_lookup"):
        if segment in segments and segment not in overridden:
            history |= _read_segment(segment, segments[segment])
    formats = {}
    if log_filter := segments.get("receipts_log_filter"):
        history[History("receipts of other contracts", ALL)] = 0
        formats["receipts_log_filter"] = json.dumps(log_filter, sort_keys=True, default=str)
    folders = {
        "static files": get_value(options, "--datadir.static-files", f"{_DATA_PATH}/static_files"),
        "RocksDB tables": get_value(options, "--datadir.rocksdb", f"{_DATA_PATH}/rocksdb"),
    }
    folders = {subject: resolve_folder("/", path) for subject, path in folders.items()}
    return ClientStorage(mode, history, folders, formats)


def _read_segment(segment: str, limit: object) -> dict[History, float]:
    """A segment keeps a `distance` from the head, or the blocks that are not `before` one, or nothing."""
    subject, is_index = segment.replace("_", " "), segment == "transaction_lookup"
    if isinstance(limit, dict) and "before" in limit:
        return {History(subject, 0, is_index=is_index): -parse_amount(str(limit["before"]))}
    return {History(subject, ALL, is_index=is_index): parse_amount(str(dig(limit, "distance")))}


RETH = ChainClient(
    EXECUTION,
    (
        "node",
        *repeat_option("--datadir", _DATA_PATH),
        *repeat_option("--authrpc.jwtsecret", shared.JWT_FILE),
        "--http",
        *repeat_option("--http.addr", "0.0.0.0"),
        *repeat_option("--http.api", DEFAULT_NAMESPACES),
        *repeat_option("--color", "never"),
        # It logs to its output anyway, and its user has no home directory for log files.
        *repeat_option("--log.file.max-files", "0"),
        # For `height_command`. With `monitoring`, it listens on all addresses.
        *repeat_option("--metrics", f"127.0.0.1:{_METRICS_PORT}"),
    ),
    shared.RPC_PORT,
    "",  # Its RPC server answers no GET request.
    f"bash -c '{_HEAD_SCRIPT}' '{_HEAD_REQUEST}'",
    height_command=f"bash -c '{_HEIGHT_SCRIPT}'",
    peer_ports=(("TCP", 30303), ("UDP", 30303), ("UDP", 9200)),
    reserved_options=_RESERVED_OPTIONS,
    comma_separated_options=(
        "--http.api",
        "--http.corsdomain",
        "--ws.api",
        "--ws.origins",
        "--bootnodes",
        "--trusted-peers",
        "--netrestrict",
    ),
    api_ports=(shared.WEBSOCKET_API,),
    metrics=MetricsEndpoint("reth", _METRICS_PORT, options={"--metrics": f"0.0.0.0:{_METRICS_PORT}"}),
    program="reth",
    images=("reth",),
    repository="ghcr.io/paradigmxyz/reth",
    configure=_configure,
    outside_options={
        "--era.url": "old blocks, at the first sync",
        "--rpc.forwarder": "sending transactions",
        "--bootnodes": "finding peers",
        "--trusted-peers": "finding peers",
    },
    cache_options={"--engine.cross-block-cache-size": 4096},
    data_path=_DATA_PATH,
    read_storage=_read_storage,
    pruned_in_place=shared.PRUNED_IN_PLACE,
    archive_path=_DATA_PATH,
    archive_marker="db",
    snapshots=SNAPSHOTS,
)
