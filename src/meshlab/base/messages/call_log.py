"""The log of calls to live systems, which ``--debug`` prints.

It has no headers, bodies, query strings or error messages, because any of them can hold a secret.
"""

import logging
import os
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from meshlab.base.messages.sanitize import sanitize_text

DEBUG_ENV_VAR = "MESHLAB_DEBUG"
_LOG = logging.getLogger("meshlab.calls")
_USER_PATTERN = re.compile(r"(?<=://)[^/]*@")


@dataclass
class Call:
    """A call in progress. The caller sets `status` if the response has one."""

    status: int | str = "ok"


def enable_call_log() -> None:
    """Print the log on stderr, also in runners that this process starts. Libraries' logs stay off: they hold tokens."""
    os.environ[DEBUG_ENV_VAR] = "1"
    _LOG.setLevel(logging.DEBUG)
    if not _LOG.handlers:
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter("%(asctime)s debug: %(message)s"))
        _LOG.addHandler(handler)


@contextmanager
def log_call(system: str, operation: str, address: str = "") -> Iterator[Call]:
    """Log the start of a call, so that one that hangs is visible, and then its outcome and duration."""
    call = Call()
    if not _LOG.isEnabledFor(logging.DEBUG):
        yield call
        return
    from meshlab.base.masking.text import mask_text

    address = mask_text(_USER_PATTERN.sub("", address).partition("?")[0])
    label = sanitize_text(f"{system} {operation} {address}".strip(), single_line=True)
    _LOG.debug("%s", label)
    started_at = time.monotonic()
    try:
        yield call
    except BaseException as error:
        call.status = _get_error_code(error)
        raise
    finally:
        _LOG.debug("%s -> %s in %.0f ms", label, call.status, 1000 * (time.monotonic() - started_at))


def _get_error_code(error: BaseException) -> str:
    code = getattr(error, "code", None)
    return str(code() if callable(code) else code or type(error).__name__)  # gRPC's `code` is a method


if os.environ.get(DEBUG_ENV_VAR) == "1":
    enable_call_log()
