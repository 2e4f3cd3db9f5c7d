"""Exporting a cluster's credentials, and backing up and restoring its secret store."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

import meshlab
from fakes.fake_operations import make_kubeconfig
from meshlab.commands.bringup.credentials import backup, credentials, restore
from meshlab.commands.bringup.journals import journal as look_at
from meshlab.live import yaml_text
from meshlab.live.access.public import PublicAccess
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.target import ReachRule, Target
from meshlab.model import InputError
from meshlab.model.spec import data_file
from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import RecordKind
from meshlab.provision.state.seal import seal
from meshlab.provision.state.secret_store import SecretStore, SecretStoreError
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.maintenance.etcd_recovery import open_snapshot_store
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.keys import INIT_REPLY

SPEC = data_file("reference.yaml")


@pytest.fixture
def real_target_file(target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """The file of a real target with a provisioned cluster."""
    monkeypatch.setenv("MESHLAB_KEYS", str(tmp_path / "keys"))
    real_target = replace(target, name="prod", dial_rules=(), real=True)
    workspace = Workspace.ensure(real_target, "hybrid")
    with Lease(workspace) as journal:
        journal.add("run", "strongbox/talosconfig", RecordKind.RESULT, data={"kept": TALOSCONFIG})
    store = SecretStore(workspace.secret_store, workspace.secret_store_key)
    store.put(TALOSCONFIG, Secret("context: hybrid"))
    store.put(KUBECONFIG, make_kubeconfig(pki.create_ca("ecdsa")))
    store.put(INIT_REPLY, Secret('{"keys": ["share"]}'))
    path = tmp_path / "prod.json"
    real_target.save(path)
    return str(path)


@pytest.fixture
def passphrase_file(tmp_path: Path) -> Path:
    path = tmp_path / "passphrase"
    path.write_text("five plain words in line\n")
    return path


def test_snapshot_is_exported_with_the_name_of_its_key_shares(
    real_target_file: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    with open_context(Target.load(Path(real_target_file)), "hybrid") as context:
        store = context.secret_store
        store.update({INIT_REPLY: Secret('{"keys_base64": ["b2xk"], "root_token": "root"}')})
        name = f"vault-20261220T151216Z-{keys.fingerprint_keys(keys.get_current_keys(store))}"
        open_snapshot_store(context).save(name, [b"Vault's ", b"archive"])
        keys.store_pending_keys(store, [Secret("bmV3")], "a rekey")
        keys.promote_pending_keys(store)

    backup(SPEC, real_target_file, snapshot=name)
    [shares] = re.findall(r"vault-shares\S+json", capsys.readouterr().out)
    credentials(SPEC, real_target_file, Path("mine"), shares=True, approve="credentials hybrid")
    live = meshlab.reference().bind(target=real_target_file)

    assert json.loads(Path("mine", shares).read_text())["keys_base64"] == ["b2xk"]
    assert Path("vault.snap").read_bytes() == b"Vault's archive"
    assert live.snapshot(export=name, output="second.snap").read_bytes() == b"Vault's archive"
    with pytest.raises(InputError, match="exists"):
        live.snapshot(export=name)
    with pytest.raises(InputError, match="export="):
        live.snapshot(output="cluster.zip")
    with pytest.raises(InputError, match="passphrase-file"):
        backup(SPEC, real_target_file, Path("third.snap"), Path("passphrase"), snapshot=name)


def test_export_needs_approval_and_writes_private_files(real_target_file: str, tmp_path: Path) -> None:
    folder = tmp_path / "mine"
    with pytest.raises(InputError, match="credentials hybrid"):
        credentials(SPEC, real_target_file, folder)
    assert not folder.exists()
    credentials(SPEC, real_target_file, folder, approve="credentials hybrid")
    assert {f.name: f.stat().st_mode & 0o777 for f in folder.glob("[!.]*")} == {
        "kubeconfig": 0o600,
        "talosconfig": 0o600,
    }
    assert "https://10.20.1.11:6443" in (folder / "kubeconfig").read_text()
    credentials(SPEC, real_target_file, folder, shares=True, approve="credentials hybrid")
    assert json.loads((folder / "vault-shares.json").read_text()) == {"keys": ["share"]}


def test_public_cluster_exports_public_endpoint(
    real_target_file: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(PublicAccess, "address", lambda route, machine: "192.0.2.7")
    replace(Target.load(real_target_file), reach=(ReachRule("10.20.0.0/16", "public"),)).save(
        real_target_file
    )
    credentials(SPEC, real_target_file, tmp_path / "mine", approve="credentials hybrid")
    cluster = yaml_text.load((tmp_path / "mine" / "kubeconfig").read_text())["clusters"][0]["cluster"]
    assert (cluster["server"], cluster["tls-server-name"]) == ("https://192.0.2.7:6443", "10.20.1.11")


def test_missing_store_is_reported_and_restored(
    real_target_file: str, passphrase_file: Path, tmp_path: Path
) -> None:
    backup_file = tmp_path / "sealed"
    target = Target.load(real_target_file)
    backup(SPEC, real_target_file, backup_file, passphrase_file)
    assert b"context: hybrid" not in backup_file.read_bytes()
    workspace = Workspace.ensure(target, "hybrid")
    workspace.secret_store.unlink()
    workspace.secret_store_key.unlink()
    with pytest.raises(SecretStoreError, match="is missing, but its cluster"), open_context(target, "hybrid"):
        pass
    passphrase_file.write_text("other words than these")
    with pytest.raises(SecretStoreError, match="wrong passphrase"):
        restore(SPEC, backup_file, real_target_file, passphrase_file=passphrase_file)
    passphrase_file.write_text("five plain words in line")
    restore(SPEC, backup_file, real_target_file, passphrase_file=passphrase_file)
    with open_context(target, "hybrid") as context:
        assert context.secret_store.require(TALOSCONFIG) == Secret(b"context: hybrid")
    with pytest.raises(InputError, match="already exists"):
        restore(SPEC, backup_file, real_target_file, passphrase_file=passphrase_file)


def test_backup_restores_next_to_different_journal(
    real_target_file: str, passphrase_file: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    backup_file = tmp_path / "sealed"
    target = Target.load(real_target_file)
    workspace = Workspace.ensure(target, "hybrid")
    with Journal(workspace.journal) as journal:
        seal(journal, SecretStore.for_workspace(workspace))
    backup(SPEC, real_target_file, backup_file, passphrase_file)
    other_target = replace(target, directory=tmp_path / "another machine")
    other_target.save(tmp_path / "there.json")
    other_target_file = str(tmp_path / "there.json")
    with Lease(Workspace.ensure(other_target, "hybrid")) as journal:
        journal.add("run", "aws/vpc", RecordKind.RESULT)
        restore(SPEC, backup_file, other_target_file, passphrase_file=passphrase_file)
        capsys.readouterr()
        look_at("verify", SPEC, other_target_file, as_json=True)
        assert json.loads(capsys.readouterr().out) == {"rows": 1, "sealed": False}
        seal(journal, SecretStore.for_workspace(Workspace.ensure(other_target, "hybrid")))


def test_continuing_without_backup_needs_approval(real_target_file: str) -> None:
    target = Target.load(real_target_file)
    Workspace.ensure(target, "hybrid").secret_store.unlink()
    with pytest.raises(InputError, match="lost hybrid"):
        restore(SPEC, None, real_target_file, lost=True)
    restore(SPEC, None, real_target_file, lost=True, approve="lost hybrid")
    with open_context(target, "hybrid") as context:
        assert context.secret_store.names() == ()


def test_state_directory_does_not_contain_key(real_target_file: str, tmp_path: Path) -> None:
    workspace = Workspace.ensure(Target.load(real_target_file), "hybrid")
    assert tmp_path / "keys" == workspace.secret_store_key.parent
    key = workspace.secret_store_key.read_bytes()
    assert all(key not in file.read_bytes() for file in workspace.directory.rglob("*") if file.is_file())
    workspace.secret_store_key.unlink()
    with pytest.raises(SecretStoreError, match="is missing"):
        SecretStore.for_workspace(workspace).names()


def test_a_short_passphrase_is_refused(real_target_file: str, passphrase_file: Path, tmp_path: Path) -> None:
    passphrase_file.write_text("short")
    with pytest.raises(InputError, match="at least 12"):
        backup(SPEC, real_target_file, tmp_path / "sealed", passphrase_file)
    assert not (tmp_path / "sealed").exists()
