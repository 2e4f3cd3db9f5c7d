"""Lighthouse, Ethereum's default consensus client. The options follow version 9 (book/src/help_bn.md)."""

from collections.abc import Iterator, Mapping

from meshlab.model.profiles import ethereum_options as shared
from meshlab.model.profiles.deployment import (
    CONSENSUS,
    FILES_PATH,
    PRIVATE_NETWORK,
    ChainClient,
    MetricsEndpoint,
    NodeDefaults,
    NodeSettings,
    repeat_option,
    reserve_options,
)
from meshlab.model.profiles.ethereum_options import CHECKPOINT_URLS
from meshlab.model.profiles.options import Options, OptionValue
from meshlab.model.profiles.storage import (
    ALL,
    ClientStorage,
    History,
    get_value,
    parse_amount,
    resolve_folder,
)
from meshlab.model.releases import get_latest_release

CONSENSUS_IMAGE = f"sigp/lighthouse:v{get_latest_release('ethereum', 'lighthouse')}"
"""The default of `consensus-image`. A new release in the table upgrades the replicas that are left to it."""
_DATA_PATH = "/data/lighthouse"
_DEPOSIT_BLOCK_FILE = "deposit_contract_block.txt"
_BOOT_FILE = "bootstrap_nodes.yaml"
"""Since 7.1, Lighthouse ignores the earlier name, boot_enr.yaml."""
_FROM_GENESIS = "--allow-insecure-genesis-sync"
_BEACON_STATES = History("historic beacon states", 0)
_RESERVED_OPTIONS = reserve_options(
    {
        shared.FOR_NETWORK: "--network --testnet-dir -t",
        shared.FOR_DATA: "--datadir -d",
        "it would erase the data at every start; use `--resync`": "--purge-db --purge-db-force",
        shared.FOR_ENGINE: "--execution-endpoint --execution-endpoints --execution-jwt --jwt-secrets"
        " --execution-jwt-secret-key --jwt-secret-key",
        shared.FOR_API: "--http --http-address --http-port --http-enable-tls",
        shared.FOR_PEERS: "--port --discovery-port --quic-port --zero-ports -z",
    }
)


def _configure(settings: NodeSettings) -> NodeDefaults:
    lighthouse = shared.get_stated_options(settings, CONSENSUS)
    defaults: dict[str, OptionValue] = {
        # Without a known public address, Lighthouse asks its peers for it.
        "--enr-address": shared.get_peer_address(settings) or False,
        "--enr-udp-port": "9000",
        **_select_first_state(settings.network, lighthouse),
    }
    # Since 8.2, Lighthouse refuses a head from before the weak subjectivity period, as an old genesis is.
    if (defaults | dict(lighthouse)).get(_FROM_GENESIS) and not (1,) <= settings.consensus_version < (8, 2):
        defaults["--ignore-ws-check"] = True
    if settings.network != PRIVATE_NETWORK:
        return NodeDefaults({CONSENSUS: {"--network": settings.network, **defaults}})
    return NodeDefaults(
        {CONSENSUS: {"--testnet-dir": FILES_PATH, "--enable-private-discovery": True, **defaults}},
        files={} if _DEPOSIT_BLOCK_FILE in settings.files else {_DEPOSIT_BLOCK_FILE: "0\n"},
        notes=tuple(_list_missing_inputs(settings, lighthouse)),
    )


def _select_first_state(network: str, lighthouse: Options) -> Options:
    """Lighthouse accepts one source for its first state, and refuses an old genesis unless that is allowed."""
    url, genesis = "--checkpoint-sync-url", _FROM_GENESIS
    stated = [option for option in (url, "--checkpoint-state", genesis) if lighthouse.get(option)]
    if len(stated) > 1:
        raise ValueError(f"Lighthouse refuses {stated[0]} with {stated[1]}: remove one from `consensus-args`")
    if stated:
        return {}
    if network in CHECKPOINT_URLS and url not in lighthouse:
        return {url: CHECKPOINT_URLS[network]}
    return {genesis: True}


def _list_missing_inputs(settings: NodeSettings, lighthouse: Options) -> Iterator[str]:
    if files := [name for name in ("config.yaml", "genesis.ssz") if name not in settings.files]:
        yield f"Lighthouse cannot follow a private network until `files` has its {' and '.join(files)}"
    has_boot_file = _BOOT_FILE in settings.files
    if not (lighthouse.get("--boot-nodes") or lighthouse.get("--libp2p-addresses") or has_boot_file):
        yield (
            "Lighthouse knows no peer of the private network: set --boot-nodes in `consensus-args`,"
            f" or add {_BOOT_FILE} to `files`"
        )


def _read_storage(options: Options, files: Mapping[str, bytes]) -> ClientStorage:
    blobs = shared.BLOBS.usual + parse_amount(get_value(options, "--blob-prune-margin-epochs"))
    history = {shared.BLOBS: ALL if get_value(options, "--prune-blobs") == "false" else blobs}
    if "--reconstruct-historic-states" in options or "--archive" in options:
        history[_BEACON_STATES] = ALL
    folders = {
        "freezer database": get_value(options, "--freezer-dir", f"{_DATA_PATH}/beacon/freezer_db"),
        "blobs": get_value(options, "--blobs-dir", f"{_DATA_PATH}/beacon/blobs_db"),
    }
    folders = {subject: resolve_folder("/", path) for subject, path in folders.items()}
    formats = {
        "--beacon-node-backend": get_value(options, "--beacon-node-backend", "leveldb"),
        "--hierarchy-exponents": get_value(options, "--hierarchy-exponents", "5,9,11,13,16,18,21"),
    }
    return ClientStorage("", history, folders, formats)


# github.com/sigp/lighthouse book/src/run_a_node.md
LIGHTHOUSE = ChainClient(
    CONSENSUS,
    (
        "beacon_node",
        *repeat_option("--datadir", _DATA_PATH),
        *repeat_option("--execution-endpoint", shared.ENGINE_URL),
        *repeat_option("--execution-jwt", shared.JWT_FILE),
        "--http",
        *repeat_option("--http-address", "0.0.0.0"),
        "--disable-upnp",
        # It logs to its output anyway, and would keep another 2 GB of debug logs on the volume.
        *repeat_option("--logfile-max-number", "0"),
    ),
    shared.BEACON_API.port,
    "/eth/v1/node/version",
    command=("lighthouse",),
    peer_ports=(("TCP", 9000), ("UDP", 9000), ("UDP", 9001)),
    image=CONSENSUS_IMAGE,
    reserved_options=_RESERVED_OPTIONS,
    comma_separated_options=("--boot-nodes", "--libp2p-addresses", "--trusted-peers"),
    api_ports=(shared.BEACON_API,),
    metrics=MetricsEndpoint(
        "lighthouse",
        5054,
        options={"--metrics": True, "--metrics-address": "0.0.0.0", "--metrics-port": "5054"},
    ),
    program="lighthouse",
    images=("lighthouse",),
    configure=_configure,
    outside_options={
        "--checkpoint-sync-url": "the first state, at a start without data",
        "--boot-nodes": "finding peers",
        "--libp2p-addresses": "finding peers",
    },
    data_path=_DATA_PATH,
    read_storage=_read_storage,
)
