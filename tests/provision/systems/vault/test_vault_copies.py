"""Save and restore snapshots on three real servers, including after a rekey and onto empty disks."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from meshlab.commands.bringup.asked import Asked
from meshlab.live.target import Target
from meshlab.live.vault.archive import NotASnapshot, examined
from meshlab.model import InputError
from meshlab.model.spec import reference
from meshlab.provision import observed_state
from meshlab.provision.maintenance.recovery.vault_copy import plan_restore
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.talos.maintenance.recovering import copies
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.copying import FOR_A_MOMENT
from meshlab.provision.systems.vault.operations import active
from support.provision.vault_data import PODS, do, patient, read, whole, write
from support.vault_servers import VaultSite, until


def test_a_copy_of_an_earlier_meshlab_is_known_by_the_root_tokens_cubbyhole(on_vault: Context) -> None:
    def write_legacy_marker() -> None:
        with active(on_vault, PODS) as client:
            client.answer("DELETE", "sys/policy/meshlab-copy")
            client.write("cubbyhole/meshlab", {"copy": "vault-of-before"})

    patient(write_legacy_marker)
    assert do(on_vault, "vault.known", copy="vault-of-before")["holds"]


def test_what_was_saved_comes_back_and_a_mark_of_its_time_proves_it(
    on_vault: Context, vault_servers: VaultSite
) -> None:
    write(on_vault, "one")
    snapshot = do(on_vault, "vault.save")["copy"]
    write(on_vault, "two")

    do(on_vault, "vault.restore", copy=snapshot)
    whole(on_vault, vault_servers)

    assert do(on_vault, "vault.known", copy=snapshot)["holds"]
    assert not do(on_vault, "vault.known", copy="vault-of-another-time")["holds"]
    assert read(on_vault) == "one"


def test_a_plan_says_what_is_lost_and_refuses_a_copy_that_nobody_could_open(
    on_vault: Context, vault_servers: VaultSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    @contextmanager
    def open_test_context(target: Target, cluster: str) -> Iterator[Context]:
        with opened(target, cluster) as context:
            yield on_vault.within(journal=context.journal)

    monkeypatch.setattr(observed_state, "opened", open_test_context)
    monkeypatch.setattr(observed_state.Situation, "mode", lambda *_: "direct")
    write(on_vault, "one")
    with active(on_vault, PODS) as client:
        client.enable_engine("kv", "old", version="1")
    snapshot = do(on_vault, "vault.save")["copy"]
    taken_at = int(time.time())  # snapshot times have one-second resolution
    until(lambda: int(time.time()) > taken_at)
    write(on_vault, "two")

    plan = plan_restore(reference(), on_vault.target, Path(snapshot))

    [unknown, lost] = plan.edits["vault/restore"]
    assert (unknown.place, "times unknown" in str(unknown.there)) == ("old/", True)
    assert lost.place == "kv/chains/night"
    assert str(lost.there).startswith("version ")
    assert {"vault/save", "vault/restore", "vault/voters"} <= plan.ancestors("vault/known")
    assert (
        Asked.of(plan, reference()).command("a.yaml")
        == f"meshlab apply a.yaml --recover vault --snapshot {snapshot}"
    )

    folder = Workspace.of(on_vault.target, on_vault.cluster).directory / "copies"
    foreign = snapshot[:-8] + "00000000"
    (folder / foreign).write_bytes((folder / snapshot).read_bytes())
    with pytest.raises(CannotPlan, match="not in the secret store"):
        plan_restore(reference(), on_vault.target, Path(foreign))
    with pytest.raises(InputError, match="file named none"):
        plan_restore(reference(), on_vault.target, Path("none"))


@pytest.mark.long
def test_a_copy_of_earlier_keys_opens_with_them_after_a_restart(
    on_vault: Context, vault_servers: VaultSite
) -> None:
    write(on_vault, "before the keys changed")
    snapshot = do(on_vault, "vault.save")["copy"]
    before = keys.mark(keys.good(on_vault.strongbox))
    do(on_vault, "vault.rekey", shares=4, threshold=3)
    write(on_vault, "later")

    do(on_vault, "vault.restore", copy=snapshot)
    whole(on_vault, vault_servers)
    assert keys.mark(keys.good(on_vault.strongbox)) == before
    for number in range(3):
        vault_servers.restart(number)
    whole(on_vault, vault_servers)

    assert read(on_vault) == "before the keys changed"


@pytest.mark.long
def test_empty_disks_are_filled_although_the_runner_is_killed_on_the_way(
    on_vault: Context, vault_servers: VaultSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    write(on_vault, "all that is left")
    snapshot = do(on_vault, "vault.save")["copy"]
    vault_servers.empty()
    until(lambda: all(vault_servers.client(n).health().code == 501 for n in range(3)))

    def interrupt_on_key_removal(changes: dict[str, Any]) -> None:
        if changes.get(FOR_A_MOMENT, "") is None:
            raise KeyboardInterrupt
        original(changes)

    original = on_vault.strongbox.change
    with monkeypatch.context() as patch:
        patch.setattr(on_vault.strongbox, "change", interrupt_on_key_removal)
        with pytest.raises(KeyboardInterrupt):
            do(on_vault, "vault.restore", copy=snapshot)
    do(on_vault, "vault.restore", copy=snapshot)
    vault_servers.restart(0)
    whole(on_vault, vault_servers)

    assert FOR_A_MOMENT not in on_vault.strongbox
    assert read(on_vault) == "all that is left"


@pytest.mark.nightly
@pytest.mark.long
def test_a_pod_that_comes_back_empty_under_its_former_name_gets_everything(
    on_vault: Context, vault_servers: VaultSite
) -> None:
    """Raft still lists a voter of that name and assumes that it has the whole log."""
    write(on_vault, "before its disk went")
    with active(on_vault, PODS) as client:
        lost = next(number for number, pod in enumerate(PODS) if pod != client.name)
    vault_servers.empty([lost])
    whole(on_vault, vault_servers)
    do(on_vault, "vault.voters")

    # From here on there is no quorum without it.
    other = next(n for n in range(3) if n != lost and not vault_servers.client(n).health().active)
    vault_servers.restart(other)
    assert read(on_vault) == "before its disk went"
    write(on_vault, "afterwards")
    whole(on_vault, vault_servers)


def test_a_snapshot_that_was_cut_off_or_altered_is_none(on_vault: Context) -> None:
    snapshot = do(on_vault, "vault.save")["copy"]
    text = b"".join(copies(on_vault).read(snapshot))
    assert examined([text]).index > 0
    for damaged in (text[:-3000], b"", b"notes", text[:9000] + b"x" + text[9001:]):
        with pytest.raises(NotASnapshot):
            examined([damaged])
