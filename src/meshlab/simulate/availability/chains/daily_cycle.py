"""Average over the requests of a day whose rate follows a cosine between the peak and `daily-low`."""

import math
from collections.abc import Callable
from itertools import pairwise

import numpy as np

_STEPS = 24
"""The half of the day from the peak to the low has this many steps. The other half mirrors it."""
_TOLERANCE = 0.02
"""A gap is halved if it could change the mean by this share. The error that remains is a small part of that."""
_NEGLIGIBLE = 1e-10


class DailyCycle:
    """The rates of a day.

    Attributes
    ----------
    levels
        Each rate as a share of the peak, in falling order.
    """

    def __init__(self, daily_low: float) -> None:
        if daily_low >= 1:
            self.levels, times = [1.0], [1.0]
        else:
            cosines = (math.cos(math.pi * step / _STEPS) for step in range(_STEPS + 1))
            self.levels = [1 - (1 - daily_low) * (1 - cosine) / 2 for cosine in cosines]
            times = [0.5, *[1.0] * (_STEPS - 1), 0.5]
        requests = [time * level for time, level in zip(times, self.levels, strict=True)]
        self._request_shares = [count / sum(requests) for count in requests]

    def average(self, evaluate: Callable[[float], float], full_level: float = 1.0) -> float:
        """Return the mean of a function of the level, over the day's requests.

        The function must not fall as the level rises. It is evaluated at both ends, and on both sides of `full_level`,
        at which a queue is full and the function may jump. The gaps are halved until straight lines fit them.
        """
        last = len(self.levels) - 1
        first_fitting = sum(level > full_level for level in self.levels)
        first_steps = sorted({0, max(first_fitting - 1, 0), min(first_fitting, last), last})
        values = {self.levels[step]: evaluate(self.levels[step]) for step in first_steps}
        gaps = list(pairwise(first_steps))
        while True:
            known = sorted(values)
            line = np.interp(self.levels, known, [values[level] for level in known])
            mean = float(line @ self._request_shares)
            if not gaps:
                return min(mean, 1.0)
            start, end = gaps.pop()
            weight = sum(self._request_shares[start + 1 : end])
            allowed = _TOLERANCE * mean + _NEGLIGIBLE
            if abs(line[start] - line[end]) * weight > allowed:
                middle = (start + end) // 2
                values[self.levels[middle]] = evaluate(self.levels[middle])
                if abs(values[self.levels[middle]] - line[middle]) * weight > allowed:
                    gaps += [(middle, end), (start, middle)]
