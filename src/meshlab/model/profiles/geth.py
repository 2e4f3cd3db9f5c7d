"""geth, Ethereum's default execution client. The options follow 1.17.12 (cmd/utils/flags.go).

In `Options`, True is a flag without a value, and False removes an option. A parameter named `geth` holds the options
that the spec states for geth.
"""

import re
from collections.abc import Iterator, Mapping

from meshlab.base.parsing.coercion import dig
from meshlab.model.image_names import identify_program
from meshlab.model.profiles import ethereum_options as shared
from meshlab.model.profiles.deployment import (
    FILES_PATH,
    MAINNET,
    PRIVATE_NETWORK,
    ChainClient,
    MetricsEndpoint,
    NodeDefaults,
    NodeSettings,
    repeat_option,
    reserve_options,
)
from meshlab.model.profiles.ethereum_options import DEFAULT_NAMESPACES, EXECUTION, GENESIS
from meshlab.model.profiles.options import Options, OptionValue, list_values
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

_DATA_PATH = "/data/geth"
_FIRST_WITH_GENESIS_OPTION = (1, 16, 6)
"""The release that added `--override.genesis`."""
_EXPIRY_POINTS = {MAINNET: "postmerge", "sepolia": "postmerge", "hoodi": "postprague"}
"""Hoodi began after the Merge (core/history/historymode.go)."""
_FIRST_BLOCKS = {"all": 0, "postmerge": shared.MERGE_BLOCK, "postprague": 22_431_084, "postosaka": 23_935_694}
"""For each name that `--history.chain` takes, on mainnet. Their order is the same on other networks."""
_TRIE_NODES = History("trie node history", 0)
_LOG_INDEX = History("log index", 2_350_000, is_index=True)
_LIST_OPTIONS = (
    "--http.api",
    "--http.corsdomain",
    "--http.vhosts",
    "--ws.api",
    "--ws.origins",
    "--bootnodes",
    "--discovery.dns",
    "--netrestrict",
    "--eth.requiredblocks",
)
_CONFIG_KEYS = {"--networkid": "NetworkId", "--bootnodes": "BootstrapNodes"}
"""The keys of a `--config` file that the defaults of a private network override."""
_OVER_CONFIG_FILE: Options = {
    "--http.port": "8545",
    "--http.rpcprefix": "",
    "--ws.port": "8546",
    "--ws.api": DEFAULT_NAMESPACES,
    "--authrpc.addr": "127.0.0.1",
    "--authrpc.port": "8551",
    "--ipcpath": "geth.ipc",
    "--port": "30303",
    "--discovery.port": "30303",
}
"""geth's own defaults for what meshlab depends on. Options take precedence over a `--config` file."""
_RESERVED_OPTIONS = reserve_options(
    {
        shared.FOR_NETWORK: "--mainnet --sepolia --hoodi --holesky --goerli --dev --override.genesis",
        shared.FOR_DATA: "--datadir",
        "the readiness probe uses the IPC socket": "--ipcdisable --ipcpath",
        shared.FOR_ENGINE: "--authrpc.addr --authrpc.port --authrpc.jwtsecret",
        shared.FOR_API: "--http --http.addr --http.port --http.rpcprefix --ws.addr --ws.port",
        shared.FOR_PEERS: "--port --discovery.port",
    }
)
HEAD_SCRIPT = (
    'var head = eth.getBlock("latest"), age = Math.floor(Date.now() / 1000 - head.timestamp);'
    " var isIndexing = head.number > 0 && eth.syncing.txIndexRemainingBlocks > 0;"
    ' console.log(head.number, isIndexing ? "indexing" : age)'
)
"""What the readiness probe runs in geth's console.

eth.syncing cannot replace the head's age, because it is also false if no consensus client has ever connected.
Until its index is complete, geth answers the lookup of a transaction with an error.
"""
_METRICS = MetricsEndpoint(
    program="geth",
    port=6060,
    path="/debug/metrics/prometheus",
    options={"--metrics": True, "--metrics.addr": "0.0.0.0", "--metrics.port": "6060"},
)
_DEBUG_REASON = (
    "geth serves tracing only together with debug_setHead and calls that write files, and the Service has no"
    f" authentication. To trace, run `geth attach --datadir {_DATA_PATH}` in the pod"
)


def _configure(settings: NodeSettings) -> NodeDefaults:
    geth = shared.get_stated_options(settings, EXECUTION)
    shared.require_ordinary_namespaces("geth", geth, debug_reason=_DEBUG_REASON)
    _require_effective_config(settings, geth)
    if settings.has_initial_data and geth.get("--datadir.ancient"):
        raise ValueError(
            "geth would not find the old blocks of `initial-data`: remove --datadir.ancient from `args`"
        )
    address = shared.get_peer_address(settings)
    defaults: dict[str, OptionValue] = {"--nat": f"extip:{address}" if address else "stun"}
    defaults |= _select_history(settings, geth)
    if geth.get("--ws") is not False:
        defaults |= {"--ws": True, "--ws.addr": "0.0.0.0", "--ws.api": DEFAULT_NAMESPACES}
        defaults["--ws.origins"] = "*"
    if geth.get("--config"):
        defaults |= _OVER_CONFIG_FILE
    notes = list(_list_uncertain_options(settings, geth))
    if settings.network == PRIVATE_NETWORK:
        network = _join_private_network(settings, geth)
        notes = [*_list_missing_inputs(settings, geth), *notes]
    else:
        network = _join_public_network(settings.network, geth)
    return NodeDefaults({EXECUTION: {**network, **defaults}}, notes=tuple(notes))


def _require_effective_config(settings: NodeSettings, geth: Options) -> None:
    configs = [path.removeprefix(f"{FILES_PATH}/") for path in list_values(geth.get("--config"))]
    for name in configs:
        shared.require_plain_text(settings, name)
    if settings.network != PRIVATE_NETWORK:
        return
    for name in configs:
        text = settings.files.get(name, b"").decode(errors="replace")
        for option, key in _CONFIG_KEYS.items():
            if option not in geth and re.search(rf"(?m)^[ \t]*{key}[ \t]*=[ \t]*(?!0\b|\[\])\S", text):
                raise ValueError(
                    f"on a private network, {option} overrides {key} in {name}: state {option} in `args`, or remove"
                    " that key"
                )


def _list_uncertain_options(settings: NodeSettings, geth: Options) -> Iterator[str]:
    if "eth" not in re.split(r"[,\s]+", ",".join(list_values(geth.get("--http.api", DEFAULT_NAMESPACES)))):
        yield "`status` and rollouts cannot read geth's head: add eth to --http.api"
    if geth.get("--http.vhosts") is False:
        yield "without --http.vhosts, geth refuses requests to the Service's name: list that name in it"
    if settings.mode == "archive" and list_values(geth.get("--syncmode")) == ("snap",):
        yield "a snap sync gives an archive node no earlier states: remove --syncmode from `args`"
    if not geth.get("--config") and any(name.endswith(".toml") for name in settings.files):
        yield f"geth reads a TOML file only if it is named: set --config in `args` to {FILES_PATH}/NAME"


def _select_history(settings: NodeSettings, geth: Options) -> Options:
    if settings.mode == "archive":
        # A snap sync has no state from before its pivot block.
        return {"--gcmode": "archive", "--syncmode": "full", "--history.state": "0"}
    if settings.mode != "expiry" or list_values(geth.get("--history.chain")):
        return {}
    if settings.network not in _EXPIRY_POINTS:
        raise ValueError(
            "geth knows no block at which a private network's history expires."
            " Set --history.chain in `args` to NUMBER:HASH, or set `mode: full`"
        )
    return {"--history.chain": _EXPIRY_POINTS[settings.network]}


def _join_public_network(network: str, geth: Options) -> Options:
    if geth.get("--networkid"):
        raise ValueError(
            f"--networkid would disconnect geth from {network}: remove it from `args`, or set `chain-network: private`"
        )
    return {f"--{network}": True}


def _require_usable_genesis(settings: NodeSettings) -> None:
    # A tag such as v1.16 follows the latest patch, and an image with another name may have its own versions.
    is_older = settings.version < _FIRST_WITH_GENESIS_OPTION[: len(settings.version)]
    if is_older and identify_program(settings.image, [GETH]):
        first = ".".join(map(str, _FIRST_WITH_GENESIS_OPTION))
        raise ValueError(
            f"a private network needs --override.genesis, which geth has since {first}: set `image` to geth"
            f" {first} or later"
        )
    if shared.is_before_merge(settings):
        raise ValueError(
            f"geth runs only proof-of-stake networks, and does not start unless {GENESIS} has"
            " config.terminalTotalDifficulty: supply the network's genesis from after the Merge. meshlab cannot"
            " deploy a Clique or proof-of-work network"
        )


def _join_private_network(settings: NodeSettings, geth: Options) -> Options:
    _require_usable_genesis(settings)
    if geth.get("--bootnodes") in (False, ()):
        raise ValueError(
            "without --bootnodes, geth contacts mainnet's boot nodes: list your own in `args`, or leave the option out"
        )
    return {
        "--override.genesis": f"{FILES_PATH}/{GENESIS}",
        "--networkid": shared.get_chain_id(settings) or False,
        "--bootnodes": "",
        "--discovery.dns": "",
        "--syncmode": "full",
    }


def _list_missing_inputs(settings: NodeSettings, geth: Options) -> Iterator[str]:
    if fields := shared.list_missing_genesis_fields(settings):
        yield f"geth does not start until {GENESIS} has {', '.join(fields)}"
    has_static_peers = geth.get("--config") and any(
        b"enode://" in content for content in settings.files.values()
    )
    if not (geth.get("--bootnodes") or has_static_peers):
        yield "geth knows no peer of the private network: set --bootnodes in `args`"


def _read_storage(options: Options, files: Mapping[str, bytes]) -> ClientStorage:
    config = read_toml(files, get_value(options, "--config"))

    def get(option: str, key: str, default: object) -> str:
        """An option takes precedence over the file's key."""
        stated = dig(config, "Eth", key)
        return get_value(options, option, default if stated is None else stated)

    def count_blocks(option: str, key: str, default: float) -> float:
        """0 means the entire chain, and a negative number none of it."""
        text = get(option, key, default)
        return ALL if text == "0" else max(parse_amount(text), 0)

    gc_mode = get_value(options, "--gcmode", "archive" if dig(config, "Eth", "NoPruning") else "full")
    scheme = get("--state.scheme", "StateScheme", "") or "path"
    chain_history = get("--history.chain", "HistoryMode", "all")
    first_block = _FIRST_BLOCKS.get(chain_history, parse_amount(chain_history.partition(":")[0]))
    states = count_blocks("--history.state", "StateHistory", shared.STATES.usual)
    if scheme == "hash":  # It ignores --history.state.
        states = ALL if gc_mode == "archive" else shared.STATES.usual

    if gc_mode == "archive":
        mode = "archive" if states == ALL else PRUNED_ARCHIVE
    else:
        mode = "full" if chain_history == "all" else "expiry"

    indexed = 0 if gc_mode == "archive" else shared.TRANSACTION_INDEX.usual
    history = {
        shared.STATES: states,
        shared.OLD_BLOCKS: -first_block,
        shared.TRANSACTION_INDEX: count_blocks("--history.transactions", "TransactionHistory", indexed),
        _TRIE_NODES: count_blocks("--history.trienode", "TrienodeHistory", -1),
        _LOG_INDEX: count_blocks("--history.logs", "LogHistory", _LOG_INDEX.usual),
    }
    if get("--history.logs.disable", "LogNoHistory", False).lower() == "true":
        history[_LOG_INDEX] = 0

    ancient = get("--datadir.ancient", "DatabaseFreezer", "") or "chaindata/ancient"
    folders = {"old blocks": resolve_folder(f"{_DATA_PATH}/geth", ancient)}
    if era := get("--datadir.era", "DatabaseEra", ""):
        folders["era files"] = resolve_folder(f"{folders['old blocks']}/chain", era)
    engine = get_value(options, "--db.engine", dig(config, "Node", "DBEngine") or "pebble")
    formats = {"--db.engine": engine, "--state.scheme": scheme, "--history.chain": chain_history}
    return ClientStorage(mode, history, folders, formats)


GETH = ChainClient(
    name=EXECUTION,
    args=(
        *repeat_option("--datadir", _DATA_PATH),
        *repeat_option("--authrpc.jwtsecret", shared.JWT_FILE),
        "--http",
        *repeat_option("--http.addr", "0.0.0.0"),
        *repeat_option("--http.api", DEFAULT_NAMESPACES),
        "--http.vhosts=*",
        # For `height_command`. With `monitoring`, it listens on all addresses.
        "--metrics",
        *repeat_option("--metrics.addr", "127.0.0.1"),
        *repeat_option("--metrics.port", str(_METRICS.port)),
    ),
    port=shared.RPC_PORT,
    startup_path="/",
    # Without --datadir, the console creates a folder in the home directory, which only root has.
    head_command=f"geth attach --exec '{HEAD_SCRIPT}' --datadir {_DATA_PATH}",
    # The console makes several calls, and each waits for the CPU. This is one request.
    height_command=f"wget -q -O - http://127.0.0.1:{_METRICS.port}{_METRICS.path} | grep '^chain_head_block '",
    probes_rpc_port=False,
    has_measured_queueing=True,
    peer_ports=(("TCP", 30303), ("UDP", 30303)),
    reserved_options=_RESERVED_OPTIONS,
    comma_separated_options=_LIST_OPTIONS,
    api_ports=(shared.WEBSOCKET_API,),
    metrics=_METRICS,
    program="geth",
    outside_options={"--bootnodes": "finding peers"},
    images=("client-go", "geth"),
    repository="ethereum/client-go",
    configure=_configure,
    cache_options={"--cache": 4096},
    max_cache_share=1 / 3,
    data_path=_DATA_PATH,
    read_storage=_read_storage,
    pruned_in_place=shared.PRUNED_IN_PLACE,
    archive_path=f"{_DATA_PATH}/geth",
    archive_marker="chaindata",
)
