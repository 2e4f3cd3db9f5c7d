"""The wait for one of c servers: exact for M/M/c, and the Allen-Cunneen approximation otherwise."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray


@dataclass(frozen=True)
class Queue:
    """Parallel `servers` with Poisson arrivals. `variation` is the squared coefficient of variation of a service."""

    servers: int
    service_s: float
    variation: float = 1.0

    @property
    def max_rate(self) -> float:
        """The requests per second at which the queue saturates."""
        return self.servers / self.service_s if self.service_s else math.inf

    def compute_wait_probability(self, rate: float) -> float:
        """Return the probability that a request has to wait (Erlang C) at `rate` requests per second."""
        if rate >= self.max_rate:
            return 1.0
        offered = rate * self.service_s
        blocking = 1.0
        for count in range(1, self.servers + 1):  # the recurrence of Erlang B cannot overflow
            blocking = offered * blocking / (count + offered * blocking)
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
