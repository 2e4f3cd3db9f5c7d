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
from kubernetes import config

from fakes import pki
from fakes.ownership_checks import assert_refused, find_name_based_operations, settle
from meshlab.live.clients import Clients
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.components.services import Backups
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.manifests import probe
from meshlab.provision.ownership import find_unowned
from meshlab.provision.plan.outcome import Found
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.lease_backends import KubernetesLeaseBackend, LeaseForbidden
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.namespaces import StatefulSetClaim
from meshlab.provision.systems.kubernetes.probe_pods import run_probes
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from support.api_servers import ApiServerGroup


@pytest.fixture
def context(target: Target) -> Iterator[OperationContext]:
    with closing(ApiServerGroup()) as servers, open_context(target, "hybrid") as context:
        context.secret_store.put(KUBECONFIG, Secret(json.dumps(servers.kubeconfig())))
        yield context


@pytest.fixture
def plan(cluster: Topology, target: Target) -> Plan:
    return plan_bringup(cluster, target, compare_live=False)


def make_core_object(kind: str, name: str, **metadata: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, **metadata}}


def create_foreign_object(context: OperationContext, manifest: dict[str, Any]) -> dict[str, Any]:
    return context.connections.kubernetes.server_side_apply(manifest, field_manager="helm")


def get_step_manifest(step: Step) -> dict[str, Any]:
    if step.operation == "kubernetes.writes":
        return make_core_object("ConfigMap", "meshlab-writes", namespace="kube-system")
    settings = step.settings
    return settings.get("manifest") or make_core_object(
        "Secret", settings["name"], namespace=settings["namespace"]
    )


def test_foreign_objects_are_refused(context: OperationContext, cluster: Topology, target: Target) -> None:
    cluster = replace(cluster, backups=Backups("s3://backups/hybrid", "us-east-1", "http://127.0.0.1:9"))
    plan = plan_bringup(cluster, target, compare_live=False)
    steps = [step for step in plan if step.operation in find_name_based_operations("kubernetes")]
    steps.append(replace(steps[0], id="kubernetes/writes", operation="kubernetes.writes"))
    steps.append(replace(plan["kubernetes/vault-namespace"], operation="kubernetes.empty-namespace"))
    replica = plan["kubernetes/tron-statefulset"]
    steps.remove(replica)
    steps.append(replace(replica, operation="chains.replica"))
    # This cluster has no PrometheusRule resource, so a ConfigMap stands in for the rules.
    config = plan["kubernetes/vault-config"]
    steps.remove(config)
    steps.append(replace(config, operation="kubernetes.alert-rules"))
    tested_separately = {"kubernetes.claim"}
    assert {step.operation for step in steps} == find_name_based_operations("kubernetes") - tested_separately
    for step in steps:
        foreign = create_foreign_object(context, get_step_manifest(step))
        assert assert_refused(step, context) == [foreign["metadata"]["uid"]]
        if step.operation != "kubernetes.writes":
            assert_refused(replace(step, intent="remove"), context)
        assert context.connections.kubernetes.read(foreign) == foreign


def test_a_claim_in_a_foreign_namespace_is_refused(context: OperationContext, plan: Plan) -> None:
    namespace = create_foreign_object(context, make_core_object("Namespace", "shop"))
    claim = make_core_object("PersistentVolumeClaim", "data-tron-0", namespace="shop")
    step = plan["kubernetes/tron-statefulset"].with_operation(StatefulSetClaim(manifest=claim))
    assert assert_refused(step, context) == [namespace["metadata"]["uid"]]


def test_statefulset_with_volumes_is_deleted_by_its_name(context: OperationContext, plan: Plan) -> None:
    step = plan["kubernetes/tron-statefulset"]
    manifest = get_step_manifest(step)
    settle(plan["kubernetes/chains-namespace"], context)
    settle(step, context)
    metadata = {key: manifest["metadata"][key] for key in ("name", "namespace")}
    named = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata}
    removal = replace(step, operation="kubernetes.apply", intent="remove", settings={"manifest": named})

    found = create_operation(removal).probe(context)

    assert manifest["spec"]["volumeClaimTemplates"]
    assert isinstance(found, Found) and not found.differs


def test_ownership_survives_edit_but_not_recreation(context: OperationContext, plan: Plan) -> None:
    step = plan["kubernetes/vault-config"]
    api = context.connections.kubernetes
    settle(plan["kubernetes/vault-namespace"], context)
    settle(step, context)
    edited = get_step_manifest(step) | {"data": {"other": "value"}}
    path = api.path("v1", "ConfigMap", "vault", edited["metadata"]["name"])
    api.request("PUT", f"{path}?fieldManager=kubectl-replace", body=edited)
    settle(step, context)

    api.remove(edited)
    create_foreign_object(context, edited)
    context.ownership.record(assert_refused(step, context))
    settle(step, context)
    assert api.read(edited)["data"] == {**edited["data"], **get_step_manifest(step)["data"]}


@pytest.mark.parametrize(("age_s", "owned"), [(0, True), (86400, False)])
def test_legacy_objects_are_owned_by_manager_or_age(
    context: OperationContext, plan: Plan, tmp_path: Path, age_s: int, owned: bool
) -> None:
    namespace = plan["kubernetes/vault-namespace"]
    account = plan["kubernetes/vault-serviceaccount-vault"]
    context.connections.kubernetes.apply(get_step_manifest(namespace))
    create_foreign_object(context, get_step_manifest(account))
    with Journal(tmp_path / "released.sqlite", clock=lambda: time.time() - age_s) as journal:
        journal.add("released", account.id, RecordKind.RESULT)
        unowned = find_unowned([namespace, account], context.with_changes(journal=journal)).by_step
    assert not unowned[namespace.id]
    assert (not unowned[account.id]) is owned


@pytest.mark.parametrize("credentials", ["kubeconfig", "client"])
def test_destroy_spares_services_of_another_cluster(
    context: OperationContext,
    cluster: Topology,
    target: Target,
    tmp_path: Path,
    credentials: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    step = destroy(cluster, target, compare_live=False)["remove/kubernetes/load-balancers"]
    service = make_core_object("Service", "shop", namespace="default") | {
        "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}
    }

    def make_target(api: Any, kubeconfig: str) -> Target:
        api.apply(make_core_object("Node", "master-1"))
        api.apply(service)
        (tmp_path / "kubeconfig").write_text(kubeconfig)
        if credentials == "client":
            client = config.new_client_from_config(str(tmp_path / "kubeconfig"))
            return replace(target, clients=Clients(kubernetes=client))
        return replace(target, kubeconfig=str(tmp_path / "kubeconfig"))

    owned_api = context.connections.kubernetes
    with open_context(
        make_target(owned_api, context.secret_store.require(KUBECONFIG).reveal_text()), "hybrid"
    ) as owned_context:
        settle(step, owned_context)
    assert owned_api.read(service) is None
    monkeypatch.setattr(pki, "get_shared_ca", cache(pki.get_shared_ca.__wrapped__))
    with closing(ApiServerGroup()) as other, other.connect() as foreign:
        with open_context(make_target(foreign, json.dumps(other.kubeconfig())), "hybrid") as foreign_context:
            assert_refused(step, foreign_context)
        assert foreign.read(service) is not None


def test_foreign_probe_pod_and_lease_are_untouched(context: OperationContext) -> None:
    api = context.connections.kubernetes
    create_foreign_object(context, make_core_object("ServiceAccount", "default", namespace="default"))
    name = "meshlab-probe-0"
    pod = create_foreign_object(
        context, probe.build_pod(name, ["a"]) | make_core_object("Pod", name, namespace="default")
    )
    assert run_probes(context, {name: ["a"]})[0].status == "failed"
    assert api.read(pod) == pod

    create_foreign_object(
        context,
        make_core_object("Lease", "meshlab", namespace="kube-system")
        | {"apiVersion": "coordination.k8s.io/v1"},
    )
    with pytest.raises(LeaseForbidden):
        KubernetesLeaseBackend(lambda: api).read()
