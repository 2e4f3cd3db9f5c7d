"""The stages of a recommendation are applied in turn on the emulator, judged by an independent watcher."""

from __future__ import annotations

from itertools import pairwise

import pytest

import meshlab
from meshlab.emulate import lifecycle
from support.addresses import network
from support.chain_edits import RUN_TIMEOUT, Lab, give_consent, index_kinds

pytestmark = [pytest.mark.long, pytest.mark.embedded, pytest.mark.nightly]

SIZE = {"cores": 32, "memory": "128GiB", "network-rate": "10Gbps"}
DISKS = [
    {"name": "sda", "size": "100GB", "medium": "ssd", "system": True},
    {"name": "nvme0n1", "size": "7.68TB"},
]


def build_cluster() -> meshlab.Cluster:
    """Return two Tron replicas on servers that cost five times as much as an equal offer."""
    workers = ["worker-1", "worker-2"]
    machines = [
        {"name": name, "role": "worker" if name in workers else "control-plane", "site": "rack"}
        | {"address": f"{network(7)}.0.{number}", "disks": DISKS, "monthly-cost": 1500, **SIZE}
        | {"fails": "0.1/y", "repair": "8h"}
        for number, name in enumerate(["cp-1", *workers], 11)
    ]
    tron = {"name": "tron", "role": "tron", "replicas": 2, "machines": workers, "grace-period": "2s"}
    rates = {"requests-per-second": 400, "max-requests-per-second": 1000}
    spec = {
        "meshlab": "v1",
        "name": "moves",
        "versions": {"talos": "v1.13.9", "kubernetes": "v1.35.4"},
        "networks": {"pods": f"{network(8)}.0.0/16"},
        "sites": [{"name": "rack", "place": "hosted", "network": f"{network(7)}.0.0/24"}],
        "machines": machines,
        "offers": [{"name": "cheap", "storage": "7.68TB", "monthly-cost": 300, **SIZE}],
        "orchestrator": {"name": "omni", "endpoint": "https://omni.example.com"},
        "raft-groups": [{"name": "etcd", "engine": "etcd", "voters": ["cp-1"]}],
        "workloads": [tron | rates | {"image": "java-tron:1", "storage": "6TB"}],
    }
    return meshlab.load(spec)


def apply(cluster: meshlab.Cluster, **options) -> None:
    plan = cluster.plan(**options)
    if not plan.empty:
        run = plan.apply(give_consent(plan), wait=False, progress=False)
        assert run.wait(RUN_TIMEOUT).state == "done"


def test_the_stages_of_a_recommendation_keep_two_replicas_ready(tmp_path):
    today = build_cluster()
    search = today.explore()
    path = search.path(search.recommended)
    assert not any(path["problems"])
    stages = [today, *(search.design(search.recommended, stage=number) for number in path.index)]
    assert any(worker.name not in stages[-1] for worker in today.workers)
    files = [stage.save(tmp_path / f"stage-{number}.yaml") for number, stage in enumerate(stages)]
    hardware = max(files, key=lambda file: len(meshlab.load(file).machines))
    state = tmp_path / "state"
    lifecycle.up(hardware, state=state, mode="omni")
    try:
        clusters = [meshlab.load(file).bind(state / "target.json") for file in files]
        apply(clusters[0])
        with Lab(clusters[0], state).watching() as lab:
            lab.wait_until_ready(index_kinds(today))
            lab.watcher.begin()
            for before, after in pairwise(clusters):
                if returned := [machine.name for machine in before.machines if machine.name not in after]:
                    apply(after, retire=returned)
                apply(after)
                lab.wait_until_ready(index_kinds(after))
                assert after.plan().empty
            assert (
                min(lab.watcher.count_serving([worker.name for worker in meshlab.load(hardware).workers]))
                == 2
            )
    finally:
        lifecycle.down(state)
