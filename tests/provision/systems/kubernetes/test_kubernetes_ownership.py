"""meshlab leaves alone Kubernetes objects that it did not create, and clusters that it does not own."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from fakes import pki
from fakes.ownership_checks import assert_refused, naming_operations, settle
from meshlab.live.clients import Clients
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.manifests import probe
from meshlab.provision.ownership import find_unowned
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.lease_backends import Forbidden, InCluster
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Kind
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.probing import run_probes
from meshlab.provision.systems.session import opened
from support.api_servers import Servers


@pytest.fixture
def context(target: Target) -> Iterator[Context]:
    with closing(Servers()) as servers, opened(target, "hybrid") as context:
        context.strongbox.put(KUBECONFIG, Secret(json.dumps(servers.kubeconfig())))
        yield context


@pytest.fixture
def plan(cluster: Topology, target: Target) -> Plan:
    return plan_bringup(cluster, target, looked=False)


def core(kind: str, name: str, **metadata: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, **metadata}}


def plant(context: Context, manifest: dict[str, Any]) -> dict[str, Any]:
    return context.connections.kubernetes.server_side_apply(manifest, field_manager="helm")


def manifest_of(step: Step) -> dict[str, Any]:
    if step.operation == "kubernetes.writes":
        return core("ConfigMap", "meshlab-writes", namespace="kube-system")
    settings = step.settings
    return settings.get("manifest") or core("Secret", settings["name"], namespace=settings["namespace"])


def test_every_object_of_a_bring_up_is_refused_if_someone_else_created_it(
    context: Context, plan: Plan
) -> None:
    steps = [step for step in plan if step.operation in naming_operations("kubernetes")]
    steps.append(replace(steps[0], id="kubernetes/writes", operation="kubernetes.writes"))
    assert {step.operation for step in steps} == naming_operations("kubernetes")
    for step in steps:
        foreign = plant(context, manifest_of(step))
        assert assert_refused(step, context) == [foreign["metadata"]["uid"]]
        if step.operation != "kubernetes.writes":
            assert_refused(replace(step, intent="remove"), context)
        assert context.connections.kubernetes.read(foreign) == foreign


def test_an_edited_object_stays_owned_and_a_recreated_one_does_not(context: Context, plan: Plan) -> None:
    step = plan["kubernetes/vault-config"]
    api = context.connections.kubernetes
    settle(plan["kubernetes/vault-namespace"], context)
    settle(step, context)
    edited = manifest_of(step) | {"data": {"other": "value"}}
    path = api.path("v1", "ConfigMap", "vault", edited["metadata"]["name"])
    api.request("PUT", f"{path}?fieldManager=kubectl-replace", body=edited)
    settle(step, context)

    api.remove(edited)
    plant(context, edited)
    context.ownership.record(assert_refused(step, context))
    settle(step, context)
    assert api.read(edited)["data"] == {**edited["data"], **manifest_of(step)["data"]}


@pytest.mark.parametrize(("age_s", "owned"), [(0, True), (86400, False)])
def test_objects_of_a_release_are_known_by_field_manager_or_creation_time(
    context: Context, plan: Plan, tmp_path: Path, age_s: int, owned: bool
) -> None:
    namespace = plan["kubernetes/vault-namespace"]
    account = plan["kubernetes/vault-serviceaccount-vault"]
    context.connections.kubernetes.apply(manifest_of(namespace))
    plant(context, manifest_of(account))
    with Journal(tmp_path / "released.sqlite", clock=lambda: time.time() - age_s) as journal:
        journal.add("released", account.id, Kind.RESULT)
        unowned = find_unowned([namespace, account], context.within(journal=journal)).by_step
    assert not unowned[namespace.id]
    assert (not unowned[account.id]) is owned


@pytest.mark.parametrize("credentials", ["kubeconfig", "client"])
def test_a_destroy_does_not_delete_the_services_of_another_cluster(
    context: Context,
    cluster: Topology,
    target: Target,
    tmp_path: Path,
    credentials: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    step = destroy(cluster, target, looked=False)["remove/kubernetes/load-balancers"]
    service = core("Service", "shop", namespace="default") | {
        "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}
    }

    def make_target(api: Any, kubeconfig: str) -> Target:
        api.apply(core("Node", "master-1"))
        api.apply(service)
        if credentials == "client":
            return replace(target, clients=Clients(kubernetes=api.official()))
        (tmp_path / "kubeconfig").write_text(kubeconfig)
        return replace(target, kubeconfig=str(tmp_path / "kubeconfig"))

    owned_api = context.connections.kubernetes
    with opened(
        make_target(owned_api, context.strongbox.need(KUBECONFIG).reveal_text()), "hybrid"
    ) as owned_context:
        settle(step, owned_context)
    assert owned_api.read(service) is None
    monkeypatch.setattr(pki, "authority", cache(pki.authority.__wrapped__))
    with closing(Servers()) as other, other.connect() as foreign:
        with opened(make_target(foreign, json.dumps(other.kubeconfig())), "hybrid") as foreign_context:
            assert_refused(step, foreign_context)
        assert foreign.read(service) is not None


def test_a_pod_and_a_lease_with_meshlabs_names_are_left_alone(context: Context) -> None:
    api = context.connections.kubernetes
    plant(context, core("ServiceAccount", "default", namespace="default"))
    name = "meshlab-probe-0"
    pod = plant(context, probe.pod(name, ["a"]) | core("Pod", name, namespace="default"))
    assert run_probes(context, {name: ["a"]})[0].status == "failed"
    assert api.read(pod) == pod

    plant(
        context, core("Lease", "meshlab", namespace="kube-system") | {"apiVersion": "coordination.k8s.io/v1"}
    )
    with pytest.raises(Forbidden):
        InCluster(lambda: api).read()
