"""The answers of `chains`, `compare`, the promise and `latency` for chains that cannot carry their load."""

from __future__ import annotations

import math
import re
from datetime import date

import pytest

import meshlab
from meshlab import InputError
from meshlab.capacity.explore.dimensions import DIMENSIONS

DAY = date(2027, 1, 1)
DISKS = [
    {"name": "sda", "size": "240GB", "medium": "ssd", "system": True},
    {"name": "nvme0n1", "size": "7.68TB", "medium": "nvme"},
]
WORKER = {"role": "worker", "site": "dc", "cores": 16, "memory": "64GiB", "fails": "1/y", "repair": "4h"}
PAIR = meshlab.load(
    {
        "meshlab": "v1",
        "name": "pair",
        "sites": [{"name": "dc", "place": "datacentre"}],
        "machines": [
            {"name": "cp", "role": "control-plane", "site": "dc"},
            *({"name": name, "disks": DISKS, **WORKER} for name in ("w1", "w2")),
        ],
        "raft-groups": [{"name": "etcd", "engine": "etcd", "voters": ["cp"]}],
        "services": [{"name": "kubernetes-api", "role": "api", "members": ["cp"], "needs": ["etcd"]}],
    }
).add_workload(
    "eth",
    role="ethereum",
    machines=["w1", "w2"],
    cores=8,
    memory="32GiB",
    storage="4TB",
    requests_per_second=500,
    max_requests_per_second=800,
)
UNROUTED = PAIR.add_site("dc2", like="dc").add_link("dc", "dc2", latency="3ms").update("w2", site="dc2")
MANIFEST = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: node}
spec:
  replicas: 2
  template:
    spec:
      containers:
        - {name: node, image: "IMAGE", args: [ARGUMENT], resources: {requests: {cpu: "4", memory: 16Gi}}}
"""


@pytest.mark.parametrize(
    "cluster",
    [
        UNROUTED,
        PAIR.update("w2", disks=[{"name": "sda", "size": "8TB", "medium": "hdd", "system": True}]),
        PAIR.update("eth", not_ready=["w2"]),
    ],
    ids=["unrouted", "stale", "not-ready"],
)
def test_a_replica_that_does_not_serve_is_no_spare(cluster) -> None:
    result = cluster.chains(on=DAY)
    row = result.to_frame().loc["eth"]
    assert (row["load_after_loss"], row["runs_out"].date()) == (math.inf, DAY)
    assert "eth" in result.title and "1 of 2" in repr(result) and "w2" in result.notes[0]
    third = cluster.add_machine("w3", like="w1")
    third = third.update("eth", machines=["w1", "w2", "w3"], not_ready=cluster["eth"].not_ready)
    # The loss of dc is an outage, so only that of one node counts.
    assert third.chains().to_frame().loc["eth", "load_after_loss"] == 500 / 800


def test_a_comparison_says_first_why_a_replica_does_not_serve() -> None:
    comparison = meshlab.compare({"one": PAIR, "two": UNROUTED}, objective=0.999, horizon="1mo", samples=100)
    assert re.match("two: .*w2 cannot reach the control plane", comparison.notes[0])
    assert repr(comparison).count("62 %") == 1


@pytest.mark.parametrize(
    ("machines", "rate", "is_overloaded"),
    [(["w1", "w2"], 1601, True), (["w1", "w2"], 1200, False), (["w1"], 801, True)],
)
def test_titles_open_with_an_overload_that_needs_no_failure(machines, rate, is_overloaded) -> None:
    cluster = PAIR.update("eth", machines=machines, requests_per_second=rate)
    comparison = meshlab.compare({"today": cluster}, objective=0.999, horizon="1mo", samples=100)
    for result in (cluster.chains(), cluster.availability("eth", objective=0.999), comparison):
        assert ("even with" in result.title.lower()) == is_overloaded


def test_the_text_of_a_comparison_has_every_design() -> None:
    cluster = meshlab.load("hardened").update("tron", requests_per_second=500, max_requests_per_second=400)
    labels = ("first design", "second design", "third design")
    text = repr(meshlab.compare(dict.fromkeys(labels, cluster), objective=0.999, horizon="1mo", samples=100))
    assert any(all(label in line for label in labels) for line in text.splitlines()[1:])
    assert text.count("125 %") == 3


@pytest.mark.parametrize("key", ["requests-per-second", "max-requests-per-second", "planned-restarts"])
def test_a_chains_key_on_an_application_is_one_clear_problem(key: str) -> None:
    with pytest.raises(InputError, match=f"`{key}`, which only a chain has") as error:
        PAIR.add_workload("web", **{key: 10})
    assert len(error.value.problems) == 1


def test_a_limit_of_zero_is_refused_and_a_frequency_keeps_its_number() -> None:
    unknown = PAIR.update("eth", max_requests_per_second=None)
    for cluster in (PAIR, unknown):
        with pytest.raises(InputError, match="max-requests-per-second"):
            cluster.update("eth", max_requests_per_second=0)
    assert unknown.update("eth", max_requests_per_second=unknown["eth"].max_requests_per_second) == unknown
    with pytest.raises(InputError, match="12/y"):
        PAIR.update("eth", planned_restarts=12)


@pytest.mark.parametrize(
    ("image", "argument"),
    [("ethereum/client-go:v1.17.12", "--datadir=/d"), ("anzaxyz/agave:v4.4.0", "--ledger=/d")],
)
def test_following_the_note_gives_an_imported_node_its_load(tmp_path, image: str, argument: str) -> None:
    file = tmp_path / "node.yaml"
    file.write_text(MANIFEST.replace("IMAGE", image).replace("ARGUMENT", argument))
    cluster = PAIR.remove("eth").import_workloads(file)
    [role] = re.findall(r'update\("node", role="(\w+)", machines=', " ".join(cluster.chains().notes))
    assert any(f"`role: {role}`" in gap for gap in cluster["node"].gaps)
    chain = cluster.update("node", role=role, machines=["w1", "w2"])
    chain = chain.update("node", requests_per_second=900, max_requests_per_second=500)
    assert chain.chains().to_frame().loc["node", "load_after_loss"] == 900 / 500
    assert not any(gap.startswith("role:") for gap in chain["node"].gaps)


def test_latency_uses_the_peak_unless_it_gets_a_load() -> None:
    def get_failing(rate: int, **options) -> float:
        cluster = PAIR.update("eth", requests_per_second=rate)
        return cluster.latency(request="eth", samples=200, **options).requests[0].failing

    assert get_failing(1000) == 0
    assert get_failing(1000, fail="w1") == 1
    assert get_failing(1000, fail="w1", load=0) == 0
    assert get_failing(700, fail="w1") == 0


def test_explore_takes_any_number_of_replicas() -> None:
    assert DIMENSIONS["chain-replicas"].change(PAIR, "3").workload("eth").replicas == 3
    result = PAIR.explore(chain_replicas=[2, 3], horizon="1mo", samples=100)
    assert any("chain-replicas=3" in name for name in result.to_frame().index)
    with pytest.raises(InputError, match="chain-replicas"):
        PAIR.explore(chain_replicas=[0])
