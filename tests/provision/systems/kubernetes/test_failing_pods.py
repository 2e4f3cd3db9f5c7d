"""A crash loop or failed pull ends a wait early, with its cause and without secrets."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.live.kubernetes import KubernetesError
from meshlab.live.secret import Secret
from meshlab.live.target import Target, TargetTimeouts
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.outcome import Absent, StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from support.provision.operation_context import make_context

STORED_SECRET = "5f" * 32
LOG = (
    "\x1b[31mpanic: decisive line\x1b[0m\n"
    + "  a stack frame\n" * 40
    + f"using {STORED_SECRET}\nwith password=canary1\n"
)


def make_pod(name: str, reason: str, restarts: int, *, key: str = "containerStatuses") -> dict[str, Any]:
    state = {"waiting": {"reason": reason, "message": "decisive message"}} if reason else {"running": {}}
    status = {
        "name": "main",
        "restartCount": restarts,
        "state": state,
        "lastState": {"terminated": {"exitCode": 101}},
    }
    return {
        "metadata": {"name": name, "namespace": "space", "uid": "1"},
        "spec": {"nodeName": "worker-1"},
        "status": {"phase": "Pending", key: [status]},
    }


class FailingPodConnections:
    """Connections to a cluster in which one pod fails again between any two listings."""

    def __init__(self, name: str, reason: str, key: str = "containerStatuses") -> None:
        self.pods = (make_pod(name, reason, restarts, key=key) for restarts in count(1))
        self.kubernetes = self

    def list(self, version: str, kind: str, namespace: str = "") -> Any:
        return [next(self.pods)] if kind == "Pod" else []

    def pages(self, path: str, selectors: Any = None) -> Any:
        return [{"items": [next(self.pods)] if path.endswith("/pods") else []}]

    def pod_logs(self, namespace: str, name: str, *, previous: bool, **_: object) -> str:
        return LOG if previous else ""

    def vault(self, name: str) -> None:
        raise KubernetesError("connection refused")


def make_fast_context(target: Target, connections: object, deadline_s: float = 20.0) -> OperationContext:
    waits = dict.fromkeys(("chains_ready", "pods_running", "nodes_ready", "kubernetes_api"), deadline_s)
    base = make_context(replace(target, timeouts=TargetTimeouts(poll=0.001, retries=0.005, **waits)))
    base.secret_store.put("ethereum jwt", Secret(STORED_SECRET), replace=True)
    return base.with_changes(connections=connections)


def run_until_failure(step: Step, run_context: OperationContext) -> str:
    with pytest.raises(StepFailed) as stopped:
        create_operation(step).perform(run_context)
    assert stopped.value.reaction == "stop"
    return str(stopped.value)


@pytest.mark.parametrize(
    ("step", "name"),
    [
        ("chains/solana", "solana-0"),
        ("kubernetes/vault-pods", "vault-1"),
        ("vault/listening", "vault-2"),
        ("vault/init", "vault-0"),
        ("kubernetes/nodes", "kube-flannel-x7k2p"),
    ],
)
def test_a_wait_stops_and_quotes_the_cause(cluster: Topology, target: Target, step: str, name: str) -> None:
    waiting = plan_bringup(cluster, target, compare_live=False)[step]
    text = run_until_failure(
        waiting, make_fast_context(target, FailingPodConnections(name, "CrashLoopBackOff"))
    )
    assert all(part in text for part in (name, "101", "password=", "panic: decisive line"))
    assert not any(part in text for part in (STORED_SECRET, "canary", "\x1b"))
    text = run_until_failure(
        waiting,
        make_fast_context(target, FailingPodConnections(name, "ErrImagePull", "initContainerStatuses")),
    )
    assert all(part in text for part in (name, "ErrImagePull", "decisive message"))


def test_a_crash_loop_blocks_neither_planning_nor_other_waits(cluster: Topology, target: Target) -> None:
    plan = plan_bringup(cluster, target, compare_live=False)
    run_context = make_fast_context(
        target, FailingPodConnections("solana-0", "CrashLoopBackOff"), deadline_s=0.1
    )
    assert isinstance(create_operation(plan["chains/solana"]).probe(run_context), Absent)
    assert "solana-0" not in run_until_failure(plan["chains/tron"], run_context)


def test_a_crashing_api_server_is_read_through_talos(cluster: Topology, target: Target) -> None:
    name = "kube-system/kube-apiserver-master-1"
    restarts = count(1)
    crashing = SimpleNamespace(
        list=lambda _: [
            SimpleNamespace(id=name, data=make_pod("", "CrashLoopBackOff", next(restarts))["status"])
        ],
        pod_containers=lambda: [SimpleNamespace(id=f"{name}:main:0a1b", status="CONTAINER_EXITED")],
        read_container_log=lambda _: [LOG.encode()],
    )
    clients = {cluster.machine("master-1").address: crashing}
    connections = SimpleNamespace(
        is_api_ready=lambda _: False,
        kubernetes=SimpleNamespace(readiness_error="CERTIFICATE_VERIFY_FAILED"),
        talos=lambda address, **_: nullcontext(clients.get(address, SimpleNamespace(list=lambda _: []))),
    )
    plan = plan_bringup(cluster, target, compare_live=False)
    assert "decisive line" in run_until_failure(
        plan["kubernetes/api-servers"], make_fast_context(target, connections)
    )
    timed_out = run_until_failure(plan["kubernetes/api"], make_fast_context(target, connections, 0.1))
    assert "decisive line" not in timed_out and "CERTIFICATE_VERIFY_FAILED" in timed_out


CRASH = "CrashLoopBackOff"
PULL = "ImagePullBackOff"
HISTORIES = {
    "crash loop": ([(0, "", 0), (10, CRASH, 1), (40, "", 2), (100, CRASH, 3), (130, CRASH, 4)], 130),
    "recovers": ([(0, CRASH, 1), (30, CRASH, 2), (60, "", 3), (900, "", 3)], None),
    "crashes every 20 minutes": ([(0, "", 0), (1200, "", 1), (2000, "", 1), (2400, "", 2)], 2400),
    "old restarts": ([(0, "", 50), (900, "", 50)], None),
    "fixed before resuming": ([(0, CRASH, 9), (290, CRASH, 9), (300, "", 10), (900, "", 10)], None),
    "not fixed before resuming": ([(0, CRASH, 9), (290, CRASH, 9), (300, CRASH, 10)], 300),
    "slow pull": ([(0, "ContainerCreating", 0), (900, "ContainerCreating", 0)], None),
    "failed pull": ([(0, "ErrImagePull", 0), (100, PULL, 0), (120, PULL, 0)], 120),
    "pull failed before resuming": ([(0, PULL, 0), (300, PULL, 0), (420, PULL, 0)], 420),
}
"""Observations as (seconds, waiting reason, restarts), and when the wait stops."""


@pytest.mark.parametrize("case", HISTORIES)
def test_stop_time_with_default_grace_period(case: str) -> None:
    from meshlab.provision.systems.kubernetes.pod_failures import FailureWatch

    watch, (history, expected) = FailureWatch(TargetTimeouts().retries), HISTORIES[case]
    assert (
        next((now for now, *state in history if watch.find_stuck([make_pod("p", *state)], now)), None)
        == expected
    )


def test_a_container_that_recovered_gets_a_new_grace_period() -> None:
    from meshlab.provision.systems.kubernetes.pod_failures import FailureWatch

    ready = make_pod("p", "", 1)
    ready["status"]["containerStatuses"][0]["ready"] = True
    crashed = make_pod("p", CRASH, 2)
    watch = FailureWatch(120)
    observations = {
        0: make_pod("p", "", 0),
        5: make_pod("p", CRASH, 1),
        20: ready,
        3000: ready,
        3600: crashed,
        3720: crashed,
    }
    assert [now for now, state in observations.items() if watch.find_stuck([state], now)] == [3720]
