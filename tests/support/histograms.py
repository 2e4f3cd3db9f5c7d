"""Build a Prometheus histogram from single measurements."""

import math

import numpy as np

from meshlab.simulate.parameters.calibration.histogram import Histogram


def count_into_buckets(values: np.ndarray, upper: tuple[float, ...]) -> Histogram:
    """Count values into buckets with the given upper bounds, plus a +Inf bucket."""
    counts = np.bincount(np.searchsorted(upper, values, side="left"), minlength=len(upper) + 1)
    return Histogram((0.0, *upper, math.inf), tuple(counts.tolist()), float(values.sum()))
