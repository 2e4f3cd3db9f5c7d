"""Each step's Vault policy is sufficient and has no unused path, as enforced by three real servers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from fakes.fake_world import quick_target
from meshlab.live.secret import Secret
from meshlab.live.vault import VaultError
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.policies import vault_paths
from meshlab.provision.maintenance.recovery.vault_copy import plan_restore
from meshlab.provision.maintenance.rotation.shares import plan_rekey
from meshlab.provision.maintenance.snapshots import plan_save
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Found, StepFailed
from meshlab.provision.systems.permissions import Right
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import active
from support.provision.operation_context import context
from support.vault_servers import SERVERS, until, vault_site

PODS = ["vault-0", "vault-1", "vault-2"]
MADE = ("sys/auth/kubernetes", "sys/auth/keeper", "sys/mounts/kv", "sys/audit/stdout", "sys/audit/file")


@pytest.fixture(scope="module", params=SERVERS)
def here(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Context]:
    """A context with a token file and dedicated servers, because these tests disable mounts and devices."""
    folder = tmp_path_factory.mktemp("rights")
    with vault_site(folder, request.param) as site:
        base = context(replace(quick_target(folder / "state"), vault_token_file=str(folder / "token")))
        site.found(lambda reply: base.strongbox.put(keys.INIT_REPLY, reply))
        authority = site.authority.certificate
        base.strongbox.put(VAULT_AUTHORITY, Secret(f"{authority}\0{site.authority.key.reveal()}"))
        kubernetes = SimpleNamespace(get=lambda *_: {"data": {"ca.crt": authority}}, list=lambda *_: [])
        yield base.within(connections=SimpleNamespace(vault=site.connections.vault, kubernetes=kubernetes))


def allow(here: Context, rights: set[Right]) -> None:
    """Remove the mounts and devices that steps create, and give the target a token with only these permissions."""
    with active(here, PODS, keys.good(here.strongbox).root_token) as root:
        for path in MADE:
            with suppress(VaultError):  # OpenBao has its audit devices from its configuration
                root.answer("DELETE", path)
        root.write_policy("meshlab", "\n".join(vault_paths(rights)) or "# nothing")
        response = root.answer(
            "POST", "auth/token/create-orphan", {"policies": ["meshlab"], "no_default_policy": True}
        )
    Path(here.target.vault_token_file).write_text(
        json.loads(response.reveal())["auth"]["client_token"] + "\n"
    )


def carry(here: Context, step: Step) -> None:
    operation = operation_for(step)
    operation.probe(here)
    operation.perform(here.within(token=step.id))
    operation.probe(here)


def step_of(here: Context, name: str) -> Step:
    if name == "save":
        return plan_save(reference(), here.target, "vault").steps[0]
    return plan_bringup(reference(), here.target, looked=False)[f"vault/{name}"]


@pytest.mark.parametrize(
    "name", ["autopilot", "voters", "audit", "policy", "kv", "kubernetes-auth", "may-save", "save"]
)
def test_a_step_is_done_with_its_policy_and_not_without_any_path_of_it(here: Context, name: str) -> None:
    step = step_of(here, name)
    if name == "audit":
        step = replace(step, settings={**step.settings, "file": "audit/own.log"})
    permissions = operation_for(step).rights()
    allow(here, permissions)
    with active(here, PODS) as client:
        declared = name == "audit" and bool(client.audit_devices())
    carry(here, step)
    assert name == "save" or operation_for(step).probe(here).differs == ()  # type: ignore[union-attr]

    paths = {permission.on for permission in permissions if permission.system == "vault"} - set(
        MADE[3:] if declared else ()
    )
    assert paths
    for path in sorted(paths):
        allow(here, {permission for permission in permissions if permission.on != path})
        with pytest.raises(StepFailed, match="permission denied"):
            carry(here, step)


def test_a_policy_that_somebody_widened_is_a_difference(here: Context) -> None:
    step = step_of(here, "policy")
    allow(here, operation_for(step).rights())
    with active(here, PODS) as client:
        client.write_policy("chains", 'path "kv/*" {\n  capabilities = ["read"]\n}\n')
    outcome = operation_for(step).probe(here)
    assert isinstance(outcome, Found) and '- policy chains: path "kv/*" {' in outcome.differs[0].lines()
    carry(here, step)
    assert operation_for(step).probe(here) == Found()


def test_new_shares_are_made_with_their_policy(here: Context) -> None:
    step = plan_rekey(reference(), here.target, "3/4")["vault/rekey"]
    allow(here, operation_for(step).rights())
    carry(here, step)
    assert len(keys.good(here.strongbox).shares) == 4


def test_a_copy_is_put_back_by_the_root_token_only(here: Context) -> None:
    with pytest.raises(CannotPlan, match="requires the root token"):
        plan_restore(reference(), here.target, Path("vault-of-yesterday"))


def test_it_is_the_root_token_that_is_revoked_and_the_targets_goes_on_looking(here: Context) -> None:
    autopilot = step_of(here, "autopilot")
    allow(here, operation_for(autopilot).rights())
    carry(here, autopilot)

    carry(here, replace(autopilot, operation="vault.revoke-root"))

    with (
        pytest.raises(StepFailed, match="denied"),
        active(here, PODS, keys.good(here.strongbox).root_token) as root,
    ):
        root.policies()
    until(lambda: operation_for(autopilot).probe(here) == Found())
    Path(here.target.vault_token_file).unlink()
    with pytest.raises(StepFailed, match="vault_token_file") as failed:
        operation_for(autopilot).probe(here)
    assert failed.value.reaction == "needs-you"
