"""The options of geth and Lighthouse for each network and mode."""

from __future__ import annotations

import json
import subprocess
import tomllib

import pytest

import meshlab
from meshlab.emulate.pods.command_validation import check_arguments
from meshlab.model import MeshlabError, Workload
from meshlab.model.chains.settings import UnsupportedChainSettings, configure_node
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.options import parse_options
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.notices import format_approval_notices
from support import needs
from support.real_cluster import beacon_genesis

DEPLOYMENT = CHAINS["ethereum"].deployment
GENESIS = {
    "config": {"chainId": 1337, "terminalTotalDifficulty": 0},
    "difficulty": "0",
    "gasLimit": "30000000",
    "alloc": {},
}
ENODE = f"enode://{'ab' * 64}@10.0.0.9:30303"
URL, FROM_GENESIS = "--checkpoint-sync-url", "--allow-insecure-genesis-sync"
NODES = [
    (network, mode)
    for network in DEPLOYMENT.networks
    for mode in DEPLOYMENT.modes
    if (network, mode) != ("private", "expiry")
]


@pytest.fixture
def configure(tmp_path):
    def configure(network="", mode="", args=(), consensus_args=(), *, address="", files=None, **fields):
        if files is None:
            files = {"genesis.json": json.dumps(GENESIS)} if network == "private" else {}
        for name, text in files.items():
            (tmp_path / name).write_text(text)
        workload = Workload(
            name="node",
            role="ethereum",
            image=fields.pop("image", "ethereum/client-go:v1.17.12"),
            chain_network=network,
            mode=mode,
            args=tuple(dict(args).items()),
            consensus_args=tuple(dict(consensus_args).items()),
            files=tuple(files),
            **fields,
        )
        return configure_node(workload, tmp_path, address)

    return configure


def get_options(node):
    return parse_options(node.arguments["ethereum"]), parse_options(node.arguments["consensus"])


@pytest.mark.parametrize("network", ["mainnet", "sepolia", "hoodi"])
def test_both_clients_join_the_public_network(configure, network):
    geth, lighthouse = get_options(configure(network))
    assert {"--mainnet", "--sepolia", "--hoodi"} & geth.keys() == {f"--{network}"}
    assert lighthouse["--network"] == network and network in lighthouse[URL]
    assert FROM_GENESIS not in lighthouse


@pytest.mark.parametrize(("network", "mode"), NODES)
def test_the_clients_know_every_option(configure, network, mode):
    node = configure(network, mode, {"--cache": "8192", "--maxpeers": "9", "--config": "/config/geth.toml"})
    assert check_arguments("geth", node.arguments["ethereum"]) is None
    assert check_arguments("lighthouse", node.arguments["consensus"]) is None


@pytest.mark.parametrize(
    ("stated", "expected"),
    [
        ({URL: "https://checkpoint.example"}, URL),
        ({URL: False}, FROM_GENESIS),
        ({FROM_GENESIS: True}, FROM_GENESIS),
        ({"--checkpoint-state": "/config/state.ssz"}, "--checkpoint-state"),
    ],
)
@pytest.mark.parametrize("network", ["hoodi", "private"])
def test_lighthouse_gets_one_source_for_its_first_state(configure, network, stated, expected):
    _, lighthouse = get_options(configure(network, consensus_args=stated))
    sources = {key: lighthouse[key] for key in (URL, FROM_GENESIS, "--checkpoint-state") if key in lighthouse}
    assert sources == {expected: stated.get(expected, True)}
    assert ("--ignore-ws-check" in lighthouse) is (expected == FROM_GENESIS)


@pytest.mark.parametrize(("tag", "has_option"), [("v8.1.3", False), ("v8.2.0", True), ("own", True)])
def test_only_a_lighthouse_with_the_weak_subjectivity_check_skips_it(configure, tag, has_option):
    _, lighthouse = get_options(configure("private", consensus_image=f"sigp/lighthouse:{tag}"))
    assert ("--ignore-ws-check" in lighthouse) is has_option


def test_a_private_network_has_no_public_default(configure):
    node = configure("private")
    geth, lighthouse = get_options(node)
    assert (geth["--bootnodes"], geth["--discovery.dns"], geth["--networkid"]) == ("", "", "1337")
    assert geth["--nat"] == f"extip:{lighthouse['--enr-address']}" == "extip:$(HOST_IP)"
    assert lighthouse["--testnet-dir"] == "/config" and not {"--network", URL} & lighthouse.keys()


def test_notes_name_what_a_private_network_lacks_until_it_is_supplied(configure):
    genesis = json.dumps({"config": GENESIS["config"]})
    notes = " ".join(configure("private", files={"genesis.json": genesis}).notes)
    for missing in ("gasLimit", "config.yaml", "genesis.ssz", "--bootnodes", "--boot-nodes"):
        assert missing in notes
    files = {"genesis.json": json.dumps(GENESIS), "config.yaml": "-", "genesis.ssz": "-"}
    assert (
        configure("private", "", {"--bootnodes": ENODE}, {"--boot-nodes": "enr:-"}, files=files).notes == ()
    )


@pytest.mark.parametrize(("name", "is_read"), [("bootstrap_nodes.yaml", True), ("boot_enr.yaml", False)])
def test_only_the_boot_file_that_lighthouse_reads_ends_the_note(configure, name, is_read):
    files = {"genesis.json": json.dumps(GENESIS), "config.yaml": "-", "genesis.ssz": "-", name: "- enr:-"}
    assert (configure("private", "", {"--bootnodes": ENODE}, files=files).notes == ()) == is_read


def test_a_plan_shows_the_notes(tmp_path):
    (tmp_path / "genesis.json").write_text(json.dumps(GENESIS))
    cluster = meshlab.reference().update(
        "ethereum", chain_network="private", files=[str(tmp_path / "genesis.json")]
    )
    plan = plan_bringup(cluster, meshlab.Target("here", tmp_path), compare_live=False)
    assert any("genesis.ssz" in notice for notice in format_approval_notices(plan, cluster.topology))


def test_a_new_fork_keeps_a_private_network_and_a_new_first_block_does_not(configure):
    with_fork = GENESIS | {"config": GENESIS["config"] | {"pragueTime": 5}}
    first, forked, other = (
        configure("private", files={"genesis.json": json.dumps(genesis)}).network_id
        for genesis in (GENESIS, with_fork, GENESIS | {"timestamp": "0x1"})
    )
    assert first == forked != other


def test_clients_advertise_a_public_address_or_discover_it(configure):
    geth, lighthouse = get_options(configure(address="203.0.113.7"))
    assert (geth["--nat"], lighthouse["--enr-address"]) == ("extip:203.0.113.7", "203.0.113.7")
    geth, lighthouse = get_options(configure())
    assert geth["--nat"] == "stun" and "--enr-address" not in lighthouse


@pytest.mark.parametrize(
    ("network", "mode", "expected"),
    [
        ("mainnet", "full", {}),
        ("mainnet", "archive", {"--gcmode": "archive", "--syncmode": "full", "--history.state": "0"}),
        ("mainnet", "expiry", {"--history.chain": "postmerge"}),
        ("hoodi", "expiry", {"--history.chain": "postprague"}),
    ],
)
def test_the_mode_selects_the_history(configure, network, mode, expected):
    geth, _ = get_options(configure(network, mode))
    assert {key: geth[key] for key in geth if key.endswith("mode") or "history" in key} == expected


def test_websocket_can_be_turned_off(configure):
    assert [api.port for api in configure().endpoints] == [8545, 8546, 5052]
    assert [api.port for api in configure(args={"--ws": False}).endpoints] == [8545, 5052]


@pytest.mark.parametrize("option", ["--http.api", "--ws.api", "-http.api"])
@pytest.mark.parametrize(
    "value",
    ["admin", "eth, debug", "personal", "miner", "engine", ("eth", "admin"), "", " ,", True, False, ()],
)
def test_no_namespace_list_opens_an_admin_api(configure, option, value):
    with pytest.raises(UnsupportedChainSettings, match=option):
        configure(args={option: value})
    assert configure(args={option: "eth, txpool"})


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        ({"network": "private", "files": {}}, "genesis.json"),
        ({"network": "private", "files": {"genesis.json": "{"}}, "genesis.json"),
        ({"network": "private", "files": {"genesis.json": "[]"}}, "genesis.json"),
        ({"network": "private", "files": {"genesis.json": '{"config": {"chainId": "1"}}'}}, "chainId"),
        ({"network": "private", "args": {"--bootnodes": False}}, "--bootnodes"),
        ({"network": "private", "files": {"genesis.json": '{"config": {"clique": {}}}'}}, "terminalTotal"),
        ({"network": "private", "image": "ethereum/client-go:v1.16.5"}, "1.16.6"),
        ({"network": "private", "image": "ethereum/client-go:v1.13"}, "1.16.6"),
        ({"network": "private", "mode": "expiry"}, "--history.chain"),
        ({"network": "holesky"}, "holesky"),
        ({"args": {"--networkid": "5"}}, "--networkid"),
        ({"consensus_args": {URL: "https://checkpoint.example", FROM_GENESIS: True}}, FROM_GENESIS),
    ],
)
def test_settings_that_cannot_work_are_refused(configure, settings, named):
    with pytest.raises(UnsupportedChainSettings, match=named):
        configure(**settings)


@pytest.mark.parametrize("image", ["client-go:v1.16.6", "client-go:v1.16", "client-go:stable", "ours:v1.0.0"])
def test_a_private_network_accepts_a_geth_that_may_have_the_genesis_option(configure, image):
    assert "--override.genesis" in parse_options(configure("private", image=image).arguments["ethereum"])


@pytest.mark.parametrize(
    ("key", "option"),
    [("args", "--sepolia"), ("args", "-datadir"), ("args", "--authrpc.addr"), ("consensus_args", "-t")],
)
def test_reserved_options_are_refused(key, option):
    with pytest.raises(MeshlabError, match=option):
        meshlab.reference().update("ethereum", **{key: {option: "x"}})


def move_paths(arguments, folder):
    paths = {"/data/": f"{folder}/", "/jwt/": f"{folder}/", "/config": str(folder)}
    for old, new in paths.items():
        arguments = [new + word.removeprefix(old) if word.startswith(old) else word for word in arguments]
    return arguments


@pytest.mark.vendor
@pytest.mark.parametrize(("network", "mode"), NODES)
def test_the_real_geth_prefers_the_options_to_a_config_file(configure, tmp_path, network, mode):
    geth = needs.find_program("geth") or needs.skip("geth")
    stated = '[Node]\nHTTPModules = []\nWSModules = ["admin"]\nAuthAddr = "0.0.0.0"\nAuthPort = 8546\n'
    (tmp_path / "geth.toml").write_text(stated)
    node = configure(network, mode, {"--config": "/config/geth.toml"}, address="203.0.113.7")
    command = [geth, *move_paths(node.arguments["ethereum"], tmp_path), "dumpconfig"]
    config = tomllib.loads(subprocess.check_output(command, text=True))
    assert config["Node"]["HTTPModules"] == config["Node"]["WSModules"] == ["eth", "net", "web3"]
    assert (config["Node"]["AuthAddr"], config["Node"]["AuthPort"]) == ("127.0.0.1", 8551)
    assert config["Eth"]["NoPruning"] == (mode == "archive")
    peers = config["Node"]["P2P"]
    contacts = (peers["BootstrapNodes"], peers.get("BootstrapNodesV5"), config["Eth"]["EthDiscoveryURLs"])
    assert [bool(addresses) for addresses in contacts] == [network != "private"] * 3


@pytest.mark.vendor
@pytest.mark.parametrize("network", ["mainnet", "sepolia", "private"])
@pytest.mark.parametrize("stated", [{}, {URL: False}], ids=["default", "no-checkpoint"])
def test_the_real_lighthouse_accepts_the_options(configure, tmp_path, network, stated):
    lighthouse = needs.find_program("lighthouse") or needs.skip("Lighthouse")
    node = configure(network, consensus_args=stated, address="203.0.113.7")
    beacon_genesis.write_network(tmp_path, 1337, bytes(32), 0)
    for name, content in node.files.items():
        (tmp_path / name).write_bytes(content)
    arguments = move_paths(node.arguments["consensus"], tmp_path)
    subprocess.run([lighthouse, *arguments, "--immediate-shutdown"], check=True)
