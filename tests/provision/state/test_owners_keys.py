"""Exporting a cluster's credentials, and backing up and restoring its secret store."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.fake_world import kubeconfig
from meshlab.commands.bringup.credentials import backup, credentials, restore
from meshlab.commands.bringup.journals import journal as look_at
from meshlab.live import yaml_text
from meshlab.live.access.public import Public
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.target import ReachRule, Target
from meshlab.model import InputError
from meshlab.model.spec import data_file
from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Kind
from meshlab.provision.state.seal import seal
from meshlab.provision.state.secret_store import Strongbox, StrongboxError
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.vault.keys import INIT_REPLY

SPEC = data_file("reference.yaml")


@pytest.fixture
def real(target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """The file of a real target with a provisioned cluster."""
    monkeypatch.setenv("MESHLAB_KEYS", str(tmp_path / "keys"))
    real_target = replace(target, name="prod", dial_rules=(), real=True)
    workspace = Workspace.of(real_target, "hybrid")
    with Lease(workspace) as journal:
        journal.add("run", "strongbox/talosconfig", Kind.RESULT, data={"kept": TALOSCONFIG})
    store = Strongbox(workspace.strongbox, workspace.strongbox_key)
    store.put(TALOSCONFIG, Secret("context: hybrid"))
    store.put(KUBECONFIG, kubeconfig(pki.new_authority("ecdsa")))
    store.put(INIT_REPLY, Secret('{"keys": ["share"]}'))
    path = tmp_path / "prod.json"
    real_target.save(path)
    return str(path)


@pytest.fixture
def words(tmp_path: Path) -> Path:
    path = tmp_path / "passphrase"
    path.write_text("five plain words in line\n")
    return path


def test_a_real_clusters_credentials_take_words_and_are_for_their_owner_alone(
    real: str, tmp_path: Path
) -> None:
    folder = tmp_path / "mine"
    with pytest.raises(InputError, match="credentials hybrid"):
        credentials(SPEC, real, folder)
    assert not folder.exists()
    credentials(SPEC, real, folder, approve="credentials hybrid")
    assert {f.name: f.stat().st_mode & 0o777 for f in folder.iterdir()} == {
        "kubeconfig": 0o600,
        "talosconfig": 0o600,
    }
    assert "https://10.20.1.11:6443" in (folder / "kubeconfig").read_text()
    credentials(SPEC, real, folder, shares=True, approve="credentials hybrid")
    assert json.loads((folder / "vault-shares.json").read_text()) == {"keys": ["share"]}


def test_a_cluster_that_is_reached_from_the_internet_has_a_kubeconfig_for_there(
    real: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Public, "address", lambda route, machine: "192.0.2.7")
    replace(Target.load(real), reach=(ReachRule("10.20.0.0/16", "public"),)).save(real)
    credentials(SPEC, real, tmp_path / "mine", approve="credentials hybrid")
    cluster = yaml_text.load((tmp_path / "mine" / "kubeconfig").read_text())["clusters"][0]["cluster"]
    assert (cluster["server"], cluster["tls-server-name"]) == ("https://192.0.2.7:6443", "10.20.1.11")


def test_a_strongbox_that_is_gone_is_asked_for_and_comes_back_from_its_backup(
    real: str, words: Path, tmp_path: Path
) -> None:
    backup_file = tmp_path / "sealed"
    target = Target.load(real)
    backup(SPEC, real, backup_file, words)
    assert b"context: hybrid" not in backup_file.read_bytes()
    workspace = Workspace.of(target, "hybrid")
    workspace.strongbox.unlink()
    workspace.strongbox_key.unlink()
    with pytest.raises(StrongboxError, match="is missing, but its cluster"), opened(target, "hybrid"):
        pass
    words.write_text("other words than these")
    with pytest.raises(StrongboxError, match="cannot decrypt"):
        restore(SPEC, backup_file, real, passphrase_file=words)
    words.write_text("five plain words in line")
    restore(SPEC, backup_file, real, passphrase_file=words)
    with opened(target, "hybrid") as context:
        assert context.strongbox.need(TALOSCONFIG) == Secret(b"context: hybrid")
    with pytest.raises(InputError, match="already exists"):
        restore(SPEC, backup_file, real, passphrase_file=words)


def test_a_backup_opens_the_cluster_on_a_machine_whose_journal_is_another(
    real: str, words: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    backup_file = tmp_path / "sealed"
    target = Target.load(real)
    workspace = Workspace.of(target, "hybrid")
    with Journal(workspace.journal) as journal:
        seal(journal, Strongbox.of(workspace))
    backup(SPEC, real, backup_file, words)
    other_target = replace(target, directory=tmp_path / "another machine")
    other_target.save(tmp_path / "there.json")
    other_target_file = str(tmp_path / "there.json")
    with Lease(Workspace.of(other_target, "hybrid")) as journal:
        journal.add("run", "aws/vpc", Kind.RESULT)
        restore(SPEC, backup_file, other_target_file, passphrase_file=words)
        capsys.readouterr()
        look_at("verify", SPEC, other_target_file, as_json=True)
        assert json.loads(capsys.readouterr().out) == {"rows": 1, "sealed": False}
        seal(journal, Strongbox.of(Workspace.of(other_target, "hybrid")))


def test_without_a_backup_a_person_says_so_before_it_goes_on(real: str) -> None:
    target = Target.load(real)
    Workspace.of(target, "hybrid").strongbox.unlink()
    with pytest.raises(InputError, match="lost hybrid"):
        restore(SPEC, None, real, lost=True)
    restore(SPEC, None, real, lost=True, approve="lost hybrid")
    with opened(target, "hybrid") as context:
        assert context.strongbox.names() == ()


def test_a_copied_folder_of_a_real_cluster_opens_nothing(real: str, tmp_path: Path) -> None:
    workspace = Workspace.of(Target.load(real), "hybrid")
    assert tmp_path / "keys" == workspace.strongbox_key.parent
    key = workspace.strongbox_key.read_bytes()
    assert all(key not in file.read_bytes() for file in workspace.directory.rglob("*") if file.is_file())
    workspace.strongbox_key.unlink()
    with pytest.raises(StrongboxError, match="is missing"):
        Strongbox.of(workspace).names()


def test_a_short_passphrase_is_refused(real: str, words: Path, tmp_path: Path) -> None:
    words.write_text("short")
    with pytest.raises(InputError, match="at least 12"):
        backup(SPEC, real, tmp_path / "sealed", words)
    assert not (tmp_path / "sealed").exists()
