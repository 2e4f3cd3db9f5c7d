"""Rekeying three real servers: after a crash at any point, the stored keys still unseal them."""

from __future__ import annotations

from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from fakes.fake_operations import make_fast_target
from meshlab.live.secret import Secret
from meshlab.live.vault import VaultClient, VaultError
from meshlab.live.vault.rekeying import RekeyClient
from meshlab.model import InputError
from meshlab.model.spec import reference
from meshlab.provision.maintenance.rotation.shares import plan_rekey
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.request import PlanRequest
from meshlab.provision.run.attempt import StepAttempt
from meshlab.provision.run.executor import ignore_boundary
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.keys import ROOT_REVOKED
from support.clock import retry_timeouts
from support.provision.operation_context import make_context
from support.vault_servers import VaultSite, until


class Killed(BaseException):
    """A simulated SIGKILL, which the runner does not catch."""


@pytest.fixture
def site(vault_servers: VaultSite) -> VaultSite:
    return vault_servers


@pytest.fixture
def ctx(on_vault: OperationContext) -> OperationContext:
    return on_vault


def rekey(here: OperationContext, run: str, shares: str):
    """Run the rekey step with a journal, as a runner does."""
    step = plan_rekey(reference(), here.target, shares)["vault/rekey"]
    with Lease(Workspace.ensure(here.target, here.cluster)) as journal:
        return StepAttempt(run, step, here.with_changes(journal=journal), journal, ignore_boundary).execute()


def restart_and_unseal(here: OperationContext, site: VaultSite, number: int = 2) -> None:
    """Restart a server and unseal it with the stored keys."""
    site.restart(number)
    plan = plan_rekey(reference(), here.target, "2/3")
    create_operation(plan[f"vault/unseal-vault-{number}"]).perform(here)


def check_key_sets(here: OperationContext, site: VaultSite) -> list[bool]:
    """Return whether Vault accepts each stored key set."""
    sets = keys.list_key_sets(here.secret_store)

    def ask_active_server() -> list[bool]:
        with site.client(site.find_active(), sets[0].root_token) as client:
            return [RekeyClient(client).are_keys_valid(key_set.unseal_keys) for key_set in sets]

    return until(ask_active_server)


# The call after which the runner is killed: (owner, function, path suffix, marker in the response).
CRASH_POINTS = {
    "rekey started": (VaultClient, "request_secret", "init", b"started"),
    "reply with new keys lost": (VaultClient, "request_secret", "update", b"complete"),
    "new keys stored": (keys, "store_pending_keys", "", b""),
    "verification reply lost": (VaultClient, "request_secret", "verify", b"complete"),
    "finished but not journaled": (keys, "promote_pending_keys", "", b""),
}


@pytest.mark.parametrize("moment", CRASH_POINTS)
def test_interrupted_rekey_keeps_keys_and_resumes(
    moment: str, ctx: OperationContext, site: VaultSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner, name, path, marker = CRASH_POINTS[moment]
    original = getattr(owner, name)
    stored = ctx.secret_store.require(keys.INIT_REPLY)

    def call_then_crash(*args: Any, **kwargs: Any) -> Any:
        answer = original(*args, **kwargs)
        if not path or (args[1:2] == ("POST",) and args[2].endswith(path) and marker in answer.reveal()):
            raise Killed
        return answer

    with monkeypatch.context() as patch:
        patch.setattr(owner, name, call_then_crash)
        with pytest.raises(Killed):
            rekey(ctx, moment, "2/4")
    site.wait_for_voters(keys.get_current_keys(ctx.secret_store).root_token)
    restart_and_unseal(ctx, site)

    assert rekey(ctx, moment, "2/4").to_stored()["shares"] == 4

    assert ctx.secret_store.require(keys.INIT_REPLY) != stored
    assert keys.PENDING_KEYS not in ctx.secret_store
    assert len(keys.get_current_keys(ctx.secret_store).unseal_keys) == 4
    assert check_key_sets(ctx, site)[0]
    assert not any(check_key_sets(ctx, site)[1:])


def test_rekey_is_idempotent_within_a_run(ctx: OperationContext) -> None:
    rekey(ctx, "once", "2/3")
    stored = ctx.secret_store.require(keys.INIT_REPLY)
    rekey(ctx, "once", "2/3")
    assert ctx.secret_store.require(keys.INIT_REPLY) == stored


def test_foreign_rekey_is_not_cancelled(ctx: OperationContext, site: VaultSite) -> None:
    runs = (f"ours {number}" for number in count())

    def rekey_beside_another() -> StepFailed | None:
        """Return the failure, or None if it succeeded. Vault forgets a rekey when its leader changes."""
        with site.client(site.find_active(), keys.get_current_keys(ctx.secret_store).root_token) as client:
            foreign = RekeyClient(client)
            foreign.begin(3, 2)
            try:
                rekey(ctx, next(runs), "2/3")
            except StepFailed as error:
                with suppress(VaultError):  # It is no longer the leader.
                    foreign.cancel()
                return error if error.reaction == "needs-you" else None
        return None

    error = retry_timeouts(rekey_beside_another, lambda error: error is None)
    assert "another rekey" in str(error)


def test_offline_pod_unseals_with_previous_keys(ctx: OperationContext, site: VaultSite) -> None:
    site.wait_for_voters(keys.get_current_keys(ctx.secret_store).root_token)
    offline = (site.find_active() + 1) % 3
    site.processes[offline].kill()
    rekey(ctx, "without one", "3/5")
    restart_and_unseal(ctx, site, offline)
    until(lambda: site.client(offline).health().code in (200, 429))


@pytest.mark.parametrize("shares", ["5/3", "1/3", "3", "0/0", "3/256", "three of five"])
def test_invalid_share_counts_are_rejected(shares: str, ctx: OperationContext) -> None:
    with pytest.raises(InputError, match="any 3 of 5"):
        plan_rekey(reference(), ctx.target, shares)


def test_plan_reproduces_its_command(ctx: OperationContext) -> None:
    plan = plan_rekey(reference(), ctx.target, "3/5")
    assert {f"vault/unseal-vault-{n}" for n in range(3)} <= plan.ancestors("vault/rekey")
    assert (
        PlanRequest.from_plan(plan, reference()).format_command("a.yaml")
        == "meshlab apply a.yaml --rekey 3/5"
    )


def test_rekey_is_refused_without_token(tmp_path: Path) -> None:
    target = make_fast_target(tmp_path)
    make_context(target).secret_store.put(ROOT_REVOKED, Secret("yes"))
    with pytest.raises(CannotPlan, match="root token was revoked"):
        plan_rekey(reference(), target, "3/5")


def test_secret_store_changes_several_entries(ctx: OperationContext) -> None:
    store: SecretStore = ctx.secret_store
    store.update({"a": Secret("1"), "b": Secret("2")})
    store.update({"a": None, "b": Secret("3")})
    assert "a" not in store
    assert store.require("b").reveal() == b"3"
