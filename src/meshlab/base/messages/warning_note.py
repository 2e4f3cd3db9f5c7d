"""The string type of warnings, which displays keep visible."""


class WarningNote(str):
    """A note without which the answer could mislead. No display folds it."""

    __slots__ = ()
