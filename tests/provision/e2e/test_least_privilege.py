"""End-to-end runs with credentials that have only the permissions that `plan --policy` lists."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import detect_drift, plan_bringup
from meshlab.provision.export.policies import RBAC_FILE, RBAC_NAME, VAULT_POLICY_FILE, export_policies
from meshlab.provision.plan.plan import Plan
from meshlab.provision.request import PlanRequest
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.operations import connect_to_active
from support.clock import until
from support.e2e_cluster import load_isolated_reference, start

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]
PODS = ["vault-0", "vault-1", "vault-2"]


@pytest.fixture(scope="module")
def reference_spec(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    return load_isolated_reference(tmp_path_factory.mktemp("spec"))


@pytest.fixture(scope="module")
def restricted(reference_spec: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    folder = tmp_path_factory.mktemp("embedded")
    embedded = lifecycle.up(Path(reference_spec.origin), state=folder / "state")
    yield replace(embedded, kubeconfig=str(folder / "kubeconfig"), vault_token_file=str(folder / "token"))
    lifecycle.down(folder / "state")


def as_admin(restricted: Target) -> Target:
    return replace(restricted, kubeconfig="", vault_token_file="")


def grant_kubernetes_access(plan: Plan, topology: Topology, restricted: Target) -> None:
    """Follow docs/operations.md: apply the roles and issue a service account token."""
    with open_context(as_admin(restricted), topology.name) as context:
        until(lambda: context.connections.kubernetes.ready(), "the Kubernetes API")
        api = context.connections.kubernetes
        for kind in ("RoleBinding", "Role"):
            for item in api.list("rbac.authorization.k8s.io/v1", kind, fields=f"metadata.name={RBAC_NAME}"):
                api.remove(item)
        for item in yaml_text.load_all(export_policies(plan, topology, restricted.region)[RBAC_FILE]):
            namespace = item["metadata"].get("namespace", "kube-system")
            if api.find("v1", "Namespace", namespace) is None:
                metadata = {"name": namespace, "labels": {"kubernetes.io/metadata.name": namespace}}
                api.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
            api.apply(item)
        token_request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
        response = api.request(
            "POST", api.path("v1", "ServiceAccount", "kube-system", RBAC_NAME) + "/token", body=token_request
        )
        config = yaml_text.load(context.secret_store.require(KUBECONFIG).reveal_text())
    config["users"][0]["user"] = {"token": response["status"]["token"]}
    Path(restricted.kubeconfig).write_text(yaml_text.dump(config))


def grant_vault_access(plan: Plan, topology: Topology, restricted: Target) -> None:
    leader_step = replace(
        plan_bringup(topology, restricted, compare_live=False)["vault/voters"], operation="vault.leads"
    )
    with open_context(as_admin(restricted), topology.name) as context:
        create_operation(leader_step).perform(context)
        with connect_to_active(context, PODS) as root:
            root.write_policy(
                RBAC_NAME,
                export_policies(plan, topology, restricted.region).get(VAULT_POLICY_FILE, "# nothing"),
            )
            response = root.request_secret(
                "POST", "auth/token/create-orphan", {"policies": [RBAC_NAME], "no_default_policy": True}
            )
    Path(restricted.vault_token_file).write_text(json.loads(response.reveal())["auth"]["client_token"])


def test_bring_up_resumes_once_access_is_granted(reference_spec: Topology, restricted: Target) -> None:
    plan = plan_bringup(reference_spec, restricted)
    run = start(plan, reference_spec, restricted)
    assert run.wait() is Outcome.FAILED and restricted.kubeconfig in run.text, run.text
    grant_kubernetes_access(plan, reference_spec, restricted)
    run = start_or_attach(plan, reference_spec, restricted)
    assert run.wait() is Outcome.NEEDS_YOU and "vault_token_file" in run.text, run.text
    grant_vault_access(plan, reference_spec, restricted)

    run = start_or_attach(plan, reference_spec, restricted)

    assert run.wait() is Outcome.DONE, run.text
    checks = run.results()["verify/claims"].to_stored()["claims"]
    assert isinstance(checks, list) and all(
        item["holds"] and "unknown" not in item["measured"] for item in checks
    )
    until(lambda: not detect_drift(reference_spec, restricted), "no drift")


PLANS = {
    "reboot": PlanRequest(reboot=("master-2",)),
    "save": PlanRequest(save="vault"),
    "rekey": PlanRequest(rekey="2/3"),
    "upgrade": PlanRequest(upgrade="kubernetes"),
    "destroy": PlanRequest(destroy=True),
}


@pytest.mark.parametrize("name", PLANS)
def test_maintenance_plan_runs_with_its_policy(
    reference_spec: Topology, restricted: Target, name: str
) -> None:
    spec = (
        replace(reference_spec, versions=replace(reference_spec.versions, kubernetes="v1.36.4"))
        if name == "upgrade"
        else reference_spec
    )
    preview = PLANS[name].plan(spec, as_admin(restricted), compare_live=False)
    grant_kubernetes_access(preview, spec, restricted)
    grant_vault_access(preview, spec, restricted)

    run = start(PLANS[name].plan(spec, restricted), spec, restricted)

    assert run.wait() is Outcome.DONE, run.text
