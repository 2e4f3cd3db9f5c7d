"""Real geth and real Lighthouse, deployed in one pod from a spec alone, follow a private network.

The test leaves the metrics of the replica, its logs and those of the network's producer in its folder.
"""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from meshlab.model.profiles.lighthouse import LIGHTHOUSE
from support import needs
from support.clock import until
from support.real_cluster.beacon_replica import (
    DEADLINE_S,
    GETH_IMAGE,
    IN_CHAINS,
    BeaconReplica,
    check_both_clients_serve_new_blocks,
    check_metrics,
    resync_the_consensus_client,
)
from support.real_cluster.images import Image
from support.real_cluster.private_beacon import LighthouseChain
from support.real_cluster.private_chain import build_geth_image

pytestmark = pytest.mark.nightly

SETTINGS = {"consensus-image": "example/lighthouse:test"}
FROM_GENESIS = "Starting from known genesis state"


@pytest.fixture(scope="session")
def lighthouse():
    return Path(needs.find_program("lighthouse") or needs.skip("Lighthouse"))


def check_geth_verifies_the_blocks(replica):
    """Lighthouse reaches the Engine API with the generated secret, and counts geth's verdicts as the alerts expect."""

    def is_verified():
        state = replica.request("beacon", "/eth/v1/node/syncing").get("data", {})
        return state.get("el_offline") is False and state["is_optimistic"] is False

    until(is_verified, "a head that geth has verified", DEADLINE_S, pause_s=2)
    assert re.search(r'(?m)^execution_layer_payload_status{.*status="valid".*} [1-9]', replica.scrape())


def check_the_volume(replica):
    data = replica.volume / "lighthouse/beacon"
    assert all((data / name).stat().st_uid != 0 for name in ("chain_db", "freezer_db", "blobs_db"))
    assert not list(data.rglob("beacon.log*"))


def restart_on_the_data(replica):
    head = replica.request("beacon", "/eth/v1/beacon/headers/head")["data"]["header"]["message"]
    peer_id = replica.request("beacon", "/eth/v1/node/identity")["data"]["peer_id"]
    assert not any(status["restartCount"] for status in replica.get_statuses().values())
    pod = ("pod/ethereum-0", IN_CHAINS)
    with ThreadPoolExecutor() as pool:
        follow = pool.submit(replica.cluster.kubectl, "logs", *pod, "--container=consensus", "--follow")
        check_both_clients_serve_new_blocks(replica)
        replica.cluster.kubectl("delete", *pod)
    (replica.folder / "first-consensus.log").write_text(follow.result())
    assert FROM_GENESIS in follow.result() and "Saved beacon chain to disk" in follow.result()
    check_both_clients_serve_new_blocks(replica)
    log = replica.save_logs("restarted")["consensus"]
    assert FROM_GENESIS not in log
    assert int(re.search(r"Beacon chain initialized .*head_slot: (\d+)", log)[1]) >= int(head["slot"]) > 0
    assert replica.request("beacon", "/eth/v1/node/identity")["data"]["peer_id"] == peer_id


def test_geth_and_lighthouse_follow_a_private_network_and_restart(geth, lighthouse, real_cluster, tmp_path):
    node = real_cluster.nodes["w-1"]
    node.load_image(build_geth_image(geth), GETH_IMAGE)
    node.load_image(Image({"/usr/local/bin/lighthouse": lighthouse}), SETTINGS["consensus-image"])
    with (
        LighthouseChain(geth, lighthouse, real_cluster, tmp_path).run() as chain,
        BeaconReplica(real_cluster, chain, LIGHTHOUSE, tmp_path, SETTINGS).deploy() as replica,
    ):
        check_both_clients_serve_new_blocks(replica)
        check_geth_verifies_the_blocks(replica)
        check_metrics(replica)
        check_the_volume(replica)
        restart_on_the_data(replica)
        assert FROM_GENESIS in resync_the_consensus_client(replica)
        check_both_clients_serve_new_blocks(replica)
