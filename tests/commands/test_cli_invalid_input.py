"""Unusable files, paths and options produce a message and exit code 2, never a traceback."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from command_line import CliResult

from fakes import amber
from meshlab.base.parsing import LIMITS_ENV_VAR
from support.clock import WAIT_TIMEOUT_S

SPEC = "data/reference.yaml"
NESTED = "a: " + "[" * 300


@pytest.mark.parametrize("command", ["review", "show", "availability", "plan", "emulate up"])
def test_pipes_devices_and_deep_nesting_are_rejected(
    meshlab: Callable[..., CliResult], command: str, tmp_path: Path
) -> None:
    pipe = tmp_path / "pipe.yaml"
    nested = tmp_path / "nested.yaml"
    os.mkfifo(pipe)
    nested.write_text(NESTED)
    for path, message in (
        (pipe, "named pipe"),
        (nested, "nests deeper than 100"),
        (Path("/dev/zero"), "is a device"),
    ):
        result = meshlab(*command.split(), str(path))
        assert result.returncode == 2
        assert message in result.stderr
        assert "Traceback" not in result.stderr


def test_importable_file_suggests_import(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    template = tmp_path / "cluster-template.yaml"
    template.write_text(amber.TEMPLATE)
    result = meshlab("review", str(template))
    assert result.returncode == 2
    stderr = " ".join(result.stderr.split())
    assert "found an Omni cluster template" in stderr
    assert f"meshlab import {template} -o cluster.yaml" in stderr


def test_limits_option_is_applied_and_validated(
    meshlab: Callable[..., CliResult], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(LIMITS_ENV_VAR, "")  # the CLI sets it; this restores it after the test
    nested = tmp_path / "nested.yaml"
    nested.write_text(f"{NESTED}{']' * 300}")
    assert "unknown key 'a'" in meshlab("--limits", "depth=400", "review", str(nested)).stderr
    result = meshlab("--limits", "depth=none", "review", SPEC)
    assert result.returncode == 2
    assert "integer from 1 to 1000" in result.stderr


def test_unwritable_output_is_rejected_up_front(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    for options in (
        ("import", "tests/data/design.md", "-o", str(tmp_path)),
        ("show", SPEC, "--format", "yaml", "-o", str(tmp_path / "none" / "x.yaml")),
        ("report", SPEC, "-o", str(tmp_path / "file" / "plan.html")),
        ("validate", "etcd", "-o", str(tmp_path / "file" / "folder")),
        ("validate", "etcd", "-o", "/dev/null/x"),
    ):
        result = meshlab(*options)
        assert result.returncode == 2, options
        assert "Traceback" not in result.stderr


@pytest.mark.parametrize("duration", ["0s", "-5s", "0ms"])
def test_observe_rejects_non_positive_durations(meshlab: Callable[..., CliResult], duration: str) -> None:
    for option in ("--for", "--interval"):
        result = meshlab("observe", SPEC, f"{option}={duration}")
        assert result.returncode == 2
        assert f"{option}: must be a positive duration, got {duration}" in result.stderr


@pytest.mark.parametrize(
    "module", ["typer", "meshlab.base.errors", "meshlab.commands.output", "meshlab.commands.cli"]
)
def test_ctrl_c_during_import_exits_cleanly(module: str) -> None:
    process = subprocess.Popen(
        [sys.executable, "-X", "importtime", "-m", "meshlab", "review", "-"],
        stdin=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    assert process.stderr is not None
    for line in process.stderr:
        if line.split("|")[-1].strip() == module:
            break
    process.send_signal(signal.SIGINT)
    _, stderr = process.communicate(timeout=WAIT_TIMEOUT_S)
    # If the signal arrives during exec(), which dataclasses use, Python kills itself with SIGINT. A shell
    # reports 130 in both cases.
    assert process.returncode in (130, -signal.SIGINT), stderr
    assert "interrupted" in stderr
    assert "Traceback" not in stderr
