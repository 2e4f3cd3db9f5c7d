"""The wait for one of c servers: exact for M/M/c, and the Allen-Cunneen approximation otherwise."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.model import Distribution

MAX_UTILISATION = 0.99
"""Beyond this, a queue takes longer to settle than a load lasts, so the random part of its wait stops growing."""
_MAX_SERVERS = 10_000
"""With more servers than this, no request waits below `MAX_UTILISATION`, for practical purposes."""


@dataclass(frozen=True)
class Queue:
    """Parallel `servers` with Poisson arrivals. `variation` is the squared coefficient of variation of a service."""

    servers: float
    service_s: float
    variation: float = 1.0

    @classmethod
    def from_limit(cls, limit: float, service_time: Distribution) -> Queue:
        """Return the queue that serves `limit` requests per second.

        By Little's law, it then works on `limit` times the mean service time at once. If that is less than one, as
        under a small CPU limit, one server is blocked for longer than it works.
        """
        servers = min(max(limit * service_time.mean, 1.0), _MAX_SERVERS)
        return cls(servers, servers / limit, service_time.variation)

    @property
    def max_rate(self) -> float:
        """The requests per second at which the queue saturates."""
        return self.servers / self.service_s if self.service_s else math.inf

    def compute_wait_probability(self, rate: float) -> float:
        """Return the probability that a request has to wait (Erlang C) at `rate` requests per second."""
        if rate >= self.max_rate:
            return 1.0
        offered = rate * self.service_s
        # Erlang B is linear between whole numbers of servers, so that no rounding makes a larger queue slower.
        whole, part = divmod(self.servers, 1)
        fewer = blocking = 1.0
        for count in range(1, int(whole) + 2):  # this recurrence cannot overflow
            fewer, blocking = blocking, offered * blocking / (count + offered * blocking)
        blocking = fewer + part * (blocking - fewer)
        return blocking / (1 - offered / self.servers * (1 - blocking))

    def mean_wait(self, rate: float) -> float:
        """Return the mean wait in seconds: that of M/M/c, times (1 + variation) / 2. It is infinite at saturation."""
        if rate >= self.max_rate:
            return math.inf
        return self.compute_wait_probability(rate) / (self.max_rate - rate) * (1 + self.variation) / 2

    def sample(self, rate: float, count: int, rng: np.random.Generator) -> NDArray[np.float64]:
        """Draw waits. A request that has to wait does so for an exponential time, which is exact for M/M/c."""
        import numpy as np

        if rate >= self.max_rate:
            return np.full(count, np.inf)
        probability = self.compute_wait_probability(rate)
        if probability == 0:
            return np.zeros(count)
        mean_s = self.mean_wait(rate) / probability
        return np.where(rng.random(count) < probability, rng.exponential(mean_s, count), 0.0)
