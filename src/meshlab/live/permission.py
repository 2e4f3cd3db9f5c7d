"""A fencing check that every live client runs immediately before sending a request.

A process can be suspended and resume after another has taken over its lease. The runner therefore installs a
lease check here, and the clients call it as late as possible.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar


def _allow_all() -> None:
    """Allow every request. This is the default outside a run."""


_current_check: ContextVar[Callable[[], None]] = ContextVar("permission", default=_allow_all)


@contextmanager
def guard_requests(permit: Callable[[], None]) -> Iterator[None]:
    """Call `permit` before each request that this thread sends in the block. It raises to block the request."""
    token = _current_check.set(permit)
    try:
        yield
    finally:
        _current_check.reset(token)


def check_allowed() -> None:
    """Run the installed check, which raises if no request may be sent."""
    _current_check.get()()
