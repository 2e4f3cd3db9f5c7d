"""Exceptions raised by meshlab."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType

# Also match a single slash, because `Path` collapses the double slash of a URL.
_URL_PATTERN = re.compile(r"(\b(?:https?|s?ftp|ssh|s3):/{1,2})(?:[^/]*@)?([^?]*).*", re.IGNORECASE)


class MeshlabError(Exception):
    """Base class of all meshlab errors.

    ``exit_code`` is the CLI's exit code: 1 for a failed check, 2 for invalid input, 3 for a failed live operation.
    ``details`` holds additional keys for its JSON error document.
    """

    exit_code = 2
    details: Mapping[str, object] = MappingProxyType({})

    def _render_traceback_(self) -> list[str]:
        """Show only the message in IPython, as the command line does. ``%debug`` still has the frames."""
        return [f"{type(self).__name__}: {self}", *getattr(self, "__notes__", ())]


@dataclass(frozen=True, order=True)
class Problem:
    """One problem in a file, with a hint for fixing it. `line` and `column` start at 1; 0 means unknown."""

    file: str
    line: int
    column: int
    message: str
    hint: str = ""

    def __post_init__(self) -> None:
        """Remove the credentials and query of a URL that was given as a file name."""
        if ":/" in str(self.file):
            object.__setattr__(self, "file", _URL_PATTERN.sub(r"\1\2", str(self.file)))

    def __str__(self) -> str:
        place = self.file if not self.line else f"{self.file}:{self.line}"
        return f"{place}: {self.message}" + (f" - {self.hint}" if self.hint else "")


class InputError(MeshlabError):
    """Invalid input. `problems` lists every problem found, sorted by location."""

    def __init__(self, problems: Iterable[Problem]) -> None:
        self.problems = tuple(sorted(problems))
        super().__init__("\n".join(str(problem) for problem in self.problems))

    @classmethod
    def single(cls, file: str | Path, message: str, hint: str = "", line: int = 0) -> InputError:
        return cls([Problem(str(file), line, 0, message, hint)])


class CallError(InputError, TypeError):
    """A call has an unknown, missing or surplus argument."""


class CheckFailed(MeshlabError):
    """A check failed, such as drift detection or verification."""

    exit_code = 1


class LiveError(MeshlabError):
    """A live operation failed. Completed steps are in the journal, and the run can be resumed."""

    exit_code = 3
