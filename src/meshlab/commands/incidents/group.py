"""The `meshlab incident` command group. `incident FOLDER` is short for `incident explain FOLDER`."""

from collections.abc import Callable
from typing import Any

import typer

from meshlab.commands.helptext import Group
from meshlab.commands.incidents import (
    causes,
    collecting,
    corrections,
    evidence,
    regression_cases,
    serving,
    watching,
)

DEFAULT_COMMAND = "explain"


class DefaultCommandGroup(Group):
    """A group that runs `DEFAULT_COMMAND` if the first argument is not a command name."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        if args and args[0] not in self.commands and args[0] not in ("--help", "-h"):
            args = [DEFAULT_COMMAND, *args]
        return super().parse_args(ctx, args)


app = typer.Typer(
    cls=DefaultCommandGroup,
    no_args_is_help=True,
    help="Gather the evidence of an incident, and write its post-mortem.\n\n"
    "`meshlab incident FOLDER` is short for `incident explain FOLDER`.",
)
COMMANDS: dict[str, dict[str, Callable[..., None]]] = {
    "Gather the evidence": {
        "collect": collecting.collect,
        "ingest": evidence.ingest,
        "watch": watching.watch,
    },
    "Write the post-mortem": {
        DEFAULT_COMMAND: causes.explain,
        "events": evidence.events,
        "cause": corrections.cause,
        "edit": corrections.edit,
    },
    "Use a saved incident": {
        "serve": serving.serve,
        "keep": regression_cases.keep,
        "recheck": regression_cases.recheck,
    },
}
for section, commands in COMMANDS.items():
    for name, command in commands.items():
        app.command(name, rich_help_panel=section)(command)
