"""Real geth and real Lodestar, deployed in one pod from a spec alone, follow a private network.

The test leaves the logs of the replica and of the network's producer in its folder.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

from meshlab.model.profiles.lodestar import LODESTAR
from support import needs
from support.clock import until
from support.real_cluster import programs
from support.real_cluster.beacon_replica import (
    DEADLINE_S,
    GETH_IMAGE,
    IN_CHAINS,
    BeaconReplica,
    check_both_clients_serve_new_blocks,
    check_metrics,
    resync_the_consensus_client,
)
from support.real_cluster.private_beacon import PEER_PORT, LodestarChain, build_lodestar_image
from support.real_cluster.private_chain import build_geth_image

pytestmark = pytest.mark.nightly

SETTINGS = {
    "consensus-image": "example/lodestar:test",
    "consensus-args": {"--nat": False},  # Lodestar has this option since 1.8.
    "grace-period": "30s",  # Lodestar 1.5.1 can hang while it stops.
}


@pytest.fixture(scope="session")
def lodestar():
    return Path(os.environ.get("MESHLAB_LODESTAR") or needs.skip("Lodestar"))


def check_the_admin_api_is_off(replica):
    url = f"http://{replica.get_pod()['status']['podIP']}:{LODESTAR.port}/eth/v1/lodestar/peers"
    assert programs.run("curl", "-s", "-o/dev/null", "-w%{http_code}", url) == "404"


def cut_off(replica):
    """Only the consensus client loses its peer. Both clients keep running, and geth's head grows old."""
    with replica.cluster.drop_port(PEER_PORT):
        until(lambda: not replica.is_in_service(), "the replica to leave its Service", DEADLINE_S, pause_s=2)
        until(lambda: not replica.fetch_block("latest"), "the Service to refuse requests", pause_s=2)
        statuses = replica.get_statuses()
        assert not statuses["ethereum"]["ready"]
        assert all(status["started"] and not status["restartCount"] for status in statuses.values())


def test_geth_and_lodestar_follow_a_private_network(geth, lodestar, real_cluster, tmp_path):
    real_cluster.nodes["w-1"].load_image(build_geth_image(geth), GETH_IMAGE)
    real_cluster.nodes["w-1"].load_image(build_lodestar_image(lodestar), SETTINGS["consensus-image"])
    with (
        LodestarChain(geth, lodestar, real_cluster, tmp_path).run() as chain,
        BeaconReplica(real_cluster, chain, LODESTAR, tmp_path, SETTINGS).deploy() as replica,
    ):
        check_both_clients_serve_new_blocks(replica)
        check_metrics(replica)
        check_the_admin_api_is_off(replica)
        cut_off(replica)
        # The new pod must not get this Service's variables, which Lodestar would take for options.
        real_cluster.kubectl("create", "service", "clusterip", "lodestar", "--tcp=80", IN_CHAINS)
        log = resync_the_consensus_client(replica)
        assert re.search(r"Initializing beacon from .* checkpoint state slot=0,", log)
        check_both_clients_serve_new_blocks(replica)
