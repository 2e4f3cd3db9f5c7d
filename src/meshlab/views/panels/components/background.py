"""Background computation that keeps a panel responsive."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Generic, TypeVar

RequestT = TypeVar("RequestT")
ResultT = TypeVar("ResultT")


class Later(Generic[RequestT, ResultT]):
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
        draw: Callable[[RequestT], ResultT],
        show: Callable[[ResultT], None],
        turn: threading.RLock | None = None,
        fail: Callable[[Exception], None] = lambda _: None,
    ) -> None:
        self._draw = draw
        self._show = show
        self._fail = fail
        self._changed = threading.Condition(turn or threading.RLock())
        self._asked: list[RequestT] = []
        self._busy = False
        self.failed: Exception | None = None

    def ask(self, what: RequestT) -> None:
        """Queue a request, replacing any that has not started."""
        with self._changed:
            self._asked[:] = [what]
            self.failed = None
            if not self._busy:
                self._busy = True
                threading.Thread(target=self._work, name="meshlab-later", daemon=True).start()

    def settle(self, seconds: float = 60.0) -> bool:
        """Wait until the latest result is shown; return False on timeout. Re-raise any error from the worker."""
        with self._changed:
            done = self._changed.wait_for(lambda: not self._busy, seconds)
            failed, self.failed = self.failed, None
        if failed is not None:
            raise failed
        return done

    def _work(self) -> None:
        while True:
            with self._changed:
                if not self._asked:
                    self._busy = False
                    self._changed.notify_all()
                    return
                request = self._asked.pop()
            try:
                self._answer(request)
            except Exception as error:
                with self._changed:
                    self.failed = error
                    self._fail(error)

    def _answer(self, what: RequestT) -> None:
        result = self._draw(what)
        with self._changed:
            if not self._asked:
                self._show(result)
