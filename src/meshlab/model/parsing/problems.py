"""Keep the content of a file out of its parse errors."""

from __future__ import annotations

import re

from meshlab.model.errors import InputError, Problem

_QUOTED = re.compile(r"'.*'|\".*\"")


def without_values(error: InputError, before: int) -> InputError:
    """Return the error without the text that it quotes, and with `before` added to its line numbers.

    A parser can quote a secret: to YAML, a password that begins with ``*`` is an undefined alias.
    """
    return InputError(
        Problem(one.file, one.line + before, one.column, _QUOTED.sub("…", one.message), one.hint)
        for one in error.problems
    )
