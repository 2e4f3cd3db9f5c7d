"""Lodestar, a consensus client of Ethereum. The options follow version 2.2.0 (packages/cli/src/options)."""

import re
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
from meshlab.model.profiles.options import Options, list_values
from meshlab.model.profiles.storage import ALL, ClientStorage, get_value, parse_amount
from meshlab.model.releases import get_latest_release

_DATA_PATH = "/data/lodestar"
_CONFIG, _GENESIS_STATE = "config.yaml", "genesis.ssz"
_BOOT_FILES = ("bootstrap_nodes.yaml", "boot_enr.yaml")
_ORDINARY_NAMESPACES = ("beacon", "config", "debug", "events", "lightclient", "node", "proof", "validator")
_REQUIRED_BLOCK_EPOCHS = 33_024
"""The protocol's MIN_EPOCHS_FOR_BLOCK_REQUESTS, to which `--chain.pruneHistory` prunes."""
_RESERVED_OPTIONS = reserve_options(
    {
        shared.FOR_NETWORK: "--network --paramsFile --genesisStateFile",
        shared.FOR_DATA: "--dataDir --beaconDir --dbDir",
        shared.FOR_ENGINE: "--execution.urls --execution.engineMock --jwt-secret --jwtSecret",
        shared.FOR_API: "--rest --rest.address --rest.port",
        shared.FOR_PEERS: "--port --discoveryPort --quicPort",
        "meshlab could not check the options in that file; state them in `consensus-args`": "--rcConfig",
    }
)


def _configure(settings: NodeSettings) -> NodeDefaults:
    lodestar = shared.get_stated_options(settings, CONSENSUS)
    _require_documented_spellings(lodestar)
    _require_ordinary_namespaces(lodestar)
    defaults = _advertise(shared.get_peer_address(settings), lodestar)
    if settings.network == PRIVATE_NETWORK:
        notes = tuple(_list_missing_inputs(settings, lodestar))
        return NodeDefaults({CONSENSUS: {**_join_private_network(settings), **defaults}}, notes=notes)
    url = False if lodestar.get("--checkpointState") else shared.CHECKPOINT_URLS[settings.network]
    return NodeDefaults({CONSENSUS: {"--network": settings.network, "--checkpointSyncUrl": url, **defaults}})


def _advertise(address: str, lodestar: Options) -> Options:
    """Return the options with which peers can dial Lodestar after each start.

    If its node record has an address that the pod lacks, Lodestar deletes that address and its ports at start.
    Discovery restores only the address and the UDP port (cmds/beacon/initPeerIdAndEnr.ts). --nat keeps them all, but
    would also freeze an address that was learned from peers. So without a known address, each start gets a new record.
    """
    if address or lodestar.get("--enr.ip") or lodestar.get("--nat"):
        return {"--enr.ip": address or False, "--nat": True}
    return {"--persistNetworkIdentity": "false"}


def _require_documented_spellings(lodestar: Options) -> None:
    """Lodestar also reads ``--data-dir`` and ``--no-rest``, which would bypass the defaults and the checks."""
    for option in lodestar:
        if option.startswith("--no-"):
            raise ValueError(
                f'write {option} in `consensus-args` as --{option.removeprefix("--no-")}: "false"'
            )
        spelling = re.sub(r"(?<=\w)-(\w)", lambda match: match[1].upper(), option)
        if spelling != option:
            raise ValueError(
                f"Lodestar's options are in camel case, such as --checkpointSyncUrl: replace {option} in"
                " `consensus-args` with the name in `lodestar beacon --help`"
            )


def _require_ordinary_namespaces(lodestar: Options) -> None:
    """The namespace ``lodestar`` writes heap dumps, drops caches and disconnects peers."""
    for value in list_values(lodestar.get("--rest.namespace")):
        for name in (name for name in value.split(",") if name not in _ORDINARY_NAMESPACES):
            raise ValueError(
                f"--rest.namespace cannot include {name!r}: the Service has no authentication, and carries only the"
                f" ordinary APIs. Set it in `consensus-args` to some of {','.join(_ORDINARY_NAMESPACES)}"
            )


def _join_private_network(settings: NodeSettings) -> Options:
    config = settings.files.get(_CONFIG, b"").decode(errors="replace")
    preset = re.search(r"(?m)^PRESET_BASE:\W*(\w+)", config)
    return {
        "--paramsFile": f"{FILES_PATH}/{_CONFIG}",
        "--genesisStateFile": f"{FILES_PATH}/{_GENESIS_STATE}",
        # Lodestar selects its preset before it reads the file.
        "--preset": preset[1] if preset else False,
        # If the file has no name or that of a public network, Lodestar would contact that network's boot nodes.
        "--params.CONFIG_NAME": PRIVATE_NETWORK,
        "--bootnodesFile": next(
            (f"{FILES_PATH}/{name}" for name in _BOOT_FILES if name in settings.files), False
        ),
        # In a small network, the boot nodes may be the only peers.
        "--network.connectToDiscv5Bootnodes": True,
    }


def _list_missing_inputs(settings: NodeSettings, lodestar: Options) -> Iterator[str]:
    if files := [name for name in (_CONFIG, _GENESIS_STATE) if name not in settings.files]:
        yield f"Lodestar cannot follow a private network until `files` has its {' and '.join(files)}"
    has_peers = any(map(lodestar.get, ("--bootnodes", "--bootnodesFile", "--directPeers")))
    if not (has_peers or settings.files.keys() & _BOOT_FILES):
        yield "Lodestar knows no peer of the private network: set --bootnodes in `consensus-args`"


def _read_storage(options: Options, files: Mapping[str, bytes]) -> ClientStorage:
    """The options that move its database are reserved."""
    epochs = get_value(options, "--chain.archiveDataEpochs", get_value(options, "--chain.archiveBlobEpochs"))
    blobs = ALL if epochs == "Infinity" else max(parse_amount(epochs), shared.BLOBS.usual)
    history = {shared.BLOBS: blobs}
    if get_value(options, "--chain.pruneHistory", "false") != "false":
        history[shared.BEACON_BLOCKS] = _REQUIRED_BLOCK_EPOCHS
    return ClientStorage(history=history)


LODESTAR = ChainClient(
    CONSENSUS,
    (
        "beacon",
        *repeat_option("--dataDir", _DATA_PATH),
        *repeat_option("--execution.urls", shared.ENGINE_URL),
        # All releases accept this spelling of --jwtSecret.
        *repeat_option("--jwt-secret", shared.JWT_FILE),
        *repeat_option("--rest.address", "0.0.0.0"),
        *repeat_option("--rest.port", str(shared.BEACON_API.port)),
        # It logs to its output anyway, and would keep five days of debug logs on the volume.
        *repeat_option("--logFile", "none"),
    ),
    shared.BEACON_API.port,
    "/eth/v1/node/version",
    peer_ports=(("TCP", 9000), ("UDP", 9000), ("UDP", 9001)),
    image=f"chainsafe/lodestar:v{get_latest_release('ethereum', 'lodestar')}",
    reserved_options=_RESERVED_OPTIONS,
    api_ports=(shared.BEACON_API,),
    metrics=MetricsEndpoint(
        "lodestar",
        8008,
        options={"--metrics": True, "--metrics.address": "0.0.0.0", "--metrics.port": "8008"},
    ),
    program="lodestar",
    images=("lodestar",),
    configure=_configure,
    outside_options={
        "--checkpointSyncUrl": "the first state, at a start without recent data",
        "--bootnodes": "finding peers",
    },
    data_path=_DATA_PATH,
    read_storage=_read_storage,
    # It reads options from all variables that start with LODESTAR_, and exits on an unknown one.
    service_links=False,
)
