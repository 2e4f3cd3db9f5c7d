"""Background computation that keeps a panel responsive."""

from __future__ import annotations

import threading
from collections.abc import Callable


class LatestRequestWorker[RequestT, ResultT]:
    """Computes the latest request in a thread. Superseded requests are skipped, or their results discarded.

    Parameters
    ----------
    compute
        The slow function, usually a plot. Its argument must contain everything that the result depends on.
    show
        Displays a result. Submissions block meanwhile, so a result is never shown after a newer request.
    lock
        The panel's lock, acquired for `show` but not for `compute`.
    on_error
        Receives exceptions from `compute` or `show`. `wait_until_idle` also raises them.
    """

    def __init__(
        self,
        compute: Callable[[RequestT], ResultT],
        show: Callable[[ResultT], None],
        lock: threading.RLock | None = None,
        on_error: Callable[[Exception], None] = lambda _: None,
    ) -> None:
        self._compute = compute
        self._show = show
        self._on_error = on_error
        self._condition = threading.Condition(lock or threading.RLock())
        self._pending: list[RequestT] = []  # at most one: the latest request that has not started
        self._busy = False
        self.error: Exception | None = None

    def submit(self, request: RequestT) -> None:
        """Queue a request, replacing any that has not started."""
        with self._condition:
            self._pending[:] = [request]
            self.error = None
            if not self._busy:
                self._busy = True
                threading.Thread(target=self._run, name="meshlab-later", daemon=True).start()

    def wait_until_idle(self, timeout_s: float = 60.0) -> bool:
        """Wait until the latest result is shown; return False on timeout. Re-raise any error from the worker."""
        with self._condition:
            is_idle = self._condition.wait_for(lambda: not self._busy, timeout_s)
            error, self.error = self.error, None
        if error is not None:
            raise error
        return is_idle

    def _run(self) -> None:
        while True:
            with self._condition:
                if not self._pending:
                    self._busy = False
                    self._condition.notify_all()
                    return
                request = self._pending.pop()
            try:
                self._process(request)
            except Exception as error:
                with self._condition:
                    if not self._pending:
                        self.error = error
                        self._on_error(error)

    def _process(self, request: RequestT) -> None:
        result = self._compute(request)
        with self._condition:
            if not self._pending:
                self._show(result)
