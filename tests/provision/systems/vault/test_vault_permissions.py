"""Each step's Vault policy is sufficient and has no unused path, as enforced by three real servers."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from fnmatch import fnmatch
from pathlib import Path
from types import SimpleNamespace

import pytest

from fakes.fake_operations import make_fast_target
from meshlab.incident.collect.collectors.vault import AUTHENTICATED_PATHS
from meshlab.live.secret import Secret
from meshlab.live.vault import VaultError
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.policies import render_vault_rules
from meshlab.provision.maintenance.rotation.shares import plan_rekey
from meshlab.provision.maintenance.snapshots import plan_snapshot
from meshlab.provision.manifests.vault import build_data_directory_config
from meshlab.provision.plan.outcome import Found, StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.permissions import Permission
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import connect_to_active
from meshlab.provision.systems.vault.system import SYSTEM
from support.provision.operation_context import make_context
from support.provision.vault_data import read_administrator_policy, use_administrator
from support.vault_servers import SERVERS, start_vault_site, until

PODS = ["vault-0", "vault-1", "vault-2"]
CREATED_PATHS = (
    "sys/auth/kubernetes",
    "sys/auth/keeper",
    "sys/mounts/kv",
    "sys/audit/stdout",
    "sys/audit/file",
)


@pytest.fixture(scope="module", params=SERVERS)
def ctx(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[OperationContext]:
    """A context with a token file and dedicated servers, because these tests disable mounts and devices."""
    folder = tmp_path_factory.mktemp("rights")
    with start_vault_site(folder, request.param) as site:
        base = make_context(
            replace(make_fast_target(folder / "state"), vault_token_file=str(folder / "token"))
        )
        site.initialize(lambda reply: base.secret_store.put(keys.INIT_REPLY, reply))
        authority = site.authority.certificate
        base.secret_store.put(VAULT_AUTHORITY, Secret(f"{authority}\0{site.authority.key.reveal()}"))
        kubernetes = SimpleNamespace(get=lambda *_: {"data": {"ca.crt": authority}}, list=lambda *_: [])
        yield base.with_changes(
            connections=SimpleNamespace(**vars(site.connections) | {"kubernetes": kubernetes})
        )


def reset_and_grant(here: OperationContext, permissions: set[Permission]) -> None:
    """Remove the mounts and devices that steps create, and give the target a token with only these permissions."""
    with connect_to_active(here, PODS, keys.get_current_keys(here.secret_store).root_token) as root:
        for path in CREATED_PATHS:
            with suppress(VaultError):  # OpenBao has its audit devices from its configuration
                root.request_secret("DELETE", path)
        root.write_policy("meshlab", "\n".join(render_vault_rules(permissions)) or "# nothing")
        response = root.request_secret(
            "POST", "auth/token/create-orphan", {"policies": ["meshlab"], "no_default_policy": True}
        )
    Path(here.target.vault_token_file).write_text(
        json.loads(response.reveal())["auth"]["client_token"] + "\n"
    )


def run_step(here: OperationContext, step: Step) -> None:
    operation = create_operation(step)
    operation.probe(here)
    operation.perform(here.with_changes(token=step.id))
    operation.probe(here)


def get_step(here: OperationContext, name: str) -> Step:
    if name == "save":
        return plan_snapshot(reference(), here.target, "vault").steps[0]
    return plan_bringup(reference(), here.target, compare_live=False)[f"vault/{name}"]


@pytest.mark.parametrize(
    "name", ["autopilot", "voters", "audit", "policy", "kv", "kubernetes-auth", "may-save", "save"]
)
@pytest.mark.usefixtures("pod_exec")
def test_step_policy_is_sufficient_and_minimal(ctx: OperationContext, name: str) -> None:
    step = get_step(ctx, name)
    if name == "audit":
        step = replace(step, settings={**step.settings, "file": "audit/own.log"})
    permissions = create_operation(step).permissions()
    reset_and_grant(ctx, permissions)
    with connect_to_active(ctx, PODS) as client:
        declared = name == "audit" and bool(client.audit_devices())
    run_step(ctx, step)
    assert name == "save" or create_operation(step).probe(ctx).differs == ()  # type: ignore[union-attr]

    paths = {permission.resource for permission in permissions if permission.system == "vault"} - set(
        CREATED_PATHS[3:] if declared else ()
    )
    assert paths
    for path in sorted(paths):
        reset_and_grant(ctx, {permission for permission in permissions if permission.resource != path})
        with pytest.raises(StepFailed, match="permission denied"):
            run_step(ctx, step)


def test_widened_policy_is_drift(ctx: OperationContext) -> None:
    step = get_step(ctx, "policy")
    reset_and_grant(ctx, create_operation(step).permissions())
    with connect_to_active(ctx, PODS) as client:
        client.write_policy("chains", 'path "kv/*" {\n  capabilities = ["read"]\n}\n')
    outcome = create_operation(step).probe(ctx)
    assert isinstance(outcome, Found) and '- policy chains: path "kv/*" {' in outcome.differs[0].lines()
    run_step(ctx, step)
    assert create_operation(step).probe(ctx) == Found()


def test_rekey_works_with_its_policy(ctx: OperationContext) -> None:
    step = plan_rekey(reference(), ctx.target, "3/4")["vault/rekey"]
    reset_and_grant(ctx, create_operation(step).permissions())
    run_step(ctx, step)
    assert len(keys.get_current_keys(ctx.secret_store).shares) == 4


def test_manuals_policy_matches_the_operations() -> None:
    """It allows what any operation needs, and each of its rules for meshlab is needed."""
    settings = {"pods": PODS, "pod": PODS[0], "name": "chains", "role": "chains", "file": "audit.log"}
    settings["manifest"] = build_data_directory_config()
    step = Step(id="a", system="vault", title="", why="", operation="", settings=settings)
    needed = {
        (permission.resource, permission.verb)
        for operation in SYSTEM.operations
        for permission in operation.from_step(step).permissions()
        if permission.system == "vault"
    } | {(path, "read") for path in AUTHENTICATED_PATHS.values()}
    rules = re.findall(
        r'path "(.+)" { capabilities = (.+) }', read_administrator_policy().split("# Not for")[0]
    )
    matches = [
        {(path, verb) for path, verb in needed if fnmatch(path, pattern) and verb == allowed}
        for pattern, capabilities in rules
        for allowed in json.loads(capabilities)
    ]
    assert all(matches) and set().union(*matches) == needed


@pytest.mark.usefixtures("pod_exec")
def test_manuals_policy_is_sufficient(ctx: OperationContext) -> None:
    reset_and_grant(ctx, set())
    root = ctx.with_changes(target=replace(ctx.target, vault_token_file=""))
    use_administrator(root, Path(ctx.target.vault_token_file))
    for name in ("autopilot", "voters", "audit", "policy", "kv", "kubernetes-auth", "may-save", "save"):
        run_step(ctx, get_step(ctx, name))
    run_step(ctx, replace(plan_rekey(reference(), ctx.target, "2/5")["vault/rekey"], id="second rekey"))
    assert len(keys.get_current_keys(ctx.secret_store).shares) == 5
    with connect_to_active(ctx, PODS) as client:
        assert all(map(client.read, AUTHENTICATED_PATHS.values()))
        assert client.read("auth/token/accessors?list=true")["keys"]


def test_revoking_root_keeps_target_token_valid(ctx: OperationContext) -> None:
    autopilot = get_step(ctx, "autopilot")
    reset_and_grant(ctx, create_operation(autopilot).permissions())
    run_step(ctx, autopilot)

    run_step(ctx, replace(autopilot, operation="vault.revoke-root"))

    with (
        pytest.raises(StepFailed, match="denied"),
        connect_to_active(ctx, PODS, keys.get_current_keys(ctx.secret_store).root_token) as root,
    ):
        root.policies()
    until(lambda: create_operation(autopilot).probe(ctx) == Found())
    ctx.secret_store.update({keys.ROOT_REVOKED: None})  # as if an operator had revoked it
    with pytest.raises(keys.TokenRejected, match="vault_token_file"):
        create_operation(autopilot).probe(ctx.with_changes(target=replace(ctx.target, vault_token_file="")))
    run_step(ctx, replace(autopilot, operation="vault.revoke-root"))
    Path(ctx.target.vault_token_file).unlink()
    with pytest.raises(StepFailed, match="vault_token_file") as failed:
        create_operation(autopilot).probe(ctx)
    assert failed.value.reaction == "needs-you"
