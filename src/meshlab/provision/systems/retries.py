"""Retry the read-only requests of planning, preflight checks and waits."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from meshlab.provision.plan.outcome import Absent, Probe, StepFailed

MAX_ATTEMPTS = 3
"""Requests are retried because a busy machine or network may drop one."""


def call_with_retries[ResponseT](request: Callable[[], ResponseT]) -> ResponseT:
    """Call `request` up to `MAX_ATTEMPTS` times and return its first response.

    Raises
    ------
    StepFailed
        The request was rejected, which is not retried, or the last attempt failed.
    """
    for _ in range(MAX_ATTEMPTS - 1):
        try:
            return request()
        except StepFailed as error:
            if not _is_transient(error):
                raise
    return request()


def tolerate_transient_errors(check: Callable[[], Probe]) -> Probe:
    """Call `check`, and turn a retryable failure into `Absent` so that the surrounding wait continues."""
    try:
        return check()
    except StepFailed as error:
        if error.reaction in ("stop", "needs-you"):
            raise
        return Absent(str(error))


def query_each[ItemT, ResponseT](
    request: Callable[[ItemT], ResponseT], items: Sequence[ItemT]
) -> list[ResponseT | None]:
    """Query all items concurrently. The response is None for an item that stays unreachable after retries.

    Raises
    ------
    StepFailed
        A request was rejected, for example because of invalid credentials.
    """

    def query(item: ItemT) -> ResponseT | None:
        try:
            return call_with_retries(lambda: request(item))
        except StepFailed as error:
            if not _is_transient(error):
                raise
            return None

    with ThreadPoolExecutor(len(items) or 1) as pool:
        return list(pool.map(query, items))


def _is_transient(error: StepFailed) -> bool:
    return error.unresponsive or error.reaction == "retry"
