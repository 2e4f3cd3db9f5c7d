"""The `meshlab incident` command group. `incident FOLDER` is short for `incident explain FOLDER`."""

from typing import Any

import typer

from meshlab.commands.helptext import Group
from meshlab.commands.incidents import (
    causes,
    collecting,
    corrections,
    editing,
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
    help="Collect and analyse incident evidence.\n\n`meshlab incident FOLDER` is short for `incident"
    " explain FOLDER`.",
)
app.command(DEFAULT_COMMAND)(causes.explain)
app.command("cause")(corrections.cause)
app.command("edit")(editing.edit)
app.command("watch")(watching.watch)
app.command("collect")(collecting.collect)
app.command("ingest")(evidence.ingest)
app.command("events")(evidence.events)
app.command("serve")(serving.serve)
app.command("keep")(regression_cases.keep)
app.command("recheck")(regression_cases.recheck)
