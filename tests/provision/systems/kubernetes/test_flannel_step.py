"""A run applies flannel's objects as Talos has rendered them."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from meshlab.live.kubernetes import KubernetesError
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.systems.kubernetes.flannel import POLICY_CONTAINER, add_flannel_step
from support.provision.operation_context import make_context

INVENTORY = {"config.k8s.io/owning-inventory": "talos"}


def build_flannel(*more_containers, **metadata):
    containers = [{"name": name} for name in ("kube-flannel", *more_containers)]
    return {
        "kind": "DaemonSet",
        "metadata": {"name": "kube-flannel", **metadata},
        "spec": {"template": {"spec": {"containers": containers}}},
    }


class Api:
    """One Node, and a flannel without policies."""

    def __init__(self, *, node_ready="True", is_denied=False):
        node = {"status": {"conditions": [{"type": "Ready", "status": node_ready}]}}
        self.objects = {"DaemonSet": [build_flannel(annotations=INVENTORY)], "Node": [node], "Pod": []}
        self.is_denied = is_denied
        self.managers = []

    def list(self, api_version, kind, namespace=None):
        return self.objects[kind]

    def read(self, item):
        return self.objects[item["kind"]][0]

    def server_side_apply(self, item, field_manager):
        if self.is_denied:
            raise KubernetesError("forbidden", 403)
        self.objects[item["kind"]] = [item]
        self.managers.append(field_manager)


@pytest.fixture
def plan(cluster, target):
    def plan_steps(api):
        talos = SimpleNamespace(get=lambda *_: SimpleNamespace(data=[build_flannel(POLICY_CONTAINER)]))
        connections = SimpleNamespace(
            systems=["kubernetes"], kubernetes=api, talos=lambda _: nullcontext(talos)
        )
        context = make_context(target).with_changes(connections=connections)
        builder = PlanBuilder(cluster.without("ethereum", "tron"), target)
        add_flannel_step(builder, context)
        return [step.read_operation() for step in builder.steps], context

    return plan_steps


def test_flannel_gets_the_container_once_and_stays_an_object_of_talos(plan):
    api = Api()
    (operation,), context = plan(api)
    operation.perform(context)
    assert api.objects["DaemonSet"] == [build_flannel(POLICY_CONTAINER, annotations=INVENTORY)]
    assert api.managers == ["talos"]
    assert plan(api)[0] == []


def test_restricted_credentials_stop_the_run_with_the_vendors_command(plan):
    (operation,), context = plan(Api(is_denied=True))
    with pytest.raises(StepFailed, match="upgrade-k8s") as caught:
        operation.perform(context)
    assert caught.value.reaction == "needs-you"


def test_no_rollout_is_planned_while_a_node_is_down(plan):
    assert plan(Api(node_ready="Unknown"))[0] == []
