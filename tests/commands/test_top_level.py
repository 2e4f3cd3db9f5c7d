"""Top-level CLI behaviour: version, help sections, shell completion and start-up imports."""

from __future__ import annotations

import os
import platform
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest
import typer
from command_line import CliResult

import meshlab as package
from meshlab.commands.cli import COMMANDS, app
from meshlab.commands.helptext import SIMILAR_COMMANDS

PROGRAM = Path(sys.executable).parent / "meshlab"


def run_program(*arguments: str, **environment: str) -> str:
    env: Mapping[str, str] = {**os.environ, **environment}
    return subprocess.run([PROGRAM, *arguments], check=True, capture_output=True, text=True, env=env).stdout


def test_version_includes_python_version(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab("--version")
    assert result.returncode == 0
    assert result.stdout.split() == [
        "meshlab",
        f"{package.__version__},",
        "Python",
        platform.python_version(),
    ]


@pytest.mark.parametrize("command", [(), ("review",), ("emulate",), ("emulate", "up")])
def test_short_help_flag_matches_long(meshlab: Callable[..., CliResult], command: tuple[str, ...]) -> None:
    short = meshlab(*command, "-h")
    long = meshlab(*command, "--help")
    assert (short.returncode, short.stdout) == (0, long.stdout)
    assert "Usage:" in short.stdout


def test_help_groups_commands_by_section(meshlab: Callable[..., CliResult]) -> None:
    lines = meshlab("--help").stdout.splitlines()
    headings = {line.strip("╭─╮ "): number for number, line in enumerate(lines) if line.startswith("╭─")}
    assert [*headings] == ["Options", "Start", "Capacity planning", "Bring-up", "Post-mortems"]
    for section, commands in COMMANDS.items():
        below = lines[headings[section] :]
        panel = below[: next(i for i, line in enumerate(below) if line.startswith("╰"))]
        listed = [line.split()[1] for line in panel[1:] if line[2:3].strip()]
        assert listed == [*commands]


def test_similar_commands_name_each_other(meshlab: Callable[..., CliResult]) -> None:
    root = typer.main.get_command(app)
    for purposes in SIMILAR_COMMANDS:
        for name in purposes:
            command: Any = root
            for word in name.split():
                command = command.commands[word]
            assert all(f"`meshlab {other}`" in command.epilog for other in purposes if other != name)
    assert "Use meshlab headroom to count" in " ".join(meshlab("capacity", "--help").stdout.split())


def test_bash_completion() -> None:
    script = run_program("--show-completion", "bash", _TYPER_COMPLETE_TEST_DISABLE_SHELL_DETECTION="1")
    assert "complete -o default -F _meshlab_completion meshlab" in script
    completions = run_program(
        _MESHLAB_COMPLETE="complete_bash", COMP_WORDS="meshlab emulate k", COMP_CWORD="2"
    )
    assert completions.split() == ["kubeconfig", "kill"]  # The order of the help.


def test_cli_import_loads_no_heavy_packages() -> None:
    heavy = {"meshlab.incident.parse", "meshlab.importers", "meshlab.simulate", "asyncio", "numpy"}
    code = f"import sys, meshlab.commands.cli; print(sorted({heavy!r} & sys.modules.keys()))"
    result = subprocess.run([sys.executable, "-c", code], check=True, capture_output=True, text=True)
    assert result.stdout == "[]\n"
