"""A drain does not finish, and so its node does not go down, while a pod is left on it."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace

import pytest

from meshlab.live.kubernetes import KubernetesError
from meshlab.live.target import TargetTimeouts
from meshlab.provision.plan.outcome import Absent, Found, StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.draining import DrainNode

DRAIN = DrainNode.from_step(
    Step(
        id="drain",
        system="kubernetes",
        title="Drain",
        why="",
        operation=DrainNode.name,
        settings={"node": "a"},
    )
)


def make_pod(name, owner_kind="ReplicaSet"):
    owners = [{"kind": owner_kind, "name": "shop", "controller": True}] if owner_kind else []
    return {
        "metadata": {"name": name, "uid": name, "ownerReferences": owners},
        "spec": {"nodeName": "a"},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    }


class OneNode:
    """A Kubernetes API with the Node ``a``. An evicted pod is gone at once, and is not replaced."""

    def __init__(self, target, *pods):
        self.kubernetes = self
        self.pods = list(pods)
        self.is_cordoned = False
        self.eviction_status = 201
        target = replace(target, timeouts=TargetTimeouts(poll=0, pods_running=0))
        self.context = OperationContext(target, "lab", None, self)

    def pages(self, path, selectors=None):
        return [{"items": deepcopy(self.pods)}]

    def find(self, *_):
        return {"metadata": {"name": "a"}, "spec": {"unschedulable": self.is_cordoned}}

    def cordon(self, name):
        self.is_cordoned = True

    def evict(self, namespace, name):
        assert self.is_cordoned, "the replacement could return to the node"
        if self.eviction_status != 201:
            raise KubernetesError(f"status {self.eviction_status}", self.eviction_status)
        self.pods = [pod for pod in self.pods if pod["metadata"]["name"] != name]

    def fail_to_drain(self):
        with pytest.raises(StepFailed) as failure:
            DRAIN.perform(self.context)
        return failure.value


@pytest.mark.parametrize(
    ("is_cordoned", "pod_count", "expected"), [(False, 0, Absent), (True, 1, Absent), (True, 0, Found)]
)
def test_a_node_is_drained_only_if_it_is_cordoned_and_empty(target, is_cordoned, pod_count, expected):
    node = OneNode(target, *[make_pod("web")] * pod_count)
    node.is_cordoned = is_cordoned
    assert isinstance(DRAIN.probe(node.context), expected)


def test_a_pod_without_a_controller_stops_the_drain_before_the_cordon(target):
    node = OneNode(target, make_pod("web"), make_pod("debug", owner_kind=""))
    assert node.fail_to_drain().reaction == "needs-you"
    assert (node.is_cordoned, len(node.pods)) == (False, 2)


def test_a_disruption_budget_holds_the_drain_with_the_node_cordoned(target):
    node = OneNode(target, make_pod("web"))
    node.eviction_status = 429
    assert "kubectl -n default delete pod web" in str(node.fail_to_drain())
    assert node.is_cordoned


def test_a_denied_eviction_stops_the_drain(target):
    node = OneNode(target, make_pod("web"))
    node.eviction_status = 403
    assert "status 403" in str(node.fail_to_drain())


def test_a_drain_waits_for_the_replacement_of_a_stateful_pod(target):
    node = OneNode(target, make_pod("db-0", "StatefulSet"), make_pod("db-1", "StatefulSet"))
    assert "db-1" in str(node.fail_to_drain())
    assert [pod["metadata"]["name"] for pod in node.pods] == ["db-1"]


def test_a_drain_waits_for_a_terminating_pod(target):
    pod = make_pod("web")
    pod["metadata"]["deletionTimestamp"] = "2026-03-01T12:00:00Z"
    assert "web" in str(OneNode(target, pod).fail_to_drain())
