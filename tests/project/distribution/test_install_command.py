"""The suggested install command never looks meshlab up on a package index."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

import pytest

from meshlab.base.environment.extras import install_command
from meshlab.views.terminal import format_for_terminal

GIT = {"vcs_info": {"vcs": "git", "commit_id": "abc123"}}
PACKAGES = ["jupyterlab>=4.3"]


@pytest.mark.parametrize(
    ("origin", "arguments"),
    [
        (
            {"url": "ssh://git@example.com/m.git", **GIT},
            ["meshlab[lab] @ git+ssh://git@example.com/m.git@abc123"],
        ),
        ({"url": "https://example.com/m.whl"}, ["meshlab[lab] @ https://example.com/m.whl"]),
        ({"url": "file:///usr", "dir_info": {"editable": True}}, ["-e", "/usr[lab]"]),
        ({"url": "file:///deleted/m.whl"}, PACKAGES),
        ({"url": "https://token@example.com/m.git", **GIT}, PACKAGES),
        ({"url": "https://example.com/m.whl?token=secret"}, PACKAGES),
        ({"url": "file:///usr", **GIT}, ["meshlab[lab] @ git+file://localhost/usr@abc123"]),
        (None, PACKAGES),
    ],
)
def test_the_command_follows_the_origin(
    origin: object, arguments: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    info = tmp_path / "meshlab-1.dist-info"
    info.mkdir()
    (info / "METADATA").write_text(
        "Name: meshlab\nRequires-Dist: jupyterlab>=4.3; extra == 'lab'\nRequires-Dist: hvac; extra == 'live'\n"
    )
    if origin:
        (info / "direct_url.json").write_text(json.dumps(origin))
    monkeypatch.syspath_prepend(tmp_path)
    assert shlex.split(install_command("lab")) == ["pip", "install", *arguments]


def test_a_narrow_terminal_keeps_the_command_on_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "20")
    assert "\n" not in format_for_terminal(f"  {install_command('lab')}")
