"""Rejected tokens, restores with an administrator's token, and exports, on three real servers."""

from __future__ import annotations

import json
import stat
import subprocess
import sys
from contextlib import closing, contextmanager, nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import hvac
import pytest

from fakes.fake_operations import make_fast_target
from meshlab.live.clients import BOUND_VAULT_TOKEN, Clients
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.live.vault.archive import verify_snapshot
from meshlab.live.vault.bound import BoundVaultClient
from meshlab.model import InputError
from meshlab.model.spec import reference
from meshlab.provision.maintenance import snapshots
from meshlab.provision.maintenance.snapshot_export import export_vault_snapshot
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.request import PlanRequest
from meshlab.provision.run.attach import RunHandle, _write_run_directory
from meshlab.provision.state.snapshot_store import SnapshotDamaged
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import connect_to_active, fetch_autopilot_state
from meshlab.provision.systems.vault.restore_diff import find_changes_since
from meshlab.provision.systems.vault.tokens import find_token_problem, is_accepted
from support.doc_snippets import find_block, run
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
from support.vault_servers import VaultSite, require_server_binary, until


def with_token_file(context: OperationContext, file: Path) -> OperationContext:
    return context.with_changes(target=replace(context.target, vault_token_file=str(file)))


@pytest.mark.parametrize("content", [None, "", "hunter2\nhunter3", "hunter2é", "hunter2"])
def test_unusable_token_names_its_file(
    on_vault: OperationContext, tmp_path: Path, content: str | None
) -> None:
    file = tmp_path / "admin.token"
    if content is not None:
        file.write_text(content)
    context = with_token_file(on_vault, file)

    with pytest.raises(keys.TokenRejected, match="vault_token_file") as rejected:
        retry_on_leader(lambda: fetch_autopilot_state(context, PODS))

    assert rejected.value.reaction == "needs-you"
    assert str(file) in str(rejected.value) and "hunter" not in str(rejected.value)
    assert str(file) in until(lambda: find_token_problem(context, PODS))


def test_resumed_run_gets_the_new_token_file(tmp_path: Path) -> None:
    target = make_fast_target(tmp_path)
    plan = PlanRequest(save="vault").plan(reference(), target, compare_live=False)
    directory = Workspace.ensure(target, plan.cluster).run(plan.run)
    _write_run_directory(directory, plan, reference(), target)
    edited = replace(target, vault_token_file=str(tmp_path / "admin.token"))

    RunHandle(plan, reference(), edited, (sys.executable, "-c", "pass"))._start_process().join()

    assert Target.load(directory.target).vault_token_file == edited.vault_token_file


def test_missing_permission_is_not_an_invalid_token(on_vault: OperationContext, tmp_path: Path) -> None:
    context = use_administrator(on_vault, tmp_path / "token", "# nothing")
    assert find_token_problem(context, PODS) == ""
    with pytest.raises(keys.TokenRejected, match="--policy"):
        retry_on_leader(lambda: fetch_autopilot_state(context, PODS))


@pytest.mark.parametrize("operation", [PlanRequest(save="vault"), PlanRequest(rekey="2/3")])
def test_rejected_token_is_refused_before_approval(
    on_vault: OperationContext, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, operation: PlanRequest
) -> None:
    file = tmp_path / "token"
    file.write_text("revoked")
    context = with_token_file(on_vault, file)
    monkeypatch.setattr(snapshots, "open_context", lambda *_: nullcontext(context))

    with pytest.raises(CannotPlan, match="vault_token_file"):
        operation.plan(reference(), context.target)
    assert operation.plan(reference(), context.target, compare_live=False).steps  # as for --policy
    use_administrator(on_vault, file)
    assert operation.plan(reference(), context.target).steps


def test_unreadable_engine_is_listed_as_not_checked(on_vault: OperationContext, tmp_path: Path) -> None:
    write_secret(on_vault, "one")
    context = use_administrator(on_vault, tmp_path / "token", 'path "sys/mounts" { capabilities = ["read"] }')

    def list_changes():
        with connect_to_active(context, PODS) as client:
            return find_changes_since(client, datetime.now(UTC))

    assert "not checked" in {edit.path: str(edit.current) for edit in retry_on_leader(list_changes)}["kv/"]


@pytest.mark.long
@pytest.mark.parametrize(
    "created", [pytest.param("before the snapshot", marks=pytest.mark.nightly), "after the snapshot"]
)
def test_restore_with_an_administrators_token(
    on_vault: OperationContext, vault_servers: VaultSite, tmp_path: Path, created: str
) -> None:
    context = use_administrator(on_vault, tmp_path / "token")
    write_secret(on_vault, "one")
    snapshot = perform_operation(context, "vault.save").name
    write_secret(on_vault, "two")
    if created == "after the snapshot":
        use_administrator(on_vault, tmp_path / "token")

    perform_operation(context, "vault.restore", copy=snapshot)
    unseal_all(on_vault, vault_servers)
    until(lambda: read_secret(on_vault) == "one")

    assert len(perform_operation(context, "vault.restored-voters").details["voters"]) == 3
    result = perform_operation(context, "vault.known", copy=snapshot)
    assert result.passed and result.message.startswith("warning:")  # the root token is valid
    assert bool(find_token_problem(context, PODS)) == (created == "after the snapshot")
    assert perform_operation(context, "vault.known").passed  # as after the restore of a file


@pytest.mark.long
@pytest.mark.nightly
def test_restore_through_the_users_client(
    on_vault: OperationContext, vault_servers: VaultSite, tmp_path: Path
) -> None:
    use_administrator(on_vault, tmp_path / "token")
    write_secret(on_vault, "one")
    snapshot = perform_operation(on_vault, "vault.save").name
    write_secret(on_vault, "two")

    @contextmanager
    def connect(pod: str, token: Secret[str] | None = None):
        url = f"https://127.0.0.1:{vault_servers.ports[int(pod[-1])]}"
        if token is not BOUND_VAULT_TOKEN:
            yield vault_servers.client(int(pod[-1]), token)
            return
        own = hvac.Client(url, (tmp_path / "token").read_text(), verify=str(vault_servers.folder / "ca.crt"))
        with closing(own.adapter):
            yield BoundVaultClient(own, timeout_s=60)

    context = on_vault.with_changes(
        target=replace(on_vault.target, clients=Clients(vault=object())),
        connections=SimpleNamespace(**vars(on_vault.connections) | {"vault": connect}),
    )
    perform_operation(context, "vault.restore", copy=snapshot)
    unseal_all(on_vault, vault_servers)
    until(lambda: read_secret(on_vault) == "one")
    assert perform_operation(context, "vault.known", copy=snapshot).passed


@pytest.mark.long
def test_export_is_private_and_works_with_vaults_own_tools(
    on_vault: OperationContext, vault_servers: VaultSite, tmp_path: Path
) -> None:
    write_secret(on_vault, "exported")
    snapshot = perform_operation(on_vault, "vault.save").name
    write_secret(on_vault, "later")
    file = tmp_path / "vault.snap"

    assert "vault-shares.json" in export_vault_snapshot(on_vault.target, on_vault.cluster, snapshot, file)

    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    command = [str(require_server_binary(vault_servers.server)), "operator", "raft", "snapshot"]
    if vault_servers.server == "vault":
        report = subprocess.check_output([*command, "inspect", "-format=json", str(file)])
        assert json.loads(report)["Meta"]["Index"] == verify_snapshot([file.read_bytes()]).index
    use_administrator(on_vault, tmp_path / "token")
    environment = {
        "HOME": str(tmp_path),
        "VAULT_ADDR": f"https://127.0.0.1:{vault_servers.ports[vault_servers.find_active()]}",
        "VAULT_CACERT": str(vault_servers.folder / "ca.crt"),
        "VAULT_TOKEN": (tmp_path / "token").read_text(),
    }
    subprocess.run([*command, "restore", str(file)], env=environment, check=True)
    unseal_all(on_vault, vault_servers)
    until(lambda: read_secret(on_vault) == "exported")


def test_failed_export_changes_no_file(on_vault: OperationContext, tmp_path: Path) -> None:
    snapshot = perform_operation(on_vault, "vault.save").name
    export = partial(export_vault_snapshot, on_vault.target, on_vault.cluster)
    (tmp_path / "mine").write_text("mine")
    (tmp_path / "link").symlink_to("missing")
    for name, file in ((snapshot, "mine"), (snapshot, "link"), (snapshot, "a/b"), ("../journal", "new")):
        with pytest.raises(InputError):
            export(name, tmp_path / file)

    stored = Workspace.locate(on_vault.target, on_vault.cluster).directory / "copies" / snapshot
    stored.write_bytes(stored.read_bytes()[:-10])
    with pytest.raises(SnapshotDamaged):
        export(snapshot, tmp_path / "new")
    stored.unlink()

    assert sorted(path.name for path in tmp_path.iterdir()) == ["link", "mine"]
    assert (tmp_path / "mine").read_text() == "mine"


@pytest.mark.long
def test_manuals_logins_are_created_and_revoked(
    on_vault: OperationContext, vault_servers: VaultSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = str(require_server_binary(vault_servers.server))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("VAULT_ADDR", f"https://127.0.0.1:{vault_servers.ports[vault_servers.find_active()]}")
    monkeypatch.setenv("VAULT_CACERT", str(vault_servers.folder / "ca.crt"))
    Path("admin.hcl").write_text(read_administrator_policy())
    Path("login.txt").write_text("a password")

    def call(command: str) -> str:
        return subprocess.run([program, *command.split()], capture_output=True, text=True).stdout

    def follow(words: str) -> None:
        run(["bash", "-ec", find_block("sh", words).text.replace("bao ", f"{program} ")])

    monkeypatch.setenv("VAULT_TOKEN", keys.get_current_keys(on_vault.secret_store).root_token.reveal())
    follow("auth enable userpass")
    orphan = json.loads(call("token create -orphan -format=json"))["auth"]
    monkeypatch.setenv("VAULT_TOKEN", "expired")
    follow("auth/userpass/login/alice")
    monkeypatch.setenv("VAULT_TOKEN", Path("admin.token").read_text())
    assert call("write auth/userpass/users/bob password=his token_policies=meshlab-admin")
    token = call("write -field=token auth/userpass/login/bob password=his")
    assert token and is_accepted(on_vault, PODS, Secret(token))

    follow("auth/userpass/users/bob")
    assert orphan["accessor"] in call("list auth/token/accessors")
    assert call(f"token lookup -accessor {orphan['accessor']}")
    assert call(f"token revoke -accessor {orphan['accessor']}")

    for revoked in (token, orphan["client_token"]):
        until(lambda revoked=revoked: not is_accepted(on_vault, PODS, Secret(revoked)))
    assert not call("write auth/userpass/login/bob password=his")
    assert stat.S_IMODE(Path("admin.token").stat().st_mode) == 0o600
    assert is_accepted(with_token_file(on_vault, Path("admin.token")), PODS)
