"""Tron, deployed as a java-tron full node."""

import re
from collections.abc import Mapping

from meshlab.base.environment.package_data import list_chain_metrics
from meshlab.base.parsing.hocon import get_setting
from meshlab.model.profiles import tron_config
from meshlab.model.profiles.deployment import (
    FILES_PATH,
    HEAD_REQUEST_TIMEOUT_S,
    PRIVATE_NETWORK,
    ApiPort,
    ChainClient,
    ChainDeployment,
    MetricsEndpoint,
    NodeDefaults,
    NodeSettings,
)
from meshlab.model.profiles.interface import ChainProfile, InboundPeerQuery, RpcCall
from meshlab.model.profiles.options import Options, get_key, list_values
from meshlab.model.profiles.storage import ALL, ClientStorage, History, get_value, resolve_folder

_BLOCK_S = 3.0
_LOG_CONFIG_FILE = "meshlab-logback.xml"
_LOG_CONFIG = r"""<configuration>
  <appender name="stdout" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d{HH:mm:ss.SSS} %-5level [%t] [%c{1}]\(%F:%L\) %m%n</pattern></encoder>
  </appender>
  <appender name="error-metric" class="org.tron.common.prometheus.InstrumentedAppender"/>
  <logger name="LEVELDB" level="WARN"/>
  <logger name="ROCKSDB" level="WARN"/>
  <root level="INFO">
    <appender-ref ref="stdout"/>
    <appender-ref ref="error-metric"/>
  </root>
</configuration>
"""
"""Its lines have the format of tron.log, to which java-tron would otherwise write."""
_GC_LOG_LIMIT = (
    "{-XX:+IgnoreUnrecognizedVMOptions"
    " -XX:+UseGCLogFileRotation -XX:NumberOfGCLogFiles=2 -XX:GCLogFileSize=20M}"
)
"""The start script turns on gc.log. Java 8 needs these options to rotate it; Java 17 does not know them."""
_WORD_PATTERN = re.compile(r"[\w/.][\w/.,:=+%-]*", re.ASCII)
_JVM_OPTIONS_PATTERN = re.compile(r"\{[\w/.,:=+% -]*\}", re.ASCII)
_RECORD_SWITCHES = (
    (
        History("transaction results", ALL),
        "--storage-transactionHistory-switch",
        "storage.transHistory.switch",
    ),
    (History("internal transactions", 0), "--save-internaltx", "vm.saveInternalTx"),
    (History("balance history", 0), "--history-balance-lookup", "storage.balance.history.lookup"),
)
"""What java-tron records only while an option, or else a setting, is on. Only a resync fills a gap."""
_RESERVED_OPTIONS = {
    "-c --config": "meshlab generates that file, which includes each .conf file under `files`",
    "-d --output-directory --storage-db-directory": "the database must stay in its folder on the data volume",
    "-w --witness --witness-address -p --private-key --password": "meshlab deploys no witness and stores no key",
    "--solidity --p2p-disable": "the probes and the Service need a full node that follows its peers",
    "-h --help -v --version --keystore-factory": "the program would exit without starting the node",
}


def _configure(settings: NodeSettings) -> NodeDefaults:
    _require_plain_values(settings.options.get("tron", {}))
    if settings.mode == "lite" and not settings.has_initial_data:
        raise ValueError(
            "a lite node can only start from a lite archive: set `initial-data` to a"
            " LiteFullNode_output-directory.tgz, or set `mode: full`"
        )
    config, network_id = tron_config.build_config(settings)
    name = f"meshlab-{settings.network}.conf"  # `network_patterns` finds the network in this name.
    return NodeDefaults(
        {"tron": {"-c": f"{FILES_PATH}/{name}"}},
        {name: config, _LOG_CONFIG_FILE: _LOG_CONFIG},
        network_id,
        (*tron_config.describe_unreachable_apis(settings), *tron_config.describe_low_limit(settings)),
    )


def _read_storage(options: Options, files: Mapping[str, bytes]) -> ClientStorage:
    config = tron_config.read_included_settings(files, get_value(options, "-c"))
    history = {}
    for kind, option, key in _RECORD_SWITCHES:
        if switch := get_value(options, option, get_setting(config, key) or ""):
            history[kind] = ALL if tron_config.is_on(switch) else 0
    folders = {}
    databases = get_setting(config, "storage.properties")
    for database in databases if isinstance(databases, list) else ():
        if path := get_setting(database, "path"):
            folders[f"database {get_setting(database, 'name')}"] = resolve_folder("/data", str(path))
    engine = get_value(options, "--storage-db-engine", get_setting(config, "storage.db.engine") or "LEVELDB")
    return ClientStorage("", history, folders, {"storage.db.engine": engine.upper()})


def _size_heap(memory_mib: int) -> tuple[int, int]:
    """Follow the vendor's guide: 12 GiB of 16, and 40 % from 32 GiB. The database's page cache needs the rest."""
    maximum_mib = int(min(0.75 * memory_mib, max(12 * 1024, 0.4 * memory_mib)))
    return min(9 * 1024, maximum_mib), maximum_mib


def _require_plain_values(options: Options) -> None:
    """Refuse a value that would not reach java-tron as it is written.

    The start script of 4.8.2 splits values at spaces, expands wildcards, and evaluates `-jvm` as shell code. The
    program then replaces ``@name`` with a file's lines.
    """
    for option, value in options.items():
        if get_key(option) == "jvm":
            if value is not False and not (isinstance(value, str) and _JVM_OPTIONS_PATTERN.fullmatch(value)):
                raise ValueError(
                    "java-tron's start script evaluates -jvm as shell code: write one quoted value such as"
                    ' "{-Xss2m -XX:+PrintGC}", with only letters, digits, spaces and _/.,:=+%- in the braces'
                )
        elif not all(map(_WORD_PATTERN.fullmatch, list_values(value))):
            raise ValueError(
                f"java-tron would split or expand the value of {option}: use only letters, digits and _/.,:=+%-"
                " and no leading sign, or move the setting to a .conf file under `files`"
            )


# The layout is that of the official image: github.com/tronprotocol/tron-docker, tools/docker. Its entrypoint only
# calls this start script, but first writes to a folder that belongs to root.
_JAVA_TRON = ChainClient(
    "tron",
    ("-d", "/data", "-jvm", _GC_LOG_LIMIT),
    tron_config.HTTP_PORT,
    "/wallet/getnowblock",
    f"curl -sf -m {HEAD_REQUEST_TIMEOUT_S} http://127.0.0.1:8090/wallet/getnowblock"
    " | jq -r '.block_header.raw_data | select(.)"
    r""" | "\(.number // 0) \(now - (.timestamp // 0) / 1000 | floor)"'""",
    # The metrics have a server of their own.
    height_command=f"curl -sf -m {HEAD_REQUEST_TIMEOUT_S}"
    f" 'http://127.0.0.1:{tron_config.METRICS_PORT}/metrics?name%5B%5D=tron:header_height'"
    " | grep '^tron:header_height '",
    command=("/java-tron/bin/FullNode",),
    working_directory="/data",
    peer_ports=(("TCP", tron_config.PEER_PORT), ("UDP", tron_config.PEER_PORT)),
    size_java_heap=_size_heap,
    # --log-config takes effect too late for errors in the arguments and the configuration.
    java_options=(f"-Dlogback.configurationFile={FILES_PATH}/{_LOG_CONFIG_FILE}",),
    reserved_options={name: reason for names, reason in _RESERVED_OPTIONS.items() for name in names.split()},
    api_ports=(
        ApiPort("grpc", tron_config.GRPC_PORT, "grpc"),
        ApiPort("confirmed", tron_config.CONFIRMED_HTTP_PORT, "http"),
    ),
    joins_values=False,
    metrics=MetricsEndpoint("java-tron", tron_config.METRICS_PORT),
    program="java-tron",
    images=("java-tron",),
    configure=_configure,
    mode_patterns={"lite": r"openHistoryQueryWhenLiteFN"},
    read_storage=_read_storage,
    archive_path="/data",
    archive_marker=tron_config.DATABASE_FOLDER,
    archive_patterns={"lite": r"(?i)lite[_-]?fullnode"},
)
_DEPLOYMENT = ChainDeployment(
    mode="full",
    modes=("full", "lite"),
    containers=(_JAVA_TRON,),
    grace_s=120,
    networks=(*tron_config.PUBLIC_NETWORKS, PRIVATE_NETWORK),
    refused_networks={"shasta": "Shasta accepts no outside nodes"},
    user=1000,
)


def _fetch_head_field(call: RpcCall, name: str) -> int:
    """java-tron omits fields that are zero, such as the genesis block's number and timestamp."""
    return int(call("/wallet/getnowblock")["block_header"]["raw_data"].get(name, 0))


TRON = ChainProfile(
    name="tron",
    images=("java-tron", "tron-node"),
    network_patterns=(r"\b(nile|shasta|private)(?:[_-]?net)?[\w-]*\.conf\b",),
    title="Tron",
    color="#5c7a1e",
    mentions=r"\b(?:java-)?tron\b",
    shutdown=120.0,
    block_interval=_BLOCK_S,
    rpc_method="GET",
    resync_parameter="tron.first-sync",
    resync_method="from genesis (a database snapshot avoids this)",
    resync_effort="a multi-terabyte snapshot download, or weeks without one",
    deployment=_DEPLOYMENT,
    fetch_block_time=lambda call: _fetch_head_field(call, "timestamp") / 1000,
    fetch_height=lambda call: _fetch_head_field(call, "number"),
    fetch_peers=lambda call: call("/wallet/getnodeinfo")["currentConnectCount"],
    inbound_peers=InboundPeerQuery(
        tron_config.HTTP_PORT, "/wallet/getnodeinfo", lambda reply: reply["passiveConnectCount"]
    ),
    programs=("tron", "java-tron"),
    process_pattern=r"tron(?![a-z])|fullnode",
    runtime_process="java",
    height_metrics=list_chain_metrics("tron", "height"),
    peer_metrics=list_chain_metrics("tron", "peers"),
)
