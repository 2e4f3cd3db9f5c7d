"""Random edits of a running chain, with frozen replicas and killed runners, judged by an independent watcher.

``MESHLAB_CHAIN_SEEDS="3 4"`` selects other sequences.
"""

from __future__ import annotations

import json
import os
import random

import pytest

import meshlab
from support.addresses import network
from support.chain_edits import Lab, check_edit, give_consent

pytestmark = [pytest.mark.long, pytest.mark.embedded, pytest.mark.nightly]

WORKERS = [f"worker-{number}" for number in range(1, 5)]
EDITS = ("image", "memory", "add", "move", "remove", "reorder", "resync", "grow")
SEEDS = [int(seed) for seed in os.environ.get("MESHLAB_CHAIN_SEEDS", "1 2").split()]


def write_spec(path):
    prefix = network(7)
    disks = [
        {"name": "sda", "size": "100GB", "medium": "ssd", "system": True},
        {"name": "nvme0n1", "size": "1TB"},
    ]
    machines = [
        {"name": name, "role": "worker" if name in WORKERS else "control-plane", "site": "rack"}
        | {"address": f"{prefix}.0.{number}", "cores": 8, "memory": "16GiB", "disks": disks}
        for number, name in enumerate(["cp-1", *WORKERS], 11)
    ]
    tron = {"name": "tron", "role": "tron", "replicas": 2, "machines": WORKERS[:2], "grace-period": "2s"}
    spec = {
        "meshlab": "v1",
        "name": "edits",
        "versions": {"talos": "v1.13.9", "kubernetes": "v1.35.4"},
        "networks": {"pods": f"{network(8)}.0.0/16"},
        "sites": [{"name": "rack", "network": f"{prefix}.0.0/24"}],
        "machines": machines,
        "orchestrator": {"name": "omni", "endpoint": "https://omni.example.com"},
        "raft-groups": [{"name": "etcd", "engine": "etcd", "voters": ["cp-1"]}],
        "workloads": [tron | {"image": "java-tron:1", "cores": 1, "memory": "1GiB", "storage": "100GiB"}],
    }
    path.write_text(json.dumps(spec))
    return path


@pytest.fixture(scope="module", params=["omni", "direct"])
def lab(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("edits")
    state = folder / "state"
    live = meshlab.load(write_spec(folder / "cluster.yaml")).emulate(mode=request.param, state_dir=state)
    try:
        plan = live.plan()
        plan.apply(plan.approval, progress=False)
        with Lab(live, state).watching() as lab:
            yield lab
    finally:
        live.stop_emulator()


def make_edit(live, edit, rng):
    """Return the edited cluster and the options of its plan."""
    tron = live["tron"]
    machines = list(tron.machines)
    free = [name for name in WORKERS if name not in machines]
    if edit == "resync":
        return live, {"resync": f"tron@{rng.choice(machines)}"}
    if edit in ("move", "remove") and (edit == "move" or len(machines) > 1):
        machines.remove(rng.choice(machines))
    if edit == "move" or (edit == "add" and len(machines) < 3):
        machines.insert(rng.randint(0, len(machines)), rng.choice(free))
    changes = {
        "image": {"image": f"java-tron:{rng.randrange(2, 10**6)}"},
        "memory": {"memory": f"{int(tron.memory / 2**20) + 64}MiB"},
        "grow": {"storage": f"{int(tron.storage / 2**30) + 10}GiB"},
        "reorder": {"machines": machines[::-1]},
    }
    return live.update("tron", **changes.get(edit, {"machines": machines, "replicas": len(machines)})), {}


def check_random_edit(lab, edit, rng, *, freezes, kills):
    machines = lab.live["tron"].machines
    frozen = rng.choice(machines) if freezes and len(machines) > 1 else ""
    desired, options = make_edit(lab.live, edit, rng)
    check_edit(lab, desired, rng, frozen=frozen, kills=kills, **options)


@pytest.mark.parametrize("seed", SEEDS)
def test_random_edits(lab, seed):
    rng = random.Random(seed)
    for edit in rng.sample(EDITS, len(EDITS)):
        check_random_edit(lab, edit, rng, freezes=rng.random() < 0.4, kills=rng.random() < 0.5)


def test_a_disk_is_replaced_during_a_paused_resync(lab):
    check_random_edit(lab, "add", random.Random(0), freezes=False, kills=False)
    machines = lab.live["tron"].machines
    lab.watcher.begin()
    plan = lab.live.plan(resync=f"tron@{machines[0]}")
    [erase] = (step for step in plan.to_frame().index if step.startswith("chains/erase-"))
    run = plan.apply(give_consent(plan), until=erase, progress=False)
    lab.emulate("pull-disk", machines[0])
    lab.emulate("heal")
    assert run.resume(wait=True).state == "done"
    lab.wait_until_ready(machines)
    assert lab.watcher.fewest_ready > 0 and lab.watcher.list_erased() == set(plan.last_copies)
    assert lab.live.plan().empty
