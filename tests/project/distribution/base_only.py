"""Run CLI commands as if no extras were installed.

    python base_only.py < commands.json > answers.json

Reads a list of argument lists, runs them in one process, and prints [exit code, stdout, stderr] for each.
"""

from __future__ import annotations

import contextlib
import io
import json
import re
import sys
import traceback
from collections.abc import Sequence
from importlib import metadata
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import Any


def resolve_distributions(extras: set[str]) -> set[str]:
    """Return meshlab and its transitive dependencies with these extras, from installed metadata."""
    from packaging.requirements import Requirement

    distributions: set[str] = set()
    pending = [("meshlab", extra) for extra in ("", *extras)]
    seen = set(pending)
    while pending:
        name, extra = pending.pop()
        try:
            requirements = [Requirement(entry) for entry in metadata.requires(name) or []]
        except metadata.PackageNotFoundError:
            continue
        distributions.add(_normalize_name(name))
        for requirement in requirements:
            if requirement.marker is None or requirement.marker.evaluate({"extra": extra}):
                dependencies = {
                    (_normalize_name(requirement.name), entry) for entry in ("", *requirement.extras)
                }
                pending += dependencies - seen
                seen |= dependencies
    return distributions


def find_non_base_modules() -> set[str]:
    """Return the installed modules that are not base dependencies."""
    base = resolve_distributions(set())
    return {
        module
        for module, providers in metadata.packages_distributions().items()
        if not base & {_normalize_name(provider) for provider in providers}
    }


def hide(hidden: set[str]) -> None:
    """Make these modules unimportable."""

    class HidingFinder(PathFinder):
        @classmethod
        def find_spec(
            cls, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
        ) -> ModuleSpec | None:
            return None if fullname.partition(".")[0] in hidden else super().find_spec(fullname, path, target)

    sys.meta_path[sys.meta_path.index(PathFinder)] = HidingFinder
    for name in [name for name in sys.modules if name.partition(".")[0] in hidden]:
        del sys.modules[name]


def run(arguments: list[str]) -> tuple[int, str, str]:
    """Return a command's exit code, stdout and stderr. An exception yields code 1 and a traceback."""
    from meshlab.commands import cli

    out = io.StringIO()
    err = io.StringIO()
    sys.argv = ["meshlab", *arguments]
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
        try:
            cli.main()
            code: Any = 0
        except SystemExit as exit_error:
            code = exit_error.code
        except BaseException:
            traceback.print_exc()
            code = 1
    return int(code or 0), out.getvalue(), err.getvalue()


def _normalize_name(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


if __name__ == "__main__":
    commands = json.load(sys.stdin)
    hide(find_non_base_modules())
    print(json.dumps([run(command) for command in commands]))
