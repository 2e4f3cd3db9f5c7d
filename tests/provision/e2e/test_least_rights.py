"""End-to-end runs with credentials that have only the permissions that `plan --policy` lists."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.commands.bringup.asked import Asked
from meshlab.emulate import lifecycle
from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import drift, plan_bringup
from meshlab.provision.export.policies import NAME, RBAC, VAULT, policies
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.vault.operations import active
from support.clock import until
from support.e2e_cluster import moved_reference, start

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]
PODS = ["vault-0", "vault-1", "vault-2"]


@pytest.fixture(scope="module")
def moved(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    return moved_reference(tmp_path_factory.mktemp("spec"))


@pytest.fixture(scope="module")
def narrow(moved: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    folder = tmp_path_factory.mktemp("embedded")
    embedded = lifecycle.up(Path(moved.origin), state=folder / "state")
    yield replace(embedded, kubeconfig=str(folder / "kubeconfig"), vault_token_file=str(folder / "token"))
    lifecycle.down(folder / "state")


def owners(narrow: Target) -> Target:
    return replace(narrow, kubeconfig="", vault_token_file="")


def allow_on_kubernetes(plan: Plan, topology: Topology, narrow: Target) -> None:
    """Follow docs/operations.md: apply the roles and issue a service account token."""
    with opened(owners(narrow), topology.name) as context:
        until(lambda: context.connections.kubernetes.ready(), "the Kubernetes API")
        api = context.connections.kubernetes
        for kind in ("RoleBinding", "Role"):
            for item in api.list("rbac.authorization.k8s.io/v1", kind, fields=f"metadata.name={NAME}"):
                api.remove(item)
        for item in yaml_text.load_all(policies(plan, topology, narrow.region)[RBAC]):
            namespace = item["metadata"].get("namespace", "kube-system")
            if api.find("v1", "Namespace", namespace) is None:
                metadata = {"name": namespace, "labels": {"kubernetes.io/metadata.name": namespace}}
                api.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
            api.apply(item)
        token_request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
        response = api.request(
            "POST", api.path("v1", "ServiceAccount", "kube-system", NAME) + "/token", body=token_request
        )
        config = yaml_text.load(context.strongbox.need(KUBECONFIG).reveal_text())
    config["users"][0]["user"] = {"token": response["status"]["token"]}
    Path(narrow.kubeconfig).write_text(yaml_text.dump(config))


def allow_on_vault(plan: Plan, topology: Topology, narrow: Target) -> None:
    leader_step = replace(
        plan_bringup(topology, narrow, looked=False)["vault/voters"], operation="vault.leads"
    )
    with opened(owners(narrow), topology.name) as context:
        operation_for(leader_step).perform(context)
        with active(context, PODS) as root:
            root.write_policy(NAME, policies(plan, topology, narrow.region).get(VAULT, "# nothing"))
            response = root.answer(
                "POST", "auth/token/create-orphan", {"policies": [NAME], "no_default_policy": True}
            )
    Path(narrow.vault_token_file).write_text(json.loads(response.reveal())["auth"]["client_token"])


def test_a_bring_up_stops_where_it_is_not_allowed_yet_and_goes_on_when_it_is(
    moved: Topology, narrow: Target
) -> None:
    plan = plan_bringup(moved, narrow)
    run = start(plan, moved, narrow)
    assert run.wait() is Outcome.FAILED and narrow.kubeconfig in run.text, run.text
    allow_on_kubernetes(plan, moved, narrow)
    run = start_or_attach(plan, moved, narrow)
    assert run.wait() is Outcome.NEEDS_YOU and "vault_token_file" in run.text, run.text
    allow_on_vault(plan, moved, narrow)

    run = start_or_attach(plan, moved, narrow)

    assert run.wait() is Outcome.DONE, run.text
    checks = run.results()["verify/claims"]["claims"]
    assert isinstance(checks, list) and all(
        item["holds"] and "unknown" not in item["measured"] for item in checks
    )
    until(lambda: not drift(moved, narrow), "no drift")


PLANS = {
    "reboot": Asked(reboot=("master-2",)),
    "save": Asked(save="vault"),
    "rekey": Asked(rekey="2/3"),
    "upgrade": Asked(upgrade="kubernetes"),
    "destroy": Asked(destroy=True),
}


@pytest.mark.parametrize("name", PLANS)
def test_each_later_plan_is_made_and_run_with_its_own_rights(
    moved: Topology, narrow: Target, name: str
) -> None:
    spec = (
        replace(moved, versions=replace(moved.versions, kubernetes="v1.36.4")) if name == "upgrade" else moved
    )
    preview = PLANS[name].plan(spec, owners(narrow), looked=False)
    allow_on_kubernetes(preview, spec, narrow)
    allow_on_vault(preview, spec, narrow)

    run = start(PLANS[name].plan(spec, narrow), spec, narrow)

    assert run.wait() is Outcome.DONE, run.text
