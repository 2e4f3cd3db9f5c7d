"""`advise` agrees with `fail` about the chains, and its list options can be repeated."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.commands.cli import app


def run_json(*arguments):
    result = CliRunner().invoke(app, [*arguments, "--json"])
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout) | {"elapsed_s": None}


def summarize(advice):
    return [(item.unavailable, item.degraded) for item in advice.workloads]


def test_a_lost_replica_protects_the_last_one():
    advice = meshlab.load("hardened").advise("worker-2")
    assert summarize(advice) == [((), ("ethereum",))]
    assert advice.last_replicas == {"ethereum": "worker-5"}
    assert [contact.at_once for contact in advice.contacts] == [False]


def test_an_unready_replica_counts_as_lost():
    topology = meshlab.load("hardened").topology
    ethereum = replace(topology.workload("ethereum"), not_ready=("worker-5",))
    cluster = meshlab.load(topology.with_component(ethereum))
    assert summarize(cluster.advise()) == [((), ("ethereum",))]
    assert cluster.advise().last_replicas == {"ethereum": "worker-2"}
    assert summarize(cluster.advise("worker-2")) == [(("ethereum",), ())]


def test_an_overloaded_survivor_pages():
    cluster = meshlab.load("hardened")
    cluster = cluster.update("ethereum", requests_per_second=5000, max_requests_per_second=4000)
    assert [contact.at_once for contact in cluster.advise("worker-2").contacts] == [True]


def test_an_unavailable_chain_pages():
    advice = meshlab.load("hardened").advise("worker-2", "worker-5")
    assert summarize(advice) == [(("ethereum",), ())]
    assert advice.last_replicas == {}
    assert [contact.at_once for contact in advice.contacts] == [True]


def test_replacing_the_machine_ends_the_advice():
    cluster = meshlab.load("hardened").add_machine("spare", like="worker-2")
    advice = cluster.update("ethereum", machines=["spare", "worker-5"]).advise("worker-2")
    assert (advice.workloads, advice.last_replicas) == ((), {})


@pytest.mark.parametrize(
    ("command", "option", "values"),
    [
        ("advise", "--down", ("master-1", "master-2")),
        ("advise", "--state", ("master-1=sealed", "master-2=nospace")),
        ("latency --request=etcd-put", "--without", ("master-1", "master-2")),
        ("review", "--to", ("kubernetes=1.37", "talos=1.14")),
    ],
)
def test_a_repeated_option_equals_a_list(command, option, values):
    first, second = values
    repeated = run_json(*command.split(), "hardened", option, first, option, second)
    assert repeated == run_json(*command.split(), "hardened", option, f"{first},{second}")
    assert repeated != run_json(*command.split(), "hardened", option, second)


def test_an_auto_unsealed_vault_gets_its_own_commands():
    [vault] = [group for group in meshlab.load("hardened").advise("vault").groups if group.group == "vault"]
    steps = " ".join(vault.actions[0].steps)
    assert "vault status" in steps and "etcd" not in steps


@pytest.mark.parametrize("retries", [0, 3])
def test_load_must_be_shed_if_retries_outlast_the_repair(retries):
    cluster = meshlab.load("hardened").update(
        "ethereum", requests_per_second=5000, max_requests_per_second=4000, request_retries=retries
    )
    notes = cluster.update("ethereum", request_timeout="2s").advise("worker-2").notes
    assert any("shed load" in note for note in notes) == bool(retries)


def test_a_lost_uplink_is_restored_rather_than_upgraded():
    cluster = meshlab.load("hardened").update("isp-b", bandwidth="2Gbps")
    cluster = cluster.update("ethereum", requests_per_second=3000, max_requests_per_second=4000)
    expose = {"type": "NodePort", "sources": ["192.0.2.0/24"]}
    advice = cluster.update("ethereum", response_size="100kB", expose=expose).advise("isp-a")
    assert advice.workloads[0].remedy == "restore isp-a"
    assert [contact.who for contact in advice.contacts] == ["the network operator"]


def test_a_lost_site_is_restored_rather_than_its_nodes():
    assert meshlab.load("hardened").advise("dc-1").workloads[0].remedy == "restore dc-1"


def test_a_lost_omni_is_in_the_title_and_has_a_next_step():
    advice = meshlab.load("hardened").advise("omni")
    assert "kubectl" in advice.title and advice.notes[0].startswith("Next: restore Omni")
