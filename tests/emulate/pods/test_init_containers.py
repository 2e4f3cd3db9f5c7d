"""Init containers of emulated pods: a file is copied between volumes, and nothing else is run."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.emulate.pods.commands import run_init_container


def run_script(tmp_path: Path, script: str) -> str:
    """Run a script in an init container with two volumes, and return its log."""
    for name in ("from", "to"):
        (tmp_path / name).mkdir(exist_ok=True)
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in ("from", "to")]
    container = {"name": "told", "command": ["sh", "-c", script], "volumeMounts": mounts}
    log = tmp_path / "log"
    log.write_text("")
    folders = {name: tmp_path / name for name in ("from", "to")}
    run_init_container(container, folders, {"HOSTNAME": "vault-0"}, str.upper, log)
    return log.read_text()


def test_copy_rewrites_file_contents(tmp_path: Path) -> None:
    (tmp_path / "from").mkdir()
    (tmp_path / "from" / "vault-0.json").write_text("peers")
    assert run_script(tmp_path, "cp /from/$HOSTNAME.json /to/peers.json || true") == ""
    assert (tmp_path / "to" / "peers.json").read_text() == "PEERS"


def test_missing_file_fails_unless_error_is_ignored(tmp_path: Path) -> None:
    assert "No such file" in run_script(tmp_path, "cp /from/none /to/none || true")
    with pytest.raises(ValueError, match="init container told exited with status 1"):
        run_script(tmp_path, "cp /from/none /to/none")


def test_paths_outside_volumes_are_inaccessible(tmp_path: Path) -> None:
    (tmp_path / "from").mkdir()
    (tmp_path / "secret").write_text("secret")
    (tmp_path / "from" / "link").symlink_to(tmp_path / "secret")
    for script in (
        "cp /from/link /to/x || true",
        "cp /from/../secret /to/x || true",
        "cp /etc/passwd /to/x || true",
    ):
        assert "No such file" in run_script(tmp_path, script)
    assert "not support the command rm -rf /to" in run_script(tmp_path, "rm -rf /to")
    assert list((tmp_path / "to").iterdir()) == []
