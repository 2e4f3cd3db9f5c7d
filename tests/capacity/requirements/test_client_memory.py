"""Each container of a replica is judged against the needs of its own client."""

from __future__ import annotations

import re

import pytest

import meshlab
from meshlab.model import InputError
from meshlab.model.chains.replicas import list_containers

GIB = 2**30


@pytest.fixture(scope="module")
def hardened():
    return meshlab.load("hardened")


def list_limits(cluster):
    return [item.memory_limit / GIB for item in list_containers(cluster.topology.workload("ethereum"))]


def list_findings(cluster, rule):
    return [finding for finding in cluster.review() if finding.rule == rule]


def is_flagged(cluster):
    in_review = any(finding.rule == "chain-client-memory" for finding in cluster.review())
    misfits = cluster.capacity(samples=100).to_dict()["does_not_fit"]
    assert in_review == (("worker-2", "memory") in {(row["machine"], row["resource"]) for row in misfits})
    return in_review


@pytest.mark.parametrize(
    ("fields", "limits"),
    [
        ({"memory": "22GiB"}, [8, 14]),
        ({"memory": "44GiB", "chain_network": "hoodi"}, [25.8, 18.2]),
        ({"image": "ghcr.io/paradigmxyz/reth:v2.5.1"}, [29.8, 18.2]),
        ({"memory": "24GiB"}, [8, 16]),
        ({"consensus_image": "chainsafe/lodestar:v1.51.0", "consensus_client": "lodestar"}, [32.4, 15.6]),
        ({"memory": "34GiB", "args": {"--cache": 16384}}, [20, 14]),
        ({"consensus_memory_share": "50%"}, [24, 24]),
    ],
)
def test_the_split_follows_the_needs_or_the_spec(hardened, fields, limits):
    cluster = hardened.update("ethereum", **fields)
    assert list_limits(cluster) == pytest.approx(limits, abs=0.001)
    assert not is_flagged(cluster)


def test_hardened_gives_each_client_enough(hardened):
    assert sum(list_limits(hardened)) == 48
    assert not is_flagged(hardened)


@pytest.mark.parametrize("fields", [{"memory": "12GiB"}, {"consensus_memory_share": "25%"}])
def test_the_order_gives_each_client_its_minimum(hardened, fields):
    cluster = hardened.update("ethereum", **fields)
    assert is_flagged(cluster)
    fixed = cluster.size_workers().fixed
    geth, lighthouse = list_limits(fixed)
    assert geth >= 8 and lighthouse >= 14
    assert not is_flagged(fixed)


@pytest.mark.parametrize("fields", [{"memory": "18GiB"}, {"consensus_memory_share": "25%"}])
def test_the_advice_of_the_review_lasts_as_long_as_the_capacity_plan(hardened, fields):
    cluster = hardened.update("ethereum", **fields)
    [finding] = [item for item in cluster.review() if item.rule == "chain-client-memory"]
    remedies = re.findall(r"`([a-z-]+)` to (\d+(?:GiB|%))", finding.fix)
    assert remedies
    for key, value in remedies:
        fixed = cluster.update("ethereum", **{key.replace("-", "_"): value})
        assert not is_flagged(fixed)
        assert fixed.capacity(samples=100).title == hardened.capacity(samples=100).title


def test_a_measured_need_changes_the_verdict_but_not_the_pod(hardened):
    row = {"workload": "ethereum/execution", "quantity": "memory", "least": 32, "unit": "GiB"}
    cluster = meshlab.load(hardened.to_dict() | {"requirements": [row]})
    assert list_limits(cluster) == list_limits(hardened)
    assert is_flagged(cluster)


@pytest.mark.parametrize("least", [20, 40])
def test_a_consensus_need_above_the_default_size_gets_a_share(hardened, least):
    row = {"workload": "ethereum/consensus", "quantity": "memory", "least": least, "unit": "GiB"}
    cluster = meshlab.load(hardened.to_dict() | {"requirements": [row]})
    [finding] = list_findings(cluster, "chain-client-memory")
    remedies = re.findall(r"`([a-z-]+)` to (\d+(?:GiB|%))", finding.fix)
    fixed = cluster.update("ethereum", **{key.replace("-", "_"): value for key, value in remedies})
    assert not list_findings(fixed, "chain-client-memory")


@pytest.mark.parametrize(
    "fields", [{"memory": "48GiB"}, {"memory": "34GiB"}, {"consensus_memory_share": "50%"}]
)
def test_each_remedy_for_a_cut_cache_works(hardened, fields):
    cluster = hardened.update("ethereum", args={"--cache": 16384}, **fields)
    [finding] = list_findings(cluster, "chain-cache-cut")
    cache, memory = re.search(r"--cache to (\d+).*`memory` to (\d+GiB)", finding.fix).groups()
    for remedy, size_mib in (({"args": {"--cache": cache}}, int(cache)), ({"memory": memory}, 16384)):
        fixed = cluster.update("ethereum", **remedy)
        assert list_limits(fixed)[0] * 1024 // 3 >= size_mib
        assert not list_findings(fixed, "chain-cache-cut")


@pytest.mark.parametrize(("workload", "share"), [("ethereum", "100%"), ("ethereum", "1%"), ("tron", "50%")])
def test_a_share_needs_two_clients_that_both_get_memory(hardened, workload, share):
    with pytest.raises(InputError, match="consensus-memory-share"):
        hardened.update(workload, consensus_memory_share=share)
