"""Wait until the bucket of the shared state is reachable again, so that a run continues by itself."""

import threading
import time
from collections.abc import Callable

from meshlab.base.units import humanize_duration
from meshlab.provision.state.shared.sync import BucketOutage, BucketUnavailable

RETRY_S = 5.0
MAX_WAIT_S = 1800.0
"""Bounded, so that a scheduled run ends and releases the cluster's leases."""
_HINT = "This computer keeps the run's progress: repeat the command here when the bucket is back"


def wait_for_bucket(
    outage: BucketOutage,
    *,
    reconnect: Callable[[], None],
    report: Callable[[str], object],
    stop: threading.Event,
) -> None:
    """Call `reconnect` until it no longer raises `BucketOutage`. Its other errors end the wait.

    Raises
    ------
    BucketUnavailable
        The run was stopped, or `MAX_WAIT_S` has passed.
    """
    report(
        f"warning: {outage.problem}. The run changes nothing, and retries for {humanize_duration(MAX_WAIT_S)}."
        " To stop it, use `meshlab pause SPEC --stop`"
    )
    started_at = time.monotonic()
    while not stop.wait(RETRY_S):
        try:
            reconnect()
        except BucketOutage as error:
            if time.monotonic() - started_at >= MAX_WAIT_S:
                raise BucketUnavailable(
                    f"gave up after {humanize_duration(MAX_WAIT_S)}: {error}. {_HINT}"
                ) from None
        else:
            waited = humanize_duration(round(time.monotonic() - started_at))
            report(f"the bucket is back after {waited}, and the run continues")
            return
    raise BucketUnavailable(f"the run was stopped while it waited: {outage.problem}. {_HINT}")
