"""A cache for the calls of one object, which does not keep the object from being pickled."""

from collections.abc import Callable
from functools import cache
from typing import Any


def cache_calls[**P, R](function: Callable[P, R]) -> Callable[P, R]:
    """Return `functools.cache` of a bound method or a function. A pickled copy starts empty."""
    cached: Any = cache(function)
    # By default, the wrapper is pickled by its name, which leads to the uncached function.
    cached.__reduce_ex__ = lambda protocol: (cache_calls, (function,))
    result: Callable[P, R] = cached
    return result
