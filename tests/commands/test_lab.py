"""The JupyterLab command and environment that `meshlab lab` builds."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from meshlab.commands.getting_started import build_lab_command, build_lab_environment


def test_parent_of_notebook_folder_is_served(tmp_path: Path) -> None:
    command = build_lab_command(tmp_path / "notebooks", ["--port=9000", "--no-browser", "--allow-root"])
    assert f"--ServerApp.root_dir={tmp_path}" in command
    assert "--LabApp.default_url=/lab/tree/notebooks" in command
    assert {"--port=9000", "--no-browser", "--allow-root"} <= set(command)


def test_no_browser_and_allow_root_are_not_defaults(tmp_path: Path) -> None:
    command = build_lab_command(tmp_path, [])
    assert not {"--no-browser", "--allow-root"} & set(command)


def test_news_prompt_is_disabled_and_user_config_preserved(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("JUPYTER_CONFIG_PATH", "/mine")
    paths = build_lab_environment(tmp_path)["JUPYTER_CONFIG_PATH"].split(os.pathsep)
    assert paths == [str(tmp_path), "/mine"]
    page = json.loads((tmp_path / "labconfig" / "page_config.json").read_text())
    assert page["disabledExtensions"] == {"@jupyterlab/apputils-extension:announcements": True}
