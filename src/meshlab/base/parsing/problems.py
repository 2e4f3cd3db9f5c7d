"""Keep the content of a file out of its parse errors."""

import re
from dataclasses import replace

from meshlab.base.errors import InputError

_QUOTED_TEXT_PATTERN = re.compile(r"'.*'|\".*\"")


def redact_parse_error(error: InputError, line_offset: int) -> InputError:
    """Return the error without its quoted text, and with `line_offset` added to its line numbers.

    A parser can quote a secret: to YAML, a password that begins with ``*`` is an undefined alias.
    """
    return InputError(
        replace(
            problem, line=problem.line + line_offset, message=_QUOTED_TEXT_PATTERN.sub("…", problem.message)
        )
        for problem in error.problems
    )
