"""New unseal shares on three real servers: a runner killed at any moment leaves a set that opens them."""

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
    """The runner ends here, as by SIGKILL: nobody catches it."""


@pytest.fixture
def site(vault_servers: VaultSite) -> VaultSite:
    return vault_servers


@pytest.fixture
def here(on_vault: Context) -> Context:
    return on_vault


def rekey(here: Context, run: str, shares: str) -> dict[str, Any]:
    """Does the step as a runner does it, with a journal."""
    step = plan_rekey(reference(), here.target, shares)["vault/rekey"]
    with Lease(Workspace.of(here.target, here.cluster)) as journal:
        return Attempt(run, step, here.within(journal=journal), journal, nowhere).settle()


def opens(here: Context, site: VaultSite, number: int = 2) -> None:
    """Starts a server anew and unseals it with what is in the strongbox."""
    site.restart(number)
    plan = plan_rekey(reference(), here.target, "2/3")
    operation_for(plan[f"vault/unseal-vault-{number}"]).perform(here)


def good(here: Context, site: VaultSite) -> list[bool]:
    """Says of each set in the strongbox whether it is the one that is good now."""
    leads = next(n for n in range(3) if site.client(n).health().active)
    sets = keys.sets(here.strongbox)
    with site.client(leads, sets[0].root_token) as client:
        return [Rekeying(client).good(known.unseal_keys) for known in sets]


# What the runner has just done: a call whose answer has this mark, or a change of the strongbox.
MOMENTS = {
    "the change was begun": (VaultClient, "answer", "init", b"started"),
    "the new keys were made, and their answer lost": (VaultClient, "answer", "update", b"complete"),
    "the new keys are in the strongbox": (keys, "keep_to_come", "", b""),
    "the new keys are good, and nobody heard it": (VaultClient, "answer", "verify", b"complete"),
    "all is done, and the journal does not say so": (keys, "they_came", "", b""),
}


@pytest.mark.parametrize("moment", MOMENTS)
def test_a_runner_killed_on_the_way_leaves_keys_that_open_and_the_next_one_ends_it(
    moment: str, here: Context, site: VaultSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner, name, path, mark = MOMENTS[moment]
    real = getattr(owner, name)
    kept = here.strongbox.need(keys.INIT_REPLY)

    def last(*given: Any, **more: Any) -> Any:
        answer = real(*given, **more)
        if not path or (given[1:2] == ("POST",) and given[2].endswith(path) and mark in answer.reveal()):
            raise Killed
        return answer

    with monkeypatch.context() as killing:
        killing.setattr(owner, name, last)
        with pytest.raises(Killed):
            rekey(here, moment, "2/4")
    site.whole(keys.good(here.strongbox).root_token)
    opens(here, site)

    assert rekey(here, moment, "2/4")["shares"] == 4

    assert here.strongbox.need(keys.INIT_REPLY) != kept
    assert keys.TO_COME not in here.strongbox
    assert len(keys.good(here.strongbox).unseal_keys) == 4
    assert good(here, site)[0]
    assert not any(good(here, site)[1:])


def test_done_again_by_the_same_run_it_changes_nothing(here: Context) -> None:
    rekey(here, "once", "2/3")
    kept = here.strongbox.need(keys.INIT_REPLY)
    rekey(here, "once", "2/3")
    assert here.strongbox.need(keys.INIT_REPLY) == kept


def test_a_change_that_somebody_else_began_is_theirs(here: Context, site: VaultSite) -> None:
    leads = next(n for n in range(3) if site.client(n).health().active)
    with site.client(leads, keys.good(here.strongbox).root_token) as client:
        theirs = Rekeying(client)
        theirs.begin(3, 2)
        with pytest.raises(StepFailed, match="another rekey") as refused:
            rekey(here, "ours", "2/3")
        assert refused.value.reaction == "needs-you"
        theirs.cancel()


def test_a_pod_that_was_away_opens_with_the_keys_of_its_time(here: Context, site: VaultSite) -> None:
    site.whole(keys.good(here.strongbox).root_token)
    away = next(n for n in range(3) if not site.client(n).health().active)
    site.processes[away].kill()
    rekey(here, "without one", "3/5")
    opens(here, site, away)
    until(lambda: site.client(away).health().code == 429)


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
    box: Strongbox = here.strongbox
    box.change({"a": Secret("1"), "b": Secret("2")})
    box.change({"a": None, "b": Secret("3")})
    assert "a" not in box
    assert box.need("b").reveal() == b"3"
