"""Random edits of a running chain, with frozen replicas and killed runners, judged by an independent watcher.

It uses only released interfaces, and the watcher only the official Kubernetes client and the emulator's disks.
``MESHLAB_CHAIN_SEEDS="3 4"`` selects other sequences.
"""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import sys
import threading
import uuid
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from kubernetes import client, config, watch

import meshlab
from support.addresses import network
from support.clock import until

pytestmark = [pytest.mark.long, pytest.mark.embedded]

WORKERS = [f"worker-{number}" for number in range(1, 5)]
EDITS = ("image", "memory", "add", "move", "remove", "reorder", "resync", "grow")
SEEDS = [int(seed) for seed in os.environ.get("MESHLAB_CHAIN_SEEDS", "1 2").split()]
RUN_TIMEOUT = "400s"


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


class Watcher:
    """Follows every change of the chain's pods, and marks the data of each replica with a file."""

    def __init__(self, kubeconfig, state):
        self.api = client.CoreV1Api(config.new_client_from_config(str(kubeconfig)))
        self.state = state
        self.ready = {}
        self.fewest_ready = 0
        self._marks = {}
        self._watch = watch.Watch()
        threading.Thread(target=self._follow, daemon=True).start()

    def _follow(self):
        with suppress(Exception):  # The emulator stops first. `is_current` fails if this ends earlier.
            for event in self._watch.stream(
                self.api.list_namespaced_pod, "chains", label_selector="app.kubernetes.io/name=tron"
            ):
                pod = event["object"]
                self.ready.pop(pod.metadata.name, None)
                if event["type"] != "DELETED" and self._is_ready(pod):
                    self.ready[pod.metadata.name] = pod.spec.node_name
                self.fewest_ready = min(self.fewest_ready, len(self.ready))

    @staticmethod
    def _is_ready(pod):
        conditions = {condition.type: condition.status for condition in pod.status.conditions or ()}
        return conditions.get("Ready") == "True" and not pod.metadata.deletion_timestamp

    def list_pods(self):
        return {pod.metadata.name: pod for pod in self.api.list_namespaced_pod("chains").items}

    def is_current(self):
        return self.ready.keys() == {name for name, pod in self.list_pods().items() if self._is_ready(pod)}

    def begin(self):
        """Mark each replica's data under the name of its claim, and start counting Ready pods again."""
        self._marks = {}
        for name, pod in self.list_pods().items():
            [folder] = (path for path in self.state.rglob("u-tron") if pod.spec.node_name in path.parts)
            (mark := folder / uuid.uuid4().hex).touch()
            self._marks[f"chains/data-{name}"] = mark
        self.fewest_ready = len(self.ready)

    def list_erased(self):
        return {claim for claim, mark in self._marks.items() if not mark.exists()}

    def close(self):
        self._watch.stop()
        self.api.api_client.close()


@dataclass
class Lab:
    live: meshlab.Cluster
    state: Path
    watcher: Watcher | None = None
    log: list[str] = field(default_factory=list)

    def emulate(self, *words):
        command = [sys.executable, "-m", "meshlab", "emulate", "--name", self.state, *words]
        subprocess.run(command, check=True, capture_output=True)

    def wait_until_ready(self, machines):
        def is_ready():
            return sorted(self.watcher.ready.values()) == sorted(machines) and self.watcher.is_current()

        until(is_ready, f"Ready replicas on exactly {machines} after {self.log}", deadline_s=180, pause_s=0.5)


@pytest.fixture(scope="module", params=["omni", pytest.param("direct", marks=pytest.mark.nightly)])
def lab(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("edits")
    state = folder / "state"
    live = meshlab.load(write_spec(folder / "cluster.yaml")).emulate(mode=request.param, state_dir=state)
    lab = Lab(live, state)
    try:
        plan = live.plan()
        plan.apply(plan.approval, progress=False)
        lab.emulate("kubeconfig", "--output", folder / "kubeconfig")
        lab.watcher = Watcher(folder / "kubeconfig", state)
        yield lab
    finally:
        live.stop_emulator()
        if lab.watcher:
            lab.watcher.close()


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


def give_consent(plan):
    return " ".join([plan.approval, *(f"wipe {name}" for name in plan.last_copies)])


def apply_and_kill(lab, desired, options, plan, rng):
    """Apply a plan, and kill its runner while a random change is in progress. Then repeat the command."""
    phrase = give_consent(plan)
    run = plan.apply(phrase, wait=False, progress=False)
    changes = [step.id for step in plan.plan.changes]
    victim = rng.choice(changes)
    for progress in run._handle.follow():
        if progress.step == victim:
            with suppress(ProcessLookupError, TypeError):
                os.kill(run._handle.runner_pid, signal.SIGKILL)
            lab.log.append(f"killed at {victim}")
            break
    until(lambda: run.state != "running", "the runner to exit")
    if run.state != "done":
        desired.plan(**options).apply(phrase, wait=False, progress=False).wait(RUN_TIMEOUT)


def check_edit(lab, edit, rng, *, freezes, kills):
    watcher = lab.watcher
    before = lab.live["tron"].machines
    lab.wait_until_ready(before)
    frozen = rng.choice(before) if freezes and len(before) > 1 else ""
    if frozen:
        lab.emulate("pause", "tron", "--machine", frozen)
        lab.wait_until_ready(set(before) - {frozen})
    desired, options = make_edit(lab.live, edit, rng)
    lab.log.append(f"{edit} {options or desired['tron'].machines}, frozen: {frozen or 'none'}")
    print(lab.log[-1])
    names = {pod.spec.node_name: name for name, pod in watcher.list_pods().items()}
    watcher.begin()

    plan = desired.plan(**options)
    interruptions = plan.interruptions()
    stated_outage = "tron" in interruptions.index and interruptions.loc["tron", "predicted_s"] > 0
    if plan.last_copies:
        with pytest.raises(meshlab.MeshlabError):
            plan.apply(plan.approval, progress=False)
        assert not watcher.list_erased()
    if kills and not plan.empty:
        apply_and_kill(lab, desired, options, plan, rng)
    elif not plan.empty:
        plan.apply(give_consent(plan), wait=False, progress=False).wait(RUN_TIMEOUT)

    assert watcher.fewest_ready > 0 or stated_outage, lab.log
    assert watcher.list_erased() == {name for name in plan.last_copies if name != "tron:last-copy"}, lab.log
    lab.live = desired
    if frozen:
        lab.emulate("heal")
    lab.wait_until_ready(desired["tron"].machines)
    assert watcher.fewest_ready > 0 or stated_outage, lab.log
    after = {pod.spec.node_name: name for name, pod in watcher.list_pods().items()}
    assert after.keys() == set(desired["tron"].machines)
    assert all(after[machine] == names[machine] for machine in after.keys() & names.keys()), lab.log
    assert desired.plan().empty, lab.log


def test_a_rollout_and_a_move_keep_a_replica_ready(lab):
    rng = random.Random(0)
    check_edit(lab, "image", rng, freezes=False, kills=True)
    check_edit(lab, "move", rng, freezes=False, kills=True)


@pytest.mark.nightly
@pytest.mark.parametrize("seed", SEEDS)
def test_random_edits(lab, seed):
    rng = random.Random(seed)
    for edit in rng.sample(EDITS, len(EDITS)):
        check_edit(lab, edit, rng, freezes=rng.random() < 0.4, kills=rng.random() < 0.5)


@pytest.mark.nightly
def test_a_disk_is_replaced_during_a_paused_resync(lab):
    check_edit(lab, "add", random.Random(0), freezes=False, kills=False)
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
