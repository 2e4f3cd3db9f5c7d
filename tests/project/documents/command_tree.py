"""Inspect the Typer command tree, and parse command lines without running them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any

import typer

from meshlab.commands.cli import app

Command = Any
GLOBAL_OPTIONS = {"--help", "--json"}
"""Options that the documents explain once for all commands."""


@cache
def get_root_command() -> Command:
    return typer.main.get_command(app)


def list_commands() -> dict[str, Command]:
    """Return the commands by full name, such as `emulate up`."""
    return dict(_walk_commands(get_root_command(), ()))


def _walk_commands(group: Command, words: tuple[str, ...]) -> Iterator[tuple[str, Command]]:
    for name, command in group.commands.items():
        if hasattr(command, "commands"):
            yield from _walk_commands(command, (*words, name))
        else:
            yield " ".join((*words, name)), command


def get_option_defaults(command: Command) -> dict[str, Any]:
    """Map every short and long flag of a command to its default."""
    return {
        name: option.default
        for option in command.params
        if option.param_type_name == "option"
        for name in (*option.opts, *option.secondary_opts)
    }


def parse(words: Sequence[str]) -> str:
    """Parse the arguments after `meshlab` and return the command's name. Raise Typer's usage error if invalid."""
    command = get_root_command()
    context = command.make_context("meshlab", list(words))
    path = []
    while hasattr(command, "commands"):
        name, command, rest = command.resolve_command(context, [*context._protected_args, *context.args])
        path.append(name)
        context = command.make_context(name, rest, parent=context)
    return " ".join(path)
