"""A fixture that runs the CLI in the test process."""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from command_line import CliResult

from meshlab.commands import cli

ROOT = Path(__file__).parents[2]


@pytest.fixture
def meshlab(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> Callable[..., CliResult]:
    """A function that runs the CLI from the project root, with a temporary state directory."""
    monkeypatch.chdir(ROOT)
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))

    def run(*arguments: str) -> CliResult:
        monkeypatch.setattr(sys, "argv", ["meshlab", *arguments])
        capfd.readouterr()
        with pytest.raises(SystemExit) as exit_info:
            cli.main()
        out, err = capfd.readouterr()
        return CliResult(int(exit_info.value.code or 0), out, err)

    return run
