"""What a spec can ask of Agave, and the arguments that result."""

from __future__ import annotations

import json
import os
import subprocess
import time

import pytest

import meshlab
from meshlab.base.parsing.table import parse_table
from meshlab.emulate.pods.command_validation import check_arguments, check_command
from meshlab.model import InputError
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.chains.settings import UnsupportedChainSettings
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.options import parse_options
from meshlab.provision.manifests.chains import build_stateful_set

GENESIS_HASH = "G" * 43
PRIVATE = {"--entrypoint": "10.1.0.9:8001", "--expected-genesis-hash": GENESIS_HASH}
DEPLOYMENT = CHAINS["solana"].deployment


@pytest.fixture
def deploy(tmp_path):
    def deploy(network="mainnet", args=(), **keys):
        workload = {"name": "solana", "role": "solana", "machines": ["m"], "storage": "1TB"}
        workload |= {"image": "example/docker-agave:v4.4.0", "chain-network": network, "args": dict(args)}
        spec = {"meshlab": "v1", "name": "c", "workloads": [workload | keys]}
        spec["sites"] = [{"name": "s", "network": "10.1.0.0/24"}]
        spec["machines"] = [{"name": "m", "role": "control-plane", "site": "s", "address": "10.1.0.5"}]
        (tmp_path / "cluster.yaml").write_text(json.dumps(spec))
        cluster = meshlab.load(tmp_path / "cluster.yaml")
        [replica] = list_replicas(cluster.topology, cluster["solana"])
        assert check_arguments("agave-validator", replica.arguments["solana"]) is None
        return replica

    return deploy


def get_options(replica):
    return parse_options(replica.arguments["solana"])


@pytest.mark.parametrize(
    ("network", "cluster", "genesis"),
    [("mainnet", "mainnet-beta", "5eykt"), ("testnet", "testnet", "4uhcV"), ("devnet", "devnet", "EtWTR")],
)
def test_a_public_network_has_its_own_peers_and_genesis(deploy, network, cluster, genesis):
    options = get_options(deploy(network))
    assert {entry.split(".")[1] for entry in options["--entrypoint"]} == {cluster}
    assert options["--expected-genesis-hash"].startswith(genesis)
    assert options["--known-validator"] and not options.keys() & {"--only-known-rpc", "--allow-private-addr"}


def test_a_private_network_has_nothing_public(deploy):
    replica = deploy("private", PRIVATE)
    options = get_options(replica)
    assert PRIVATE.items() <= options.items() and options["--allow-private-addr"]
    assert not options.keys() & {"--known-validator", "--only-known-rpc"}
    assert replica.configuration.network_id == GENESIS_HASH


@pytest.mark.parametrize(
    ("network", "args", "remedy"),
    [
        ("private", {}, "--entrypoint"),
        ("private", PRIVATE | {"--entrypoint": "10.1.0.9"}, "--entrypoint"),
        ("private", PRIVATE | {"--expected-genesis-hash": False}, "--expected-genesis-hash"),
        ("private", PRIVATE | {"--expected-genesis-hash": "0x" + "a" * 40}, "--expected-genesis-hash"),
        (
            "private",
            PRIVATE | {"--expected-genesis-hash": [GENESIS_HASH, "H" * 43]},
            "--expected-genesis-hash",
        ),
        ("mainnet", {"--entrypoint": False}, "--entrypoint"),
        ("devnet", PRIVATE, "chain-network: private"),
        ("devnet", {"--expected-genesis-hash": False}, "chain-network: private"),
        ("sepolia", {}, "chain-network"),
        ("private", PRIVATE | {"--only-known-rpc": True}, "--known-validator"),
    ],
)
def test_a_node_that_could_not_join_its_network_is_refused(deploy, network, args, remedy):
    with pytest.raises(UnsupportedChainSettings, match=remedy):
        deploy(network, args)


def test_a_voting_validator_is_refused(deploy):
    with pytest.raises(UnsupportedChainSettings, match="mode: rpc"):
        deploy(mode="validator")
    for args in ({"--no-voting": False}, {"--vote-account": "K" * 43}):
        with pytest.raises(InputError, match="voting"):
            deploy(args=args)


def test_no_alias_gets_around_a_default_or_a_reserved_option(deploy):
    reserved, defaults = DEPLOYMENT.containers[0].reserved_options.keys(), get_options(deploy()).keys()
    rows = parse_table(read_bundled_csv("programs.csv"), "programs.csv").rows
    spellings = [row["option"].split() for row in rows if row["program"] == "agave-validator"]
    for name, *aliases in spellings:
        assert set(aliases) <= reserved or name not in reserved | defaults
    assert reserved - {name for names in spellings for name in names} == {"-h", "--help", "-V", "--version"}


FULL, INCREMENTAL = "snapshot-100-H.tar.zst", "incremental-snapshot-100-300-H.tar.zst"
SKIPS = ["--no-genesis-fetch", "--no-snapshot-fetch"]
RESTART = {"data/genesis.bin": 900, f"data/remote/{FULL}": 300, f"data/{INCREMENTAL}": 20}


@pytest.mark.parametrize(
    ("minutes_by_file", "keys", "added"),
    [
        ({}, {}, []),
        (RESTART, {}, SKIPS),
        ({"data/genesis.bin": 900, f"data/{FULL}": 5}, {}, SKIPS),
        (RESTART | {f"data/{INCREMENTAL}": 40}, {}, []),
        (RESTART, {"args": {"--maximum-local-snapshot-age": 2500}}, []),
        (RESTART, {"args": {"--no-genesis-fetch": True}}, SKIPS[1:]),
        ({f"data/{FULL}": 5}, {}, []),
        ({"data/genesis.bin": 5, f"data/{INCREMENTAL}": 5, f"data/remote/tmp-{FULL}": 0}, {}, []),
        (RESTART, {"args": {"--full-snapshot-archive-path": "/data/full"}}, []),
        (
            {"data/genesis.bin": 900, f"volumes/snapshots/{FULL}": 5},
            {"extra-volumes": [{"name": "snapshots", "size": "1TB"}]},
            SKIPS,
        ),
    ],
)
def test_only_a_start_from_recent_local_data_skips_the_search_for_peers(
    deploy, tmp_path, minutes_by_file, keys, added
):
    for name, minutes in minutes_by_file.items():
        (path := tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text("content")
        os.utime(path, (time.time() - 60 * minutes,) * 2)
    (program := tmp_path / "agave-validator").write_text('#!/bin/sh\nprintf "%s\\n" "$@" >&2\n')
    program.chmod(0o755)
    [container] = build_stateful_set(deploy(**keys))["spec"]["template"]["spec"]["containers"]
    args = [f"{tmp_path}{word}" if word.startswith("/") else word for word in container["args"]]
    environment = {"PATH": f"{tmp_path}:{os.defpath}"}
    result = subprocess.run(
        [*container["command"], *args], env=environment, capture_output=True, text=True, check=True
    )
    assert result.stderr.splitlines() == [*args, *added]
    assert check_arguments("agave-validator", [*args, *added]) is None


def test_the_emulator_checks_the_arguments_behind_the_start_script(deploy):
    replica = deploy(image="example/agave:v4.4.0")
    [container] = build_stateful_set(replica)["spec"]["template"]["spec"]["containers"]
    assert check_command(container) is None
    assert check_command(container | {"args": [*container["args"], "--unknown"]}).status == 1


def test_a_default_that_agave_would_then_reject_is_dropped(deploy):
    args, dropped = {"--limit-ledger-size": 50_000_000}, "--limit-blockstore-size"
    assert dropped in get_options(deploy()) and dropped not in get_options(deploy(args=args))


@pytest.mark.parametrize(
    ("tag", "option"),
    [
        ("v4.2.2", "--limit-ledger-size"),
        ("v4.3.0", "--limit-blockstore-size"),
        ("own", "--limit-blockstore-size"),
    ],
)
def test_the_ledger_is_limited_with_the_option_of_that_version(deploy, tag, option):
    options = get_options(deploy(image=f"example/agave:{tag}"))
    assert [name for name in options if name.startswith("--limit-")] == [option]


def test_the_node_serves_history_and_subscriptions_without_root(deploy):
    replica = deploy(args={"--account-index": ["program-id", "spl-token-owner"]})
    assert get_options(replica)["--enable-rpc-transaction-history"]
    assert [(api.scheme, api.port) for api in replica.endpoints] == [("http", 8899), ("ws", 8900)]
    assert build_stateful_set(replica)["spec"]["template"]["spec"]["securityContext"]["runAsNonRoot"]


def test_the_user_gets_the_files_that_root_has_left(deploy):
    def list_init_commands(**keys):
        pod = build_stateful_set(deploy(**keys))["spec"]["template"]["spec"]
        return [container["command"] for container in pod["initContainers"]]

    [command] = list_init_commands(**{"extra-volumes": [{"name": "accounts", "size": "1TB"}]})
    assert command[:4] == ["chown", "-hR", "1000", "/data"] and "accounts" in command[4] and len(command) == 5
    assert list_init_commands(**{"run-as-user": 0}) == []


def test_the_kernel_limit_on_open_files_is_not_lowered():
    assert "fs.nr_open" not in {*DEPLOYMENT.required_sysctls, *DEPLOYMENT.recommended_sysctls}
