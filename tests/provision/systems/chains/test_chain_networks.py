"""A replica's data stays on its network, and a replica of another network is never taken for a copy of it."""

from __future__ import annotations

import json

import pytest

import meshlab
from fakes.chain_objects import deploy, list_objects, own, plan_chains, plan_resync
from meshlab.provision.manifests.chains import NETWORK_ANNOTATION
from meshlab.provision.plan.builder import CannotPlan


@pytest.fixture(scope="module")
def mainnet():
    return meshlab.load("hardened").add_machine("worker-7", like="worker-5")


@pytest.fixture(scope="module")
def sepolia(mainnet):
    return mainnet.update("ethereum", chain_network="sepolia")


def test_existing_data_cannot_change_its_network(mainnet, sepolia):
    for before, after in ((mainnet, sepolia), (sepolia, mainnet)):
        with pytest.raises(CannotPlan, match=r"--resync ethereum@worker-2.*--resync ethereum@worker-5"):
            plan_chains(after.topology, deploy(before.topology))


def test_a_replica_of_an_earlier_release_has_mainnet_data(sepolia):
    """Release 0.4.0 deployed mainnet whatever the spec said."""
    objects = list_objects(sepolia.topology)
    for item in objects:
        item["metadata"].get("annotations", {}).pop(NETWORK_ANNOTATION, None)
    with pytest.raises(CannotPlan):
        plan_chains(sepolia.topology, own(objects))


def test_two_private_networks_differ(mainnet, tmp_path):
    genesis = tmp_path / "genesis.json"
    private = mainnet.update("ethereum", chain_network="private", files=[genesis])

    def write_genesis(**config):
        config |= {"terminalTotalDifficulty": 0}
        genesis.write_text(
            json.dumps({"config": config, "difficulty": "0", "gasLimit": "30000000", "alloc": {}})
        )

    write_genesis(chainId=1337)
    running = deploy(private.topology)
    write_genesis(chainId=1337, shanghaiTime=2_000_000_000)
    assert plan_chains(private.topology, running)["kubernetes/ethereum-0-statefulset"].settings["outage"]
    write_genesis(chainId=1338)
    with pytest.raises(CannotPlan):
        plan_chains(private.topology, running)


def test_the_resyncs_that_the_refusal_advises_change_the_network(mainnet, sepolia):
    objects = list_objects(mainnet.topology)
    for number, machine in enumerate(("worker-2", "worker-5")):
        plan = plan_resync(sepolia, own(objects), machine)
        start = plan[f"kubernetes/ethereum-{number}-statefulset"]
        assert f"chains/erase-ethereum-{number}" in plan.ancestors(start.id)
        assert "ethereum:last-copy" in {loss.name for loss in plan.losses}
        if number == 0:  # Otherwise the Service would have both networks.
            assert "chains/stop-ethereum-1" in plan.ancestors(start.id)
        objects.append(start.settings["manifest"])
    assert not plan_chains(sepolia.topology, own(objects)).losses


def test_a_plain_resync_keeps_the_pod_and_needs_a_spare(mainnet):
    plan = plan_resync(mainnet, deploy(mainnet.topology), "worker-2")
    assert plan["chains/start-ethereum-0"].settings["count"] == 1
    assert plan["chains/erase-ethereum-0"].settings["spares"] == ["ethereum-1"]
    assert [loss.name for loss in plan.losses] == ["chains/data-ethereum-0-0"]


def test_a_replica_of_another_network_is_no_spare_and_no_copy(mainnet):
    single = mainnet.update("ethereum", machines=["worker-2"], replicas=1, replica_names={})
    both = single.add_workload("test", like="ethereum", machines=["worker-7"], chain_network="sepolia")
    running = deploy(both.topology)
    moved = single.update("ethereum", machines=["worker-7"], chain_network="sepolia")
    for plan in (
        plan_resync(both, running, "worker-2"),
        plan_chains(both.remove("ethereum").topology, running),
        plan_chains(moved.topology, deploy(single.topology)),
    ):
        assert "ethereum:last-copy" in {loss.name for loss in plan.losses}
