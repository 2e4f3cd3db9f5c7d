"""What a spec can ask of java-tron, and the configuration that results."""

from __future__ import annotations

import json
import re
from xml.etree import ElementTree

import pytest

import meshlab
from meshlab.base.parsing.hocon import get_setting, parse_hocon
from meshlab.base.parsing.table import parse_table
from meshlab.model import InputError
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.chains.settings import UnsupportedChainSettings
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.profiles import CHAINS, tron_config
from meshlab.provision.manifests.chains import build_stateful_set
from support.real_cluster.private_tron import NETWORK

PEER = 'node.active = ["10.0.0.7:18888"]\n'
ARCHIVE = {"url": "https://files.example/lite.tgz", "checksum": "md5:" + "0" * 32}


@pytest.fixture
def deploy(tmp_path):
    def deploy(conf=None, address="10.1.0.5", **keys):
        workload = {
            "name": "tron",
            "role": "tron",
            "machines": ["m"],
            "image": "example/node:1",
            "storage": "1TB",
        }
        workload |= {key.replace("_", "-"): value for key, value in keys.items()}
        if conf is not None:
            (tmp_path / "node.conf").write_text(conf)
            workload["files"] = ["node.conf"]
        spec = {"meshlab": "v1", "name": "c", "workloads": [workload]}
        spec["sites"] = [{"name": "s", "network": f"{address.rpartition('.')[0]}.0/24"}]
        spec["machines"] = [{"name": "m", "role": "control-plane", "site": "s", "address": address}]
        (tmp_path / "cluster.yaml").write_text(json.dumps(spec))
        cluster = meshlab.load(tmp_path / "cluster.yaml")
        [replica] = list_replicas(cluster.topology, cluster["tron"])
        assert replica.configuration
        return replica

    return deploy


def read_settings(replica):
    """Return the settings in the file that `-c` names, with the user's files in place of their includes."""
    arguments = replica.arguments["tron"]
    text = replica.files[arguments[arguments.index("-c") + 1].removeprefix("/config/")].decode()
    text = re.sub(r'include required\("(.*)"\)', lambda match: replica.files[match[1]].decode(), text)
    text = text.replace('include required(classpath("config.conf"))', "has-mainnet-defaults = true")
    settings = parse_hocon(text, "generated")
    return lambda path: get_setting(settings, path)


@pytest.mark.parametrize(("network", "p2p_version"), [("mainnet", "11111"), ("nile", "201910292")])
def test_a_public_network_needs_no_file(deploy, network, p2p_version):
    replica = deploy(chain_network=network)
    get = read_settings(replica)
    assert (get("node.p2p.version"), get("has-mainnet-defaults")) == (p2p_version, "true")
    assert get("vm.supportConstant") == "true" and replica.configuration.network_id == ""
    assert (get("node.fastForward") == []) is (network == "nile")
    assert [api.port for api in replica.endpoints] == [8090, 50051, 8091]


@pytest.mark.parametrize(
    ("memory_gib", "initial_mib", "maximum_mib"),
    [(4, 3072, 3072), (16, 9216, 12288), (24, 9216, 12288), (40, 9216, 16384)],
)
def test_the_heap_follows_the_vendors_guide(deploy, memory_gib, initial_mib, maximum_mib):
    [container] = build_stateful_set(deploy(memory=f"{memory_gib}GiB"))["spec"]["template"]["spec"][
        "containers"
    ]
    [options] = (item["value"] for item in container["env"] if item["name"] == "JAVA_OPTS")
    assert options.split()[:2] == [f"-Xms{initial_mib}m", f"-Xmx{maximum_mib}m"]


def test_shasta_is_refused(deploy):
    with pytest.raises(UnsupportedChainSettings, match="outside nodes"):
        deploy(chain_network="shasta")


def test_a_private_network_has_none_of_mainnets_peers(deploy):
    get = read_settings(deploy(NETWORK + PEER, chain_network="private"))
    assert get("has-mainnet-defaults") is None and get("node.active") == ["10.0.0.7:18888"]
    assert get("seed.node.ip.list") == get("node.fastForward") == []


@pytest.mark.parametrize(
    ("conf", "key"),
    [
        (None, "genesis.block.assets"),
        (NETWORK, "node.active"),
        (NETWORK + PEER + "node.p2p = null", "node.p2p.version"),
        (NETWORK + PEER + "node.p2p.version = main", "node.p2p.version"),
        (NETWORK + PEER + "genesis.block.witnesses = []", "genesis.block.witnesses"),
    ],
    ids=["no file", "no peer", "no id", "bad id", "no witness"],
)
def test_an_incomplete_private_network_is_refused(deploy, conf, key):
    with pytest.raises(UnsupportedChainSettings, match=key):
        deploy(conf, chain_network="private")


def test_only_the_id_and_the_genesis_identify_a_private_network(deploy):
    def identify(extra):
        return deploy(NETWORK + PEER + extra, chain_network="private").configuration.network_id

    assert identify("") == identify("node.active = [other]\ngenesis { block.timestamp: 0 } # the same")
    assert (
        len({identify(extra) for extra in ("", "node.p2p.version = 2", "genesis.block.timestamp = 1")}) == 3
    )


@pytest.mark.parametrize(
    ("conf", "key"),
    [
        ("node { http { fullNodePort = 80 } }", "node.http.fullNodePort"),
        ("node.rpc.enable = off", "node.rpc.enable"),
        ('storage { db.directory = "other" }', "storage.db.directory"),
        ("localwitness = [hunter2]", "localwitness"),
        ("node.p2p.version = 201910292", "chain-network"),
        (NETWORK + "node.p2p.version = 11111", "chain-network"),
    ],
    ids=lambda value: value[-20:],
)
def test_a_file_cannot_change_what_meshlab_depends_on(deploy, conf, key):
    with pytest.raises(UnsupportedChainSettings, match=key) as error:
        deploy(conf)
    assert "node.conf" in str(error.value) and "hunter2" not in str(error.value)


def test_a_file_overrides_defaults_and_may_repeat_fixed_values(deploy):
    conf = 'vm.supportConstant = false\nnode { rpc { enable = yes, port = "50051" } }\nlocalwitness = []'
    get = read_settings(deploy(conf))
    assert (get("vm.supportConstant"), get("node.rpc.port")) == ("false", "50051")


@pytest.mark.parametrize(
    ("address", "conf", "advertised"),
    [
        ("10.1.0.5", None, None),
        ("203.0.113.5", None, "203.0.113.5"),
        ("203.0.113.5", 'node.discovery.external.ip = "198.51.100.1"', "198.51.100.1"),
    ],
)
def test_mainnet_is_told_only_a_public_address(deploy, address, conf, advertised):
    assert read_settings(deploy(conf, address))("node.discovery.external.ip") == advertised


def test_a_lite_node_needs_an_archive_and_answers_from_it(deploy):
    with pytest.raises(UnsupportedChainSettings, match="initial-data"):
        deploy(mode="lite")
    assert (
        read_settings(deploy(mode="lite", initial_data=ARCHIVE))("node.openHistoryQueryWhenLiteFN") == "true"
    )


def test_every_spelling_of_a_reserved_option_is_reserved(deploy):
    reserved = CHAINS["tron"].deployment.containers[0].reserved_options.keys()
    rows = parse_table(read_bundled_csv("programs.csv"), "programs.csv").rows
    spellings = [set(row["option"].split()) for row in rows if row["program"] == "FullNode"]
    assert set().union(*(names for names in spellings if names & reserved)) == reserved
    with pytest.raises(InputError, match="witness"):
        deploy(args={"-w": True})


@pytest.mark.parametrize(
    "args",
    [
        *({"--trust-node": value} for value in ("a b", "*", "@/config/more", "-w", "", ["a", "b\nc"])),
        *({"-jvm": value} for value in ("{-Da=$(id)}", "{-Xss2m; id}", "-Xss2m", True, ["{-Xss2m}"] * 2)),
        {"--jvm": "{`id`}"},
    ],
    ids=str,
)
def test_a_value_that_would_not_stay_text_is_refused(deploy, args):
    with pytest.raises(UnsupportedChainSettings, match=next(iter(args)).lstrip("-")):
        deploy(args=args)


def test_the_pod_logs_to_standard_output_without_root(deploy):
    replica = deploy(args={"-jvm": "{-Xss2m -Da=b}", "--storage-db-engine": "rocksdb"})
    pod = build_stateful_set(replica)["spec"]["template"]["spec"]
    [container] = pod["containers"]
    assert container["args"][:4] == ["-d", "/data", "-jvm", "{-Xss2m -Da=b}"]
    assert pod["securityContext"]["runAsNonRoot"] and container["workingDir"] == "/data"
    [options] = (variable["value"] for variable in container["env"] if variable["name"] == "JAVA_OPTS")
    name = re.search(r"-Dlogback.configurationFile=/config/(\S+)", options)[1]
    appenders = [
        appender.get("class") for appender in ElementTree.fromstring(replica.files[name]).iter("appender")
    ]
    assert "ch.qos.logback.core.ConsoleAppender" in appenders and "File" not in str(appenders)


def test_oversized_configuration_is_refused(deploy):
    with pytest.raises(UnsupportedChainSettings, match="2 MiB"):
        deploy("a.b = 1\n" * 300_000)


def test_merging_leaves_each_files_own_settings():
    files = (("a.conf", b"node.x = 1"), ("b.conf", b"node.x = 2"))
    assert tron_config._merge_files(files) == {"node": {"x": "2"}}
    assert tron_config._parse_files(files)["a.conf"] == {"node": {"x": "1"}}
