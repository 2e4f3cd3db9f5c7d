"""Load plug-ins from the entry points of installed packages, and contain their failures."""

import logging
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from meshlab.base.errors import MeshlabError
from meshlab.base.messages.sanitize import sanitize_text

PLUGIN_ERRORS = (Exception, SystemExit)
"""What a plug-in may raise without ending the program."""

_LOG = logging.getLogger(__name__)


@dataclass
class Plugin[T]:
    """One entry point. `value` is None if it could not be loaded, and `failure` describes its latest error."""

    label: str
    value: T | None = None
    failure: str = ""

    def report(self, error: BaseException) -> None:
        """Record an error, and log the first one. Arbitrary messages are left out, because they can quote secrets."""
        from meshlab.base.masking.text import mask_text

        if isinstance(error, MeshlabError | ImportError | SyntaxError):
            reason = mask_text(str(error))
        else:
            frame = traceback.extract_tb(error.__traceback__)[-1]
            reason = f"{type(error).__name__} at {Path(frame.filename).name}:{frame.lineno}"
        failure = sanitize_text(f"plug-in {self.label} failed: {reason}", single_line=True)
        if not self.failure:
            _LOG.warning("%s. Update or uninstall its package.", failure)
        self.failure = failure


@cache
def load_plugins[T](group: str, convert: Callable[[Any], T]) -> tuple[Plugin[T], ...]:
    """Load the entry points of a group in the order of their names. `convert` checks each object."""
    from importlib.metadata import entry_points

    plugins = []
    for entry in sorted(entry_points(group=group), key=lambda entry: (entry.name, entry.value)):
        plugin = Plugin[T](f"{entry.name} of {entry.dist.name if entry.dist else entry.value} ({group})")
        try:
            value = entry.load()
            plugin.value = convert(value() if isinstance(value, type) else value)
        except PLUGIN_ERRORS as error:
            plugin.report(error)
        plugins.append(plugin)
    return tuple(plugins)


def require_type[T](value: object, expected: type[T]) -> T:
    """Return a value that a plug-in supplied, or raise `MeshlabError` if it has another type."""
    if not isinstance(value, expected):
        raise MeshlabError(f"expected {expected.__name__}, got {type(value).__name__}")
    return value
