"""The configuration file of java-tron, which combines a network's settings, the user's files and meshlab's own.

A later statement in the file overrides an earlier one. java-tron resolves no substitutions in it, so it cannot use
environment variables.
"""

import hashlib
import json
import re
from collections.abc import Iterator, Mapping
from copy import deepcopy
from functools import lru_cache
from typing import Any, NamedTuple

from meshlab.base.parsing.hocon import get_setting, merge_settings, parse_hocon
from meshlab.model.profiles.deployment import MAINNET, PRIVATE_NETWORK, NodeSettings

HTTP_PORT = 8090
CONFIRMED_HTTP_PORT = 8091
GRPC_PORT = 50051
PEER_PORT = 18888
METRICS_PORT = 9527
DATABASE_FOLDER = "database"
_SUFFIX = ".conf"
_MAX_BYTES = 2 * 2**20
_ID_KEY = "node.p2p.version"
_PEER_KEYS = ("node.active", "seed.node.ip.list")
_CONNECTIONS_KEY = "node.maxHttpConnectNumber"
_METRICS_KEY = "node.metrics.prometheus.enable"
_SERVICE_REASON = "the Service and the probes use this API"
_FIXED_SETTINGS = {
    "storage.db.directory": (DATABASE_FOLDER, "existing data and archives are in that folder"),
    "node.listen.port": (PEER_PORT, "the host port and the firewall rules use it"),
    "node.http.fullNodeEnable": (True, _SERVICE_REASON),
    "node.http.fullNodePort": (HTTP_PORT, _SERVICE_REASON),
    "node.http.solidityEnable": (True, _SERVICE_REASON),
    "node.http.solidityPort": (CONFIRMED_HTTP_PORT, _SERVICE_REASON),
    "node.rpc.enable": (True, _SERVICE_REASON),
    "node.rpc.port": (GRPC_PORT, _SERVICE_REASON),
}
_METRICS_SETTINGS = {
    _METRICS_KEY: (True, "`monitoring` sets it"),
    "node.metrics.prometheus.port": (METRICS_PORT, "`monitoring` sets it"),
}
_OPTIONAL_APIS = (
    (("node.jsonrpc.httpFullNodeEnable",), "node.jsonrpc.httpFullNodePort", 8545),
    (("node.jsonrpc.httpSolidityEnable",), "node.jsonrpc.httpSolidityPort", 8555),
    (
        ("event.subscribe.enable", "event.subscribe.native.useNativeQueue"),
        "event.subscribe.native.bindport",
        5555,
    ),
)
"""The settings that together enable an API, the setting of its port, and the default port."""
_TRUE = ("true", "yes", "on")
_WITHOUT_MAINNET_PEERS: Mapping[str, Any] = {
    "seed.node.ip.list": [],
    "node.fastForward": [],
    "node.dns.treeUrls": [],
}


class _PublicNetwork(NamedTuple):
    """`accounts` are those of the genesis block, and `settings` the differences from mainnet's file in the program."""

    p2p_version: int
    accounts: tuple[str, ...]
    settings: Mapping[str, Any] = {}


# Nile's values are those of github.com/tron-nile-testnet/nile-testnet at GreatVoyage-v4.8.2-build1.
_NILE_ASSETS = (
    ("Zion", "TMWXhuxiT1KczhBxCseCDDsrhmpYGUcoA9", 99 * 10**15),
    ("Sun", "TN21Wx2yoNYiZ7znuQonmZMJnH5Vdfxu78", 99 * 10**15),
    ("Blackhole", "TDPJULRzVtzVjnBmZvfaTcTNQ2tsVi6XxQ", -(2**63)),
)
_NILE_WITNESSES = """
    TD23EqH3ixYMYh8CMXKdHyQWjePi3KQvxV TCm4Lz1uP3tQm3jzpwFTG6o5UvSTA2XEHc TTgDUgREiPBeY3iudD5e2eEibE4v4CE8C9
    TFVDe7kMEmb8EuUxxp42kocQY1fFY727WS TY4NSjctzTchHkhaCskVc5zQtnX9s1uxAX TWSMPrm6aizvsJmPnjMB7x3UExJfRhyQhd
    TKwLkSaCvqqpAB44qaHGTohCTCFoYw7ecy TDsYmm1St9r4UZebDGWBcTMtfYTw9YX5h4 TFEQbWAPxhbUr1P14y9UJBUZo3LgtdqTS7
    TCynAi8tb7UWP7uhLv6fe971KLm2KT8tcs TC2YsLp4rzrt3AbeN3EryoSywrBjEUVCq3 THxMKH1uaL5FpURujkQR7u2sNZ2n5PSsiH
    TWbzgoHimDcXWy19ts1An8bxA4JKjcYHeG TW2LmXnVCEaxuVtQN8gZR1ixT5PNm4QLft TVuqk4rYYVHVA6j6sSEnaLexhhoQhN8nyZ
    TVMZu5ptZPhhkZ3Kaagkq35FmyuKNvUKJV TFDHT8PqUrL2Bd8DeysSiHHBAEMidZgkhx TVqz5Bj3M1uEenaSsw2NnXvTWChPj6K3hb
    TSt8YNpARJkhdMdEV4C7ajH1tFHpZWzF1T TTxWDjEb3Be1Ax8BCvK48cnaorZofLq2C9 TU5T838YtyZtEQKpnXEdRz3d8hJn6WHhjw
    TRuSs1MpL3o2hzhU8r6HLC7WtDyVE9hsF6 TYMCoCZyAjWkWdUfEHg1oZQYbLKev282ou TQvAyGATpLZymHbpeaRozJCKqSeRWVNhCJ
    TYDd9nskbhJmLLNoe4yV2Z1SYtGjNa8wyg TS5991Geh2qeHtw46rskpJyn6hFNbuZGGc TKnn5MBnmXXeKdu9dxKVfKk4n1YdCeSRGr
"""
_NILE_SEEDS = ("44.236.192.97", "44.236.125.107", "44.232.119.174", "52.39.105.180", "54.70.52.47")
_NILE_SETTINGS = {
    **_WITHOUT_MAINNET_PEERS,
    "seed.node.ip.list": [f"{address}:{PEER_PORT}" for address in _NILE_SEEDS],
    "genesis.block.assets": [
        {"accountName": name, "accountType": "AssetIssue", "address": address, "balance": str(balance)}
        for name, address, balance in _NILE_ASSETS
    ],
    "genesis.block.witnesses": [
        {"address": address, "url": f"http://GR{rank}.com", "voteCount": 100_000_027 - rank}
        for rank, address in enumerate(_NILE_WITNESSES.split(), 1)
    ],
    "block.maintenanceTimeInterval": 600_000,
    "block.proposalExpireTime": 600_000,
    "node.zenTokenId": "1000016",
    "storage.merkleRoot.reward-vi": "b474b61f93824cd70106f8f5283fa740d61b83a7d57a3c12401d627f1fae0a77",
}
_MAINNET_ACCOUNTS = (
    "TLLM21wteSPs4hKjbxgmH1L6poyMjeTbHm",
    "TXmVpin5vq5gdZsciyyjdZgKRUju4st1wM",
    "TLsV52sRDL79HXGGm9yzwKibb6BeruhUzy",
)
PUBLIC_NETWORKS = {
    MAINNET: _PublicNetwork(11111, _MAINNET_ACCOUNTS),
    "nile": _PublicNetwork(201910292, tuple(address for _, address, _ in _NILE_ASSETS), _NILE_SETTINGS),
}


def build_config(settings: NodeSettings) -> tuple[str, str]:
    """Return the text of the file, and the ID of a private network. Raise `ValueError` for unusable settings."""
    files = _select_files(settings)
    fixed = _FIXED_SETTINGS | (_METRICS_SETTINGS if settings.serves_metrics else {})
    parsed = _parse_files(files)
    for name, stated in parsed.items():
        _check_file(name, stated, settings.network, fixed)
    network_id = ""
    if settings.network == PRIVATE_NETWORK:
        network_id = _identify_private_network(_merge_files(files))
        # Since 4.8.2, mainnet's peers are the default of every file.
        lines = []
        defaults = dict(_WITHOUT_MAINNET_PEERS)
    else:
        network = PUBLIC_NETWORKS[settings.network]
        lines = ['include required(classpath("config.conf"))']
        defaults = {_ID_KEY: network.p2p_version, **network.settings}
    # Applications read contracts, such as token balances, with these calls.
    defaults["vm.supportConstant"] = True
    defaults[_CONNECTIONS_KEY] = settings.max_connections
    if settings.mode == "lite":
        # Otherwise it refuses to look up even the blocks and transactions that it has.
        defaults["node.openHistoryQueryWhenLiteFN"] = True
    if settings.address:
        defaults["node.discovery.external.ip"] = settings.address
    lines += (f"{key} = {json.dumps(value)}" for key, value in defaults.items())
    lines += (f"include required({json.dumps(name)})" for name in parsed)
    lines += (f"{key} = {json.dumps(value)}" for key, (value, _) in fixed.items())
    if _METRICS_KEY not in fixed:
        # The readiness probe reads the height there. A copy of the vendor's file would turn it off.
        lines.append(f"{_METRICS_KEY} = true")
    return "\n".join(lines) + "\n", network_id


def describe_unreachable_apis(settings: NodeSettings) -> Iterator[str]:
    """Describe the APIs that the user's files enable, and that `extra-ports` does not list."""
    stated = _merge_files(_select_files(settings))
    listed_ports = {str(port) for port in settings.extra_ports}
    for switches, port_key, default_port in _OPTIONAL_APIS:
        port = str(get_setting(stated, port_key) or default_port)
        is_enabled = all(get_setting(stated, key) in _TRUE for key in switches)
        if is_enabled and port not in listed_ports:
            yield f"applications cannot reach the API of {switches[0]}: add port {port} to `extra-ports`"


def describe_low_limit(settings: NodeSettings) -> Iterator[str]:
    """Describe a lower connection limit in the user's files, as a copy of the vendor's file has. 0 means none."""
    stated = str(get_setting(_merge_files(_select_files(settings)), _CONNECTIONS_KEY))
    if re.fullmatch(r"[0-9]{1,10}", stated) and 0 < int(stated) < settings.max_connections:
        yield (
            f"java-tron accepts only {stated} connections: remove {_CONNECTIONS_KEY} from your file, to allow"
            f" {settings.max_connections:,}"
        )


def read_included_settings(files: Mapping[str, bytes], path: str) -> Mapping[str, Any]:
    """Return the settings of the user's files that the generated file at `path` includes."""
    generated = files.get(path.rpartition("/")[2], b"").decode(errors="replace")
    names = map(json.loads, re.findall(r'(?m)^include required\((".*")\)$', generated))
    included = tuple((name, files[name]) for name in names if name in files)
    return _merge_files(included)


def is_on(switch: str) -> bool:
    return switch.lower() in _TRUE


def _select_files(settings: NodeSettings) -> tuple[tuple[str, bytes], ...]:
    return tuple((name, content) for name, content in settings.files.items() if name.endswith(_SUFFIX))


@lru_cache(maxsize=8)  # A plan configures each replica many times.
def _parse_files(files: tuple[tuple[str, bytes], ...]) -> Mapping[str, Any]:
    """Return the settings of each file, by name."""
    if sum(len(content) for _, content in files) > _MAX_BYTES:
        raise ValueError(
            f"the {_SUFFIX} files exceed the limit of {_MAX_BYTES // 2**20} MiB: keep only the settings that you change"
        )
    return {name: parse_hocon(content.decode(errors="replace"), name) for name, content in files}


@lru_cache(maxsize=8)
def _merge_files(files: tuple[tuple[str, bytes], ...]) -> Mapping[str, Any]:
    """Return the settings of all files. A later file overrides an earlier one."""
    merged: dict[str, Any] = {}
    for stated in _parse_files(files).values():
        # Merging changes its arguments, and the parsed files are cached.
        merged = merge_settings(merged, deepcopy(stated))
    return merged


def _check_file(
    name: str, stated: Mapping[str, Any], network: str, fixed: Mapping[str, tuple[object, str]]
) -> None:
    for key, (value, reason) in fixed.items():
        spellings = _TRUE if value is True else (str(value),)
        if get_setting(stated, key) not in (None, *spellings):
            raise ValueError(f"{name} cannot change {key}: {reason}. Remove it, or set it to {spellings[0]}")
    for key in ("localwitness", "localwitnesskeystore"):
        if stated.get(key):
            raise ValueError(
                f"{name} sets {key}, but meshlab deploys no witness and stores no key: remove it"
            )
    if public := PUBLIC_NETWORKS.get(network):
        assets = get_setting(stated, "genesis.block.assets")
        has_other_genesis = isinstance(assets, list) and public.accounts != tuple(
            get_setting(asset, "address") for asset in assets
        )
        if has_other_genesis or get_setting(stated, _ID_KEY) not in (None, str(public.p2p_version)):
            raise ValueError(
                f"{name} has the genesis.block or {_ID_KEY} of another network than {network}: remove them, or set"
                " `chain-network` to that network or to private"
            )


def _identify_private_network(stated: Mapping[str, Any]) -> str:
    """Return its ID and a digest of its genesis. Both must be stated, because the defaults are mainnet's."""
    genesis_keys = [f"genesis.block.{key}" for key in ("assets", "witnesses", "timestamp", "parentHash")]
    missing = [key for key in (_ID_KEY, *genesis_keys) if not get_setting(stated, key)]
    if not any(get_setting(stated, key) for key in _PEER_KEYS):
        missing.append(" or ".join(_PEER_KEYS))
    if missing:
        raise ValueError(
            f"a private Tron network needs {', '.join(missing)}: state them in a file whose name ends in {_SUFFIX},"
            " and list it under `files`"
        )
    version = str(get_setting(stated, _ID_KEY))
    if not re.fullmatch(r"-?[0-9]{1,10}", version):
        raise ValueError(f"{_ID_KEY} must be a whole number: copy it from the network's other nodes")
    genesis = json.dumps([get_setting(stated, key) for key in genesis_keys], sort_keys=True)
    return f"{int(version)} {hashlib.sha256(genesis.encode()).hexdigest()[:8]}"
