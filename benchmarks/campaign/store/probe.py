"""Send users' requests to the store, and record which of them fail."""

from __future__ import annotations

import http.client
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

PATHS = ("/shop/catalog", "/shop/cart", "/shop/checkout")
TIMEOUT_S = 6


def request(address: tuple[str, int], path: str) -> str:
    """Return the HTTP status, or the name of the error."""
    with closing(http.client.HTTPConnection(*address, timeout=TIMEOUT_S)) as client:
        try:
            client.request("GET", path)
            response = client.getresponse()
            response.read()
        except (OSError, http.client.HTTPException) as error:
            return type(error).__name__
        return str(response.status)


class Probe:
    """One user for each path, who waits a second between requests."""

    def __init__(self, address: tuple[str, int]) -> None:
        self._address = address
        self._results: list[tuple[float, str, str]] = []

    @contextmanager
    def run(self) -> Iterator[None]:
        stop = threading.Event()

        def browse(path: str) -> None:
            while not stop.wait(1):
                status = request(self._address, path)
                self._results.append((time.monotonic(), path, status))

        with ThreadPoolExecutor(len(PATHS)) as pool:
            users = pool.map(browse, PATHS)
            try:
                yield
            finally:
                stop.set()
            list(users)

    def count_statuses(self, window_s: float) -> dict[str, Counter[str]]:
        """Count the outcomes of each path in the last `window_s` seconds."""
        start = time.monotonic() - window_s
        counts: dict[str, Counter[str]] = {path: Counter() for path in PATHS}
        for finished, path, status in self._results:
            if finished >= start:
                counts[path][status] += 1
        return counts
