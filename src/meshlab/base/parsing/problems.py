"""Keep the content of a file out of its parse errors."""

import re

from meshlab.base.errors import InputError, Problem

_QUOTED_TEXT_PATTERN = re.compile(r"'.*'|\".*\"")


def redact_parse_error(error: InputError, line_offset: int) -> InputError:
    """Return the error without its quoted text, and with `line_offset` added to its line numbers.

    A parser can quote a secret: to YAML, a password that begins with ``*`` is an undefined alias.
    """
    return InputError(
        Problem(
            problem.file,
            problem.line + line_offset,
            problem.column,
            _QUOTED_TEXT_PATTERN.sub("…", problem.message),
            problem.hint,
        )
        for problem in error.problems
    )
