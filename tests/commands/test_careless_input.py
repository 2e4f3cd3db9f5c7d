"""Unusable files, paths and options produce a message and exit code 2, never a traceback."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from command_line import Done

from fakes import amber
from meshlab.model.parsing import VARIABLE

SPEC = "data/reference.yaml"
NESTED = "a: " + "[" * 300


@pytest.mark.parametrize("command", ["review", "show", "availability", "plan", "emulate up"])
def test_a_spec_that_is_no_file_ends_every_command_in_a_word(
    meshlab: Callable[..., Done], command: str, tmp_path: Path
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


def test_a_file_that_import_takes_is_told_so(meshlab: Callable[..., Done], tmp_path: Path) -> None:
    template = tmp_path / "cluster-template.yaml"
    template.write_text(amber.TEMPLATE)
    result = meshlab("review", str(template))
    assert result.returncode == 2
    stderr = " ".join(result.stderr.split())
    assert "found an Omni cluster template" in stderr
    assert f"meshlab import {template} -o cluster.yaml" in stderr


def test_limits_are_raised_before_the_command_and_nonsense_in_them_is_refused(
    meshlab: Callable[..., Done], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(VARIABLE, "")  # the CLI sets it; this restores it after the test
    nested = tmp_path / "nested.yaml"
    nested.write_text(f"{NESTED}{']' * 300}")
    assert "unknown key 'a'" in meshlab("--limits", "depth=400", "review", str(nested)).stderr
    result = meshlab("--limits", "depth=none", "review", SPEC)
    assert result.returncode == 2
    assert "integer from 1 to 1000" in result.stderr


def test_a_place_that_cannot_be_written_is_said_before_the_work(
    meshlab: Callable[..., Done], tmp_path: Path
) -> None:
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
def test_a_watch_of_no_time_is_refused(meshlab: Callable[..., Done], duration: str) -> None:
    for option in ("--for", "--interval"):
        result = meshlab("observe", SPEC, f"{option}={duration}")
        assert result.returncode == 2
        assert f"{option}: must be a positive duration, got {duration}" in result.stderr


@pytest.mark.parametrize(
    "module", ["typer", "meshlab.model.errors", "meshlab.commands.output", "meshlab.cli"]
)
def test_ctrl_c_while_the_command_line_is_imported_ends_with_a_word(module: str) -> None:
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
    _, stderr = process.communicate(timeout=120)
    # If the signal arrives during exec(), which dataclasses use, Python kills itself with SIGINT. A shell
    # reports 130 in both cases.
    assert process.returncode in (130, -signal.SIGINT), stderr
    assert "interrupted" in stderr
    assert "Traceback" not in stderr
