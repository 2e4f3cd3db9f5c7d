"""Apply edits to running Tron workloads, judged by an independent watcher.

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


def list_chains(cluster):
    return [workload for workload in cluster.workloads if workload.role == "tron"]


def get_kind(workload):
    """Replicas of one kind serve the same requests."""
    return workload.chain_network or "mainnet", workload.mode or "full"


def index_kinds(cluster):
    return {machine: get_kind(workload) for workload in list_chains(cluster) for machine in workload.machines}


def count_needed(cluster, kind):
    return max((item.min_ready for item in list_chains(cluster) if get_kind(item) == kind), default=1)


class Watcher:
    """Follows every change of the chain's pods and Services, and marks the data of each replica with a file.

    `history` has, after each change, the machines whose Ready pod each Service selects.

    With `reconnects`, the API server may restart. Until it is back, `error` is set and changes are missed.
    """

    def __init__(self, kubeconfig, state, role="tron", *, reconnects=False):
        self.role, self.selector = role, f"app.kubernetes.io/name={role}"
        self.api = client.CoreV1Api(config.new_client_from_config(str(kubeconfig)))
        self.state = state
        self.ready = {}
        self.history = []
        self._reconnects = reconnects
        self._errors = {}
        self._closed = threading.Event()
        self._pods, self._services, self._marks = {}, {}, {}
        self._lock = threading.Lock()
        self._watches = []
        for list_objects, objects in (
            (self.api.list_namespaced_pod, self._pods),
            (self.api.list_namespaced_service, self._services),
        ):
            threading.Thread(target=self._follow, args=(list_objects, objects), daemon=True).start()

    @property
    def error(self):
        """Why a watch is not running, or None."""
        return next(iter(self._errors.copy().values()), None)

    def _follow(self, list_objects, objects):
        self._watches.append(stream := watch.Watch())
        self._read_stream(stream, list_objects, objects)
        while self._reconnects and not self._closed.wait(0.5):
            self._read_stream(stream, list_objects, objects)

    def _read_stream(self, stream, list_objects, objects):
        try:
            # Without a version, the API server waits for its cache to catch up with etcd, which can time out.
            for event in stream.stream(
                list_objects, "chains", label_selector=self.selector, resource_version="0"
            ):
                with self._lock:
                    self._errors.pop(stream, None)
                    objects[event["object"].metadata.name] = event["object"]
                    if event["type"] == "DELETED":
                        del objects[event["object"].metadata.name]
                    self._record()
        except Exception as error:  # Expected only when the API server stops.
            self._errors[stream] = error

    def _record(self):
        pods = list(filter(self._is_ready, self._pods.values()))
        self.ready = {pod.metadata.name: pod.spec.node_name for pod in pods}
        self.history.append(
            {
                name: {
                    pod.spec.node_name
                    for pod in pods
                    if service.spec.selector.items() <= pod.metadata.labels.items()
                }
                for name, service in self._services.items()
            }
        )

    def count_serving(self, machines):
        """Return, for each moment, how many of these machines are behind one Service."""
        return [
            max((len(selected.intersection(machines)) for selected in services.values()), default=0)
            for services in self.history
        ]

    @staticmethod
    def _is_ready(pod):
        conditions = {condition.type: condition.status for condition in pod.status.conditions or ()}
        return conditions.get("Ready") == "True" and not pod.metadata.deletion_timestamp

    def list_pods(self):
        pods = self.api.list_namespaced_pod("chains", label_selector=self.selector).items
        return {pod.metadata.name: pod for pod in pods}

    def is_current(self):
        services = self.api.list_namespaced_service("chains", label_selector=self.selector).items
        ready = {name for name, pod in self.list_pods().items() if self._is_ready(pod)}
        return self.ready.keys() == ready and self._services.keys() == {
            item.metadata.name for item in services
        }

    def begin(self):
        """Mark each replica's data under the name of its claim, and start counting Ready pods again."""
        self._marks = {}
        for name, pod in self.list_pods().items():
            [folder] = (
                path for path in self.state.rglob(f"u-{self.role}") if pod.spec.node_name in path.parts
            )
            (mark := folder / uuid.uuid4().hex).touch()
            self._marks[f"chains/data-{name}"] = mark
        with self._lock:
            del self.history[:-1]

    def list_erased(self):
        return {claim for claim, mark in self._marks.items() if not mark.exists()}

    def close(self):
        self._closed.set()
        for stream in self._watches:
            stream.stop()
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
            if self.watcher.error:
                raise self.watcher.error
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


def check_services(lab, before, after, stated_outages):
    """No Service fell below its need unless the plan said so, and each now has the replicas of one kind."""
    kinds = index_kinds(before) | index_kinds(after)
    excused = {
        get_kind(item) for item in (*list_chains(before), *list_chains(after)) if item.name in stated_outages
    }
    for kind in set(index_kinds(before).values()) - excused:
        counts = lab.watcher.count_serving([machine for machine in kinds if kinds[machine] == kind])
        assert min(counts) >= min(counts[0], count_needed(after, kind)), (kind, lab.log)
    remaining = index_kinds(after)
    groups = {frozenset(name for name in remaining if remaining[name] == kind) for kind in remaining.values()}
    assert set(map(frozenset, lab.watcher.history[-1].values())) == groups, lab.log


def check_copies(lab, erased_kinds, kept_kinds, plan):
    """Erased data is on another machine, unless the plan asked for the last copy. A full node has a lite one's."""
    is_lost = any(
        kept_kinds.isdisjoint([(network, mode), (network, "full")]) for network, mode in erased_kinds
    )
    assert not is_lost or any(name.endswith(":last-copy") for name in plan.last_copies), lab.log


def check_edit(lab, desired, rng, *, frozen="", kills=False, **options):
    """Apply the edited cluster `desired`, and check that the plan stated every outage and every erased copy."""
    watcher = lab.watcher
    earlier = lab.live
    before, machines = index_kinds(earlier), index_kinds(desired)
    lab.wait_until_ready(before)
    if frozen:
        lab.emulate("pause", "tron", "--machine", frozen)
        lab.wait_until_ready(set(before) - {frozen})
    design = [
        (item.name, *get_kind(item), item.min_ready, item.image, item.machines)
        for item in list_chains(desired)
    ]
    lab.log.append(f"{design} {options}, frozen: {frozen or 'none'}")
    print(lab.log[-1])
    names = {pod.spec.node_name: name for name, pod in watcher.list_pods().items()}
    watcher.begin()

    plan = plan_completely(desired, **options)
    interruptions = plan.interruptions()
    stated_outages = {name for name in interruptions.index if interruptions.loc[name, "predicted_s"] > 0}
    if plan.last_copies:
        with pytest.raises(meshlab.MeshlabError):
            plan.apply(plan.approval, progress=False)
        assert not watcher.list_erased()
    if kills and not plan.empty:
        apply_and_kill(lab, desired, options, plan, rng)
    elif not plan.empty:
        plan.apply(give_consent(plan), wait=False, progress=False).wait(RUN_TIMEOUT)

    assert watcher.list_erased() == {name for name in plan.last_copies if ":" not in name}, lab.log
    erased = {machine for machine, pod in names.items() if f"chains/data-{pod}" in watcher.list_erased()}
    kept = {kind for machine, kind in machines.items() if machine not in (*erased, frozen)}
    check_copies(lab, {before[machine] for machine in erased}, kept, plan)
    lab.live = desired
    if frozen:
        lab.emulate("heal")
    lab.wait_until_ready(machines)
    check_services(lab, earlier, desired, stated_outages)
    after = {pod.spec.node_name: name for name, pod in watcher.list_pods().items()}
    assert after.keys() == set(machines)
    assert all(after[machine] == names[machine] for machine in after.keys() & names.keys()), lab.log
    assert plan_completely(desired).empty, lab.log
