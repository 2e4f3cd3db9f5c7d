"""Rekeying three real servers: after a crash at any point, the stored keys still unseal them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from fakes.fake_world import quick_target
from meshlab.commands.bringup.asked import Asked
from meshlab.live.secret import Secret
from meshlab.live.vault import VaultClient
from meshlab.live.vault.rekeying import Rekeying
from meshlab.model import InputError
from meshlab.model.spec import reference
from meshlab.provision.maintenance.rotation.shares import plan_rekey
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.run.attempt import Attempt
from meshlab.provision.run.executor import nowhere
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.keys import ROOT_REVOKED
from support.provision.operation_context import context
from support.vault_servers import VaultSite, until


class Killed(BaseException):
    """A simulated SIGKILL, which the runner does not catch."""


@pytest.fixture
def site(vault_servers: VaultSite) -> VaultSite:
    return vault_servers


@pytest.fixture
def here(on_vault: Context) -> Context:
    return on_vault


def rekey(here: Context, run: str, shares: str) -> dict[str, Any]:
    """Run the rekey step with a journal, as a runner does."""
    step = plan_rekey(reference(), here.target, shares)["vault/rekey"]
    with Lease(Workspace.of(here.target, here.cluster)) as journal:
        return Attempt(run, step, here.within(journal=journal), journal, nowhere).settle()


def opens(here: Context, site: VaultSite, number: int = 2) -> None:
    """Restart a server and unseal it with the stored keys."""
    site.restart(number)
    plan = plan_rekey(reference(), here.target, "2/3")
    operation_for(plan[f"vault/unseal-vault-{number}"]).perform(here)


def good(here: Context, site: VaultSite) -> list[bool]:
    """Return whether Vault accepts each stored key set."""
    leader = next(n for n in range(3) if site.client(n).health().active)
    sets = keys.sets(here.strongbox)
    with site.client(leader, sets[0].root_token) as client:
        return [Rekeying(client).good(key_set.unseal_keys) for key_set in sets]


# The call after which the runner is killed: (owner, function, path suffix, marker in the response).
MOMENTS = {
    "rekey started": (VaultClient, "answer", "init", b"started"),
    "reply with new keys lost": (VaultClient, "answer", "update", b"complete"),
    "new keys stored": (keys, "keep_to_come", "", b""),
    "verification reply lost": (VaultClient, "answer", "verify", b"complete"),
    "finished but not journaled": (keys, "they_came", "", b""),
}


@pytest.mark.parametrize("moment", MOMENTS)
def test_a_runner_killed_on_the_way_leaves_keys_that_open_and_the_next_one_ends_it(
    moment: str, here: Context, site: VaultSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner, name, path, marker = MOMENTS[moment]
    original = getattr(owner, name)
    stored = here.strongbox.need(keys.INIT_REPLY)

    def call_then_crash(*given: Any, **more: Any) -> Any:
        answer = original(*given, **more)
        if not path or (given[1:2] == ("POST",) and given[2].endswith(path) and marker in answer.reveal()):
            raise Killed
        return answer

    with monkeypatch.context() as patch:
        patch.setattr(owner, name, call_then_crash)
        with pytest.raises(Killed):
            rekey(here, moment, "2/4")
    site.whole(keys.good(here.strongbox).root_token)
    opens(here, site)

    assert rekey(here, moment, "2/4")["shares"] == 4

    assert here.strongbox.need(keys.INIT_REPLY) != stored
    assert keys.TO_COME not in here.strongbox
    assert len(keys.good(here.strongbox).unseal_keys) == 4
    assert good(here, site)[0]
    assert not any(good(here, site)[1:])


def test_done_again_by_the_same_run_it_changes_nothing(here: Context) -> None:
    rekey(here, "once", "2/3")
    stored = here.strongbox.need(keys.INIT_REPLY)
    rekey(here, "once", "2/3")
    assert here.strongbox.need(keys.INIT_REPLY) == stored


def test_a_change_that_somebody_else_began_is_theirs(here: Context, site: VaultSite) -> None:
    leader = next(n for n in range(3) if site.client(n).health().active)
    with site.client(leader, keys.good(here.strongbox).root_token) as client:
        foreign = Rekeying(client)
        foreign.begin(3, 2)
        with pytest.raises(StepFailed, match="another rekey") as caught:
            rekey(here, "ours", "2/3")
        assert caught.value.reaction == "needs-you"
        foreign.cancel()


def test_a_pod_that_was_away_opens_with_the_keys_of_its_time(here: Context, site: VaultSite) -> None:
    site.whole(keys.good(here.strongbox).root_token)
    offline = next(n for n in range(3) if not site.client(n).health().active)
    site.processes[offline].kill()
    rekey(here, "without one", "3/5")
    opens(here, site, offline)
    until(lambda: site.client(offline).health().code == 429)


@pytest.mark.parametrize("shares", ["5/3", "1/3", "3", "0/0", "3/256", "three of five"])
def test_shares_that_there_cannot_be_are_refused(shares: str, here: Context) -> None:
    with pytest.raises(InputError, match="any 3 of 5"):
        plan_rekey(reference(), here.target, shares)


def test_the_plan_is_named_by_the_command_that_made_it(here: Context) -> None:
    plan = plan_rekey(reference(), here.target, "3/5")
    assert {f"vault/unseal-vault-{n}" for n in range(3)} <= plan.ancestors("vault/rekey")
    assert Asked.of(plan, reference()).command("a.yaml") == "meshlab apply a.yaml --rekey 3/5"


def test_a_revoked_root_token_leaves_it_to_people(tmp_path: Path) -> None:
    target = quick_target(tmp_path)
    context(target).strongbox.put(ROOT_REVOKED, Secret("yes"))
    with pytest.raises(CannotPlan, match="root token was revoked"):
        plan_rekey(reference(), target, "3/5")


def test_the_strongbox_changes_several_secrets_at_once(here: Context) -> None:
    store: Strongbox = here.strongbox
    store.change({"a": Secret("1"), "b": Secret("2")})
    store.change({"a": None, "b": Secret("3")})
    assert "a" not in store
    assert store.need("b").reveal() == b"3"
