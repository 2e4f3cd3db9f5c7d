"""Apply edits to a running Tron chain, judged by an independent watcher.

This uses only released interfaces, and the watcher only the official Kubernetes client and the emulator's disks.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
import uuid
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from kubernetes import client, config, watch

import meshlab
from support.clock import until
from support.e2e_cluster import plan_completely

RUN_TIMEOUT = "600s"
SELECTOR = "app.kubernetes.io/name=tron"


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
            for event in self._watch.stream(self.api.list_namespaced_pod, "chains", label_selector=SELECTOR):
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
        pods = self.api.list_namespaced_pod("chains", label_selector=SELECTOR).items
        return {pod.metadata.name: pod for pod in pods}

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

    @contextmanager
    def watching(self):
        kubeconfig = self.state.with_name("kubeconfig")
        self.emulate("kubeconfig", "--output", kubeconfig)
        with closing(Watcher(kubeconfig, self.state)) as self.watcher:
            yield self

    def wait_until_ready(self, machines):
        def is_ready():
            return sorted(self.watcher.ready.values()) == sorted(machines) and self.watcher.is_current()

        until(is_ready, f"Ready replicas on exactly {machines} after {self.log}", pause_s=0.5)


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


def check_edit(lab, desired, rng, *, frozen="", kills=False, **options):
    """Apply the edited cluster `desired`, and check that the plan stated every outage and every erased copy."""
    watcher = lab.watcher
    before = lab.live["tron"].machines
    lab.wait_until_ready(before)
    if frozen:
        lab.emulate("pause", "tron", "--machine", frozen)
        lab.wait_until_ready(set(before) - {frozen})
    lab.log.append(
        f"{desired['tron'].image} on {desired['tron'].machines} {options}, frozen: {frozen or 'none'}"
    )
    print(lab.log[-1])
    names = {pod.spec.node_name: name for name, pod in watcher.list_pods().items()}
    watcher.begin()

    plan = plan_completely(desired, **options)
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
    assert plan_completely(desired).empty, lab.log
