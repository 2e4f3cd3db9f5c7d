"""Secret files are private, written atomically, and never replace a directory or follow a symlink."""

from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from meshlab.base.errors import InputError
from meshlab.commands.bringup.credentials import write_kubeconfig
from meshlab.live import private_file
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def test_new_and_replaced_files_have_mode_0600(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    for text in ("first", "second"):
        private_file.write(path, text)
        assert (path.read_text(), mode(path)) == (text, 0o600)
        path.chmod(0o644)
    assert [entry.name for entry in tmp_path.iterdir()] == ["secret"]


def test_directory_is_rejected_and_unchanged(tmp_path: Path) -> None:
    folder = tmp_path / "home"
    folder.mkdir(mode=0o755)
    with pytest.raises(InputError, match="is a directory"):
        private_file.write(folder, "x")
    assert mode(folder) == 0o755
    assert not list(folder.iterdir())


def test_symlink_is_replaced_not_followed(tmp_path: Path) -> None:
    other = tmp_path / "bashrc"
    other.write_text("mine")
    other.chmod(0o644)
    (tmp_path / "secret").symlink_to(other)
    private_file.write(tmp_path / "secret", "x")
    assert (other.read_text(), mode(other)) == ("mine", 0o644)
    assert not (tmp_path / "secret").is_symlink() and mode(tmp_path / "secret") == 0o600


def test_symlink_to_directory_is_replaced(tmp_path: Path) -> None:
    (tmp_path / "home").mkdir(mode=0o755)
    (tmp_path / "secret").symlink_to(tmp_path / "home")
    private_file.write(tmp_path / "secret", "x")
    assert mode(tmp_path / "home") == 0o755 and (tmp_path / "secret").read_text() == "x"


def test_fifo_is_rejected_without_blocking(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(InputError, match="not a regular file"):
        private_file.write(tmp_path / "pipe", "x")


def test_write_error_names_path(tmp_path: Path) -> None:
    with pytest.raises(InputError, match="nowhere/secret: cannot be written: No such file"):
        private_file.write(tmp_path / "nowhere" / "secret", "x")


def test_kubeconfig_does_not_overwrite_directory(tmp_path: Path) -> None:
    target = Target.for_loopback(tmp_path / "state")
    workspace = Workspace.ensure(target, "hybrid")
    text = "clusters: [{name: c, cluster: {server: 'https://10.20.1.11:6443'}}]"
    SecretStore(workspace.secret_store, workspace.secret_store_key).put(KUBECONFIG, Secret(text))
    home = tmp_path / "home"
    home.mkdir(mode=0o755)
    with pytest.raises(InputError, match="is a directory"):
        write_kubeconfig(target, "hybrid", home, "10.20.1.11")
    assert mode(home) == 0o755
    write_kubeconfig(target, "hybrid", home / "kubeconfig", "10.20.1.11")
    assert mode(home / "kubeconfig") == 0o600
    assert "https://127.20.1.11:6443" in (home / "kubeconfig").read_text()
