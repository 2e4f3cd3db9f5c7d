"""Solana, deployed as an Agave RPC node."""

import json
import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from meshlab.base.environment.package_data import list_chain_metrics, read_chain_constant
from meshlab.model.profiles.deployment import (
    HEAD_REQUEST_TIMEOUT_S,
    MAINNET,
    PRIVATE_NETWORK,
    ApiPort,
    ChainClient,
    ChainDeployment,
    ChainSecret,
    MetricsEndpoint,
    NodeDefaults,
    NodeSettings,
    repeat_option,
)
from meshlab.model.profiles.interface import ChainProfile, RpcCall
from meshlab.model.profiles.options import Options, OptionValue, list_values, merge_options
from meshlab.model.profiles.storage import (
    ALL,
    ClientStorage,
    History,
    get_value,
    parse_amount,
    resolve_folder,
)

_CLOCK_SYSVAR = "SysvarC1ock11111111111111111111111111111111"
_CLOCK_OPTIONS = {"encoding": "jsonParsed", "commitment": "confirmed"}
"""A `processed` slot also advances on a dead fork. Under Alpenglow, `confirmed` is the finalized slot.

On a network that still runs TowerBFT, the default, `finalized`, is about 32 slots behind the head.
"""
_CLOCK_REQUEST = {
    "jsonrpc": "2.0",
    "id": 1,
    "method": "getAccountInfo",
    "params": [_CLOCK_SYSVAR, _CLOCK_OPTIONS],
}
_SLOT_REQUEST = {"jsonrpc": "2.0", "id": 1, "method": "getSlot", "params": [{"commitment": "confirmed"}]}
"""Agave answers it at once. Calls that read accounts share a small pool of threads (4.5.2, rpc/src/rpc.rs)."""


class _Network(NamedTuple):
    genesis_hash: str = ""
    entry_points: tuple[str, ...] = ()
    known_validators: tuple[str, ...] = ()


def _list_entry_points(cluster: str, count: int) -> tuple[str, ...]:
    return tuple(f"entrypoint{number}.{cluster}.solana.com:8001" for number in ("", *range(2, count + 1)))


# github.com/anza-xyz/agave docs/src/clusters/available.md at 0392f2c9
_NETWORKS = {
    MAINNET: _Network(
        "5eykt4UsFv8P8NJdTREpY1vzqKqZKvdpKuc147dw2N9d",
        _list_entry_points("mainnet-beta", 5),
        (
            "7Np41oeYqPefeNQEHSv1UDhYrehxin3NStELsSKCT4K2",
            "GdnSyH3YtwcxFvQrVVJMm1JhTS4QVX7MFsX56uJLUfiZ",
            "DE1bawNcRJB9rVm3buyMVfr8mBEoyyu73NBovf2oXJsJ",
            "CakcnaRDHka2gXyfbEd2d3xsvkJkqsLw2akB3zsN1D2S",
        ),
    ),
    "testnet": _Network(
        "4uhcVJyU9pJkvQyS88uRDiswHXSCkY3zQawwpjk2NsNY",
        _list_entry_points("testnet", 3),
        (
            "5D1fNXzvv5NjV1ysLjirC4WY92RNsVH18vjmcszZd8on",
            "dDzy5SR3AXdYWVqbDEkVFdvSPCtS9ihF5kJkHCtXoFs",
            "Ft5fbkqNa76vnsjYNwjDZUXoTWpP7VYm3mtsaQckQADN",
            "eoKpUABi59aT4rR9HGS3LcMecfut9x7zJyodWWP43YQ",
            "9QxCLckBiJc783jnMvXZubK4wH86Eqqvashtrwvcsgkv",
        ),
    ),
    "devnet": _Network(
        "EtWTRABZaYq6iMfeYKouRu166VU2xqa1wcaWoxPkrZBG",
        _list_entry_points("devnet", 5),
        (
            "dv1ZAGvdsz5hHLwWXsVnM94hWf1pjbKVau1QVkaMJ92",
            "dv2eQHeP4RFrJZ6UeiZWoc3XTtmtZCUKxxCApCDcRNV",
            "dv4ACNkpYPcE3aKmYDqZm9G5EB3J4MRoeE7WNDRBVJB",
            "dv3qDFk1DTF36Z62bNvrCXe9sKATA6xvVy6A798xxAS",
        ),
    ),
    PRIVATE_NETWORK: _Network(),
}
_HASH_PATTERN = re.compile(r"[1-9A-HJ-NP-Za-km-z]{32,44}")
_ENTRY_POINT_PATTERN = re.compile(r"[\w.-]+:\d{1,5}", re.ASCII)
_RESERVED_OPTIONS = {
    "--identity -i": "meshlab generates the identity and keeps it in the secret store",
    "--ledger -l": "the ledger must stay on the data volume",
    "--accounts --snapshots": "an entry of that name under `extra-volumes` sets it",
    "--log -o": "the log must go to the container's output",
    "--rpc-port --rpc-bind-address --full-rpc-api": "the probes and the Service depend on it",
    "--private-rpc --public-rpc-address": "peers must not be sent to the RPC port; `expose` opens it",
    "--dynamic-port-range --gossip-port": "the firewall rules are for ports 8000 to 8030",
    "--no-voting --vote-account --authorized-voter --check-vote-account": "meshlab deploys no voting validator",
    "--no-xdp --xdp-interface --xdp-cpu-cores --xdp-zero-copy": "XDP needs capabilities that the pod lacks",
    "-n": "write --entrypoint, so that it replaces the default",
    "--trusted-validator": "write --known-validator, so that it replaces the default",
    "--no-untrusted-rpc": "write --only-known-rpc",
    "-h --help -V --version": "the program would exit without starting the node",
}

_LEDGER = History("ledger", 400_000_000)
"""In data and coding shreds, as `--limit-blockstore-size` counts them."""
_TRANSACTION_HISTORY = History("transaction history", ALL)

_LOCAL_SNAPSHOT_AGE_SLOTS = 7200
"""30 minutes in the start script, which covers a reboot. Replaying is estimated to be no slower than a download."""
_START_SCRIPT = r"""genesis=--no-genesis-fetch snapshot=--no-snapshot-fetch slots=2500 previous=
ledger= snapshots= full= incremental=
for word; do
  case $previous in
    --ledger) ledger=$word ;;
    --snapshots) snapshots=$word ;;
    --full-snapshot-archive-path) full=$word ;;
    --incremental-snapshot-archive-path) incremental=$word ;;
    --maximum-local-snapshot-age) slots=$word ;;
  esac
  case $word in --no-genesis-fetch) genesis= ;; --no-snapshot-fetch) snapshot= ;; esac
  previous=$word
done
: "${snapshots:=$ledger}" "${full:=$snapshots}" "${incremental:=$snapshots}"
has() {
  folder=$1 name=$2
  shift 2
  find "$folder" "$folder/remote" -maxdepth 1 -name "$name-*.tar.*" "$@" 2>/dev/null | read -r found
}
minutes=$((slots / 240))
if [ -s "$ledger/genesis.bin" ] && has "$full" snapshot && {
  has "$full" snapshot -mmin "-$minutes" || has "$incremental" incremental-snapshot -mmin "-$minutes"
}; then
  echo "starting from a local snapshot of the last $minutes minutes"
  set -- "$@" $genesis $snapshot
fi
exec "$0" "$@"
"""
"""Skips Agave's search for peers if the genesis and a recent snapshot are on the volume.

It counts 240 slots a minute. Mainnet has 300, but a change of the script would restart every replica.

That search needs a known validator even if nothing is downloaded. Only both options together skip it, and Agave
refuses a repeated one. It keeps downloaded snapshots in the subfolder ``remote`` (4.4.0, validator/src/bootstrap.rs).
"""


def _configure(settings: NodeSettings) -> NodeDefaults:
    """Return the network's options.

    No option sets the advertised address: Agave learns it from an entry point, which also works behind NAT.
    """
    network, stated = _NETWORKS[settings.network], settings.options.get("solana", {})
    is_private = settings.network == PRIVATE_NETWORK
    defaults: dict[str, OptionValue] = {
        "--entrypoint": network.entry_points,
        "--known-validator": network.known_validators,
        "--expected-genesis-hash": network.genesis_hash or False,
        "--allow-private-addr": is_private,
        "--maximum-local-snapshot-age": str(_LOCAL_SNAPSHOT_AGE_SLOTS),
    }
    if not stated.keys() & {"--limit-ledger-size", "--limit-blockstore-size"}:  # Agave refuses both together.
        is_before_renaming = (1,) <= settings.version < (4, 3)
        defaults["--limit-ledger-size" if is_before_renaming else "--limit-blockstore-size"] = True
    options = merge_options(defaults, stated)
    _require_entry_points(options)
    genesis_hash = _get_genesis_hash(options, settings.network)
    if options.get("--only-known-rpc") and "--known-validator" not in options:
        raise ValueError(
            "Agave refuses --only-known-rpc without --known-validator: add one to `args`, or remove it"
        )
    return NodeDefaults({"solana": defaults}, network_id=genesis_hash if is_private else "")


def _require_entry_points(options: Options) -> None:
    entry_points = list_values(options.get("--entrypoint"))
    if not entry_points or not all(map(_ENTRY_POINT_PATTERN.fullmatch, entry_points)):
        raise ValueError(
            "Agave gets its genesis and a snapshot from its peers: set --entrypoint under `args` to the HOST:PORT"
            " of a node's gossip service, or to a list of them"
        )


def _get_genesis_hash(options: Options, network: str) -> str:
    hashes = list_values(options.get("--expected-genesis-hash"))
    if network != PRIVATE_NETWORK and hashes != (_NETWORKS[network].genesis_hash,):
        raise ValueError(
            f"--expected-genesis-hash must be that of {network}: remove it from `args`, or set"
            " `chain-network: private`"
        )
    if len(hashes) != 1 or not _HASH_PATTERN.fullmatch(hashes[0]):
        raise ValueError(
            "a private Solana network is identified by its genesis: set --expected-genesis-hash under `args` to the"
            " base58 hash that `solana genesis-hash` prints"
        )
    return hashes[0]


def _read_storage(options: Options, files: Mapping[str, bytes]) -> ClientStorage:
    history = {
        _LEDGER: _count_kept_shreds(options),
        _TRANSACTION_HISTORY: ALL if "--enable-rpc-transaction-history" in options else 0,
    }
    ledger = get_value(options, "--ledger")
    snapshots = get_value(options, "--snapshots", ledger)
    folders = {"accounts": get_value(options, "--accounts", f"{ledger}/accounts"), "snapshots": snapshots}
    for kind in ("full", "incremental"):
        if path := get_value(options, f"--{kind}-snapshot-archive-path"):
            folders[f"{kind} snapshot archives"] = path
    folders = {subject: resolve_folder("/", path) for subject, path in folders.items()}
    return ClientStorage("", history, folders)


def _count_kept_shreds(options: Options) -> float:
    """The earlier option counts only data shreds, which are about half of all."""
    for option, factor in (("--limit-blockstore-size", 1), ("--limit-ledger-size", 2)):
        if limit := get_value(options, option):
            return _LEDGER.usual if limit == "true" else factor * parse_amount(limit)
    return ALL


def _format_call(request: Mapping[str, object]) -> str:
    return (
        f"curl -sf -m {HEAD_REQUEST_TIMEOUT_S} -H 'Content-Type: application/json'"
        f" -d '{json.dumps(request)}' http://$POD_IP:8899"
    )


# github.com/anza-xyz/agave docs/src/operations/setup-an-rpc-node.md
_AGAVE = ChainClient(
    "solana",
    (
        *repeat_option("--identity", "/identity/identity.json"),
        "--no-voting",
        *repeat_option("--ledger", "/data"),
        *repeat_option("--log", "-"),
        *repeat_option("--rpc-port", "8899"),
        *repeat_option("--rpc-bind-address", "$(POD_IP)"),  # --private-rpc alone would bind 127.0.0.1
        "--private-rpc",
        "--full-rpc-api",
        "--enable-rpc-transaction-history",
        *repeat_option("--dynamic-port-range", "8000-8030"),  # at least 26 ports since 4.1
        "--no-xdp",  # XDP, the default since 4.2, needs network capabilities on the host
        *repeat_option("--wal-recovery-mode", "skip_any_corrupted_record"),
    ),
    8899,
    "/health",
    # /health compares with what peers report, so an isolated node is "ok". Use its latest block's clock instead.
    _format_call(_CLOCK_REQUEST)
    + r""" | jq -r '.result.value.data.parsed.info | select(.) | "\(.slot) \(now - .unixTimestamp | floor)"'""",
    height_command=_format_call(_SLOT_REQUEST) + " | jq -r '.result | select(.)'",
    command=("sh", "-c", _START_SCRIPT, "agave-validator"),
    pre_stop_command=("agave-validator", "--ledger", "/data", "exit", "--force"),
    io_uring=True,
    volume_options={"accounts": "--accounts", "snapshots": "--snapshots"},
    reserved_options={name: reason for names, reason in _RESERVED_OPTIONS.items() for name in names.split()},
    api_ports=(ApiPort("ws", 8900, "ws"),),  # always the RPC port plus one
    program="agave",
    images=("agave", "jito-solana"),
    configure=_configure,
    outside_options={"--entrypoint": "joining the gossip network"},
    read_storage=_read_storage,
    refills_folders=True,  # It downloads a snapshot, and unpacks the accounts from it.
)
_DEPLOYMENT = ChainDeployment(
    mode="rpc",
    containers=(_AGAVE,),
    grace_s=300,
    exporter=MetricsEndpoint("solana-exporter", 8080),
    host_network=True,  # It advertises the address and ports that it binds, and reads net.core.*.
    secret=ChainSecret(
        volume="identity",
        name="{node}-identity",
        stored_name="solana identity {node}",
        operation="kubernetes.solana-identity",
        title="Create the identity Secret for {node}",
        reason="This key pair identifies the Solana node. It is generated once and kept in the secret store.",
    ),
    # docs.anza.xyz/operations/setup-a-validator. Its fs.nr_open is below the kernel's default of 1,048,576.
    required_sysctls={
        "net.core.rmem_max": 134217728,
        "net.core.wmem_max": 134217728,
        "vm.max_map_count": 1000000,
    },
    inbound_ports=(("TCP", 8000, 8030), ("UDP", 8000, 8030)),
    networks=tuple(_NETWORKS),
    user=1000,
    must_own_files=True,  # It opens them with O_NOATIME.
)


def _fetch_clock(call: RpcCall) -> Any:
    return call("getAccountInfo", _CLOCK_SYSVAR, _CLOCK_OPTIONS)["result"]["value"]["data"]["parsed"]["info"]


SOLANA = ChainProfile(
    name="solana",
    images=(
        "solana",
        "agave",
        "docker-agave",
        "solana-validator",
        "agave-validator",
        "jito-solana",
        "firedancer",
    ),
    network_patterns=(r"entrypoint\d?\.(devnet|testnet)\.solana\.com",),
    title="Solana",
    color="#0d8a72",
    mentions=r"solana|agave",
    shutdown=120.0,
    block_interval=read_chain_constant("solana", "block-time"),
    # The steps of SIMD-0525 took effect in epochs 1020, 1024 and 1037. The days are derived from these.
    # The last step's day is an estimate: the 27 epochs from 1037 to 1064 took 33 days, with slots about 6 % late.
    earlier_block_intervals=(
        ("2026-08-21", 0.4),
        ("2026-08-28", 0.35),
        ("2026-09-18", 0.3),
        ("2026-10-10", 0.25),
    ),
    first_start=2700.0,  # It first downloads and unpacks a snapshot of 100 GB or more.
    emulated_start=15.0,
    resync_parameter="solana.resync",
    resync_method="from a snapshot that it downloads",
    resync_effort="hours from a snapshot, without the full history",
    disk_advice="separate disks for accounts and ledger",
    server_commands=(r"(?:agave|solana)-validator\b",),
    tool_commands=("watchtower", "test-validator", "^solana "),
    deployment=_DEPLOYMENT,
    fetch_block_time=lambda call: _fetch_clock(call)["unixTimestamp"],
    fetch_height=lambda call: _fetch_clock(call)["slot"],
    programs=("solana", "agave"),
    process_pattern=r"solana|sol(?![a-z])|agave|jito|firedancer|fdctl",
    # The validator has no Prometheus endpoint. These are from asymmetric-research/solana-exporter 3.
    height_metrics=list_chain_metrics("solana", "height"),
    lag_metrics=list_chain_metrics("solana", "lag"),
    # Logged about once a minute. Without it, memory grows until the process is killed (anza-xyz/agave#2126).
    cleanup_datapoint="clean_accounts",
)
