"""Save and restore snapshots on three real servers, including after a rekey and onto empty disks."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from fakes.fake_operations import make_fast_target
from meshlab.live.secret import Secret
from meshlab.live.target import Target, TargetTimeouts
from meshlab.live.vault import VaultClient
from meshlab.live.vault.archive import NotASnapshot, verify_snapshot
from meshlab.model import InputError
from meshlab.model.spec import reference
from meshlab.provision import observed_state
from meshlab.provision.maintenance.recovery.vault_restore import (
    RestoreSource,
    _add_restore_steps,
    plan_restore,
)
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.maintenance.etcd_recovery import open_snapshot_store
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import connect_to_active
from meshlab.provision.systems.vault.snapshots import TEMPORARY_KEYS
from support.provision.operation_context import make_context
from support.provision.vault_data import (
    PODS,
    perform_operation,
    read_administrator_policy,
    read_secret,
    retry_on_leader,
    unseal_all,
    use_administrator,
    write_secret,
)
from support.vault_servers import SERVERS, VaultSite, provide_auto_seal, start_vault_site, until


def test_legacy_marker_is_read_from_cubbyhole(on_vault: OperationContext) -> None:
    def write_legacy_marker() -> None:
        with connect_to_active(on_vault, PODS) as client:
            client.request_secret("DELETE", "sys/policy/meshlab-copy")
            client.write("cubbyhole/meshlab", {"copy": "vault-of-before"})

    retry_on_leader(write_legacy_marker)
    assert perform_operation(on_vault, "vault.known", copy="vault-of-before").passed


def test_snapshot_is_restored_and_verified(on_vault: OperationContext, vault_servers: VaultSite) -> None:
    write_secret(on_vault, "one")
    snapshot = perform_operation(on_vault, "vault.save").name
    write_secret(on_vault, "two")

    perform_operation(on_vault, "vault.restore", copy=snapshot)
    unseal_all(on_vault, vault_servers)

    assert perform_operation(on_vault, "vault.known", copy=snapshot).passed
    assert not perform_operation(on_vault, "vault.known", copy="vault-of-another-time").passed
    assert read_secret(on_vault) == "one"


def test_restore_plan_lists_losses_and_needs_keys(
    on_vault: OperationContext, vault_servers: VaultSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    @contextmanager
    def open_test_context(target: Target, cluster: str) -> Iterator[OperationContext]:
        with open_context(target, cluster) as context:
            yield on_vault.with_changes(journal=context.journal)

    monkeypatch.setattr(observed_state, "open_context", open_test_context)
    monkeypatch.setattr(observed_state.ObservedState, "resolve_mode", lambda *_: "direct")
    write_secret(on_vault, "one")

    def mount_unversioned_engine() -> None:
        with connect_to_active(on_vault, PODS) as client:
            if "old/" not in client.engines():
                client.enable_engine("kv", "old", version="1")

    retry_on_leader(mount_unversioned_engine)
    snapshot = perform_operation(on_vault, "vault.save").name
    taken_at = int(time.time())  # snapshot times have one-second resolution
    until(lambda: int(time.time()) > taken_at)
    write_secret(on_vault, "two")

    plan = plan_restore(reference(), on_vault.target, Path(snapshot))

    [unknown, lost] = plan.edits["vault/restore"]
    assert (unknown.path, "times unknown" in str(unknown.current)) == ("old/", True)
    assert lost.path == "kv/chains/night"
    assert str(lost.current).startswith("version ")
    assert {"vault/save", "vault/restore", "vault/voters"} <= plan.ancestors("vault/known")
    assert (
        PlanRequest.from_plan(plan, reference()).format_command("a.yaml")
        == f"meshlab apply a.yaml --recover vault --snapshot {snapshot}"
    )

    folder = Workspace.ensure(on_vault.target, on_vault.cluster).directory / "copies"
    foreign = snapshot[:-8] + "00000000"
    (folder / foreign).write_bytes((folder / snapshot).read_bytes())
    with pytest.raises(CannotPlan, match="not in the secret store"):
        plan_restore(reference(), on_vault.target, Path(foreign))
    with pytest.raises(InputError, match="file named none"):
        plan_restore(reference(), on_vault.target, Path("none"))


@pytest.mark.long
def test_restore_reverts_to_earlier_keys(
    on_vault: OperationContext, vault_servers: VaultSite, tmp_path: Path
) -> None:
    write_secret(on_vault, "before the keys changed")
    snapshot = perform_operation(on_vault, "vault.save").name
    before = keys.fingerprint_keys(keys.get_current_keys(on_vault.secret_store))
    perform_operation(on_vault, "vault.rekey", shares=4, threshold=3)
    write_secret(on_vault, "later")
    assert before in keys.export_previous_keys(on_vault.secret_store)

    perform_operation(use_administrator(on_vault, tmp_path / "admin.token"), "vault.restore", copy=snapshot)
    unseal_all(on_vault, vault_servers)
    assert keys.fingerprint_keys(keys.get_current_keys(on_vault.secret_store)) == before
    for number in range(3):
        vault_servers.restart(number)
    unseal_all(on_vault, vault_servers)

    assert read_secret(on_vault) == "before the keys changed"


@pytest.mark.long
def test_restore_to_empty_disks_survives_crash(
    on_vault: OperationContext, vault_servers: VaultSite, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    write_secret(on_vault, "all that is left")
    administrator = use_administrator(on_vault, tmp_path / "admin.token")
    snapshot = perform_operation(on_vault, "vault.save").name
    vault_servers.wipe()
    until(lambda: all(vault_servers.client(n).health().code == 501 for n in range(3)))

    def interrupt_on_key_removal(changes: dict[str, Any]) -> None:
        if changes.get(TEMPORARY_KEYS, "") is None:
            raise KeyboardInterrupt
        original(changes)

    original = on_vault.secret_store.update
    with monkeypatch.context() as patch:
        patch.setattr(on_vault.secret_store, "update", interrupt_on_key_removal)
        with pytest.raises(KeyboardInterrupt):
            perform_operation(administrator, "vault.restore", copy=snapshot)
    perform_operation(administrator, "vault.restore", copy=snapshot)
    vault_servers.restart(0)
    unseal_all(on_vault, vault_servers)

    assert perform_operation(administrator, "vault.known", copy=snapshot).passed
    assert TEMPORARY_KEYS not in on_vault.secret_store
    assert read_secret(on_vault) == "all that is left"


@pytest.mark.long
@pytest.mark.parametrize("server", SERVERS)
def test_pods_that_joined_the_temporary_vault_become_voters(
    server: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With auto-unseal, empty pods join as soon as the first one is initialised for the restore.

    The root token is revoked, and the target's token is not in the snapshot.
    """
    with provide_auto_seal(server, tmp_path) as (kind, settings), start_vault_site(tmp_path, server) as site:

        def wipe() -> None:
            site.wipe()
            until(lambda: all(site.client(n).health().code == 501 for n in range(3)))

        def revoke_root() -> None:
            with connect_to_active(context, PODS, token) as client:
                client.revoke_self()

        for number in range(3):
            config = tmp_path / f"{number}.hcl"
            config.write_text(f'{config.read_text()}seal "{kind}" {{\n{settings}\n}}\n')
        wipe()
        target = replace(make_fast_target(tmp_path / "state"), timeouts=TargetTimeouts.short())
        context = make_context(target).with_changes(connections=site.connections)
        keep = partial(context.secret_store.put, keys.INIT_REPLY)
        token = site.client(0).initialize(keep, shares=1, threshold=1, auto_unseal=True).root_token
        write_secret(context, "all that is left")
        policy = read_administrator_policy() + 'path "kv/data/*" { capabilities = ["read"] }'
        context = use_administrator(context, tmp_path / "admin.token", policy)
        retry_on_leader(revoke_root)
        snapshot = perform_operation(context, "vault.save").name
        valid_token = (tmp_path / "admin.token").read_text()
        (tmp_path / "admin.token").write_text("newer-than-the-snapshot")
        wipe()
        restore = VaultClient.restore

        def restore_if_all_have_joined(*arguments: Any, **options: Any) -> None:
            assert not any(site.client(n).health().sealed for n in range(3))
            restore(*arguments, **options)

        monkeypatch.setattr(VaultClient, "restore", restore_if_all_have_joined)
        builder = PlanBuilder(reference(), target)
        source = RestoreSource(datetime.now(UTC), name=snapshot)
        _add_restore_steps(builder, PODS, source, initialised=False)
        for step in builder.steps:
            if step.operation == "vault.restore":
                perform_operation(context, step.operation, **step.settings)
            elif step.operation == "vault.restart":
                site.restart(PODS.index(*step.settings["pods"]))

        with pytest.raises(keys.TokenRejected, match="vault_token_file"):
            perform_operation(context, "vault.restored-voters")
        (tmp_path / "admin.token").write_text(valid_token)
        site.wait_for_voters(Secret(valid_token))
        assert read_secret(context) == "all that is left"

        monkeypatch.undo()
        perform_operation(context, "vault.restore", copy=snapshot)  # now into a running Vault
        assert len(perform_operation(context, "vault.restored-voters").details["voters"]) == 3
        result = perform_operation(context, "vault.known", copy=snapshot)
        assert result.passed and "warning" not in result.message


@pytest.mark.nightly
@pytest.mark.long
def test_wiped_pod_rejoins_and_catches_up(on_vault: OperationContext, vault_servers: VaultSite) -> None:
    """Raft still lists a voter of that name and assumes that it has the whole log."""
    write_secret(on_vault, "before its disk went")
    lost = (vault_servers.find_active() + 1) % 3
    vault_servers.wipe([lost])
    unseal_all(on_vault, vault_servers)
    perform_operation(on_vault, "vault.voters")

    # From here on there is no quorum without it.
    other = min({0, 1, 2} - {lost, vault_servers.find_active()})
    vault_servers.restart(other)
    assert read_secret(on_vault) == "before its disk went"
    write_secret(on_vault, "afterwards")
    unseal_all(on_vault, vault_servers)


def test_corrupt_snapshot_is_rejected(on_vault: OperationContext) -> None:
    snapshot = perform_operation(on_vault, "vault.save").name
    text = b"".join(open_snapshot_store(on_vault).read(snapshot))
    assert verify_snapshot([text]).index > 0
    flipped = [text[:offset] + bytes([text[offset] ^ 0xFF]) + text[offset + 1 :] for offset in (9000, -6)]
    for damaged in (text[:-3000], b"", b"notes", *flipped):
        with pytest.raises(NotASnapshot):
            verify_snapshot([damaged])
