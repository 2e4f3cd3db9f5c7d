"""Search for better designs, and for the changes that keep N+1 capacity.

`chains.search` and `variants` generate the candidates of `explore`. The package `scoring` evaluates them.
"""

from meshlab.capacity.explore.dimensions import DIMENSIONS
from meshlab.capacity.explore.limits import Limits, parse_limits

__all__ = ["DIMENSIONS", "Limits", "parse_limits"]
