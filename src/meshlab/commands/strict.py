"""The exit code of a command that has printed its report.

A refusal or a failure is never 0. With `--strict`, 0 also means that everything was checked and is in order.
"""

from dataclasses import dataclass, field
from typing import Annotated

import typer

from meshlab.base.errors import CheckFailed, LiveError, MeshlabError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.commands.output import print_notice

MAX_LISTED_PROBLEMS = 5

Strict = Annotated[
    bool, typer.Option("--strict", help="exit with 0 only if everything was checked and is in order")
]


@dataclass(frozen=True)
class Problems:
    """A command's problems, by kind. The first kind with an entry sets the exit code. Each entry names its subject.

    Attributes
    ----------
    refused, failed
        What was refused, and what has failed. These always count.
    unhealthy, unchecked
        What is not in order, and what could not be checked. These count only with `--strict`.
    """

    refused: list[str] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)
    unhealthy: list[str] = field(default_factory=list)
    unchecked: list[str] = field(default_factory=list)

    def exit_if_any(self, *, strict: bool = True) -> None:
        """Name the most serious kind of problem on stderr, and exit with its code.

        No `MeshlabError` is raised, because ``--json`` would print it as a second document.
        """
        failed = [*self.failed, *self.unhealthy] if strict else self.failed
        unchecked = self.unchecked if strict else []
        kinds = (
            ("refused", self.refused, MeshlabError.exit_code),
            ("check failed", failed, CheckFailed.exit_code),
            ("not checked", unchecked, LiveError.exit_code),
        )
        for label, entries, code in kinds:
            if entries:
                print_notice(f"{label}: {join_truncated(entries, MAX_LISTED_PROBLEMS)}")
                raise typer.Exit(code)
