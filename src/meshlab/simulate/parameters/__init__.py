"""Model parameters, each with its unit, bounds and source.

Start with `table.Parameters`. It loads values from a CSV table or a `calibration_file`. `calibration` fits
parameters to measurements.
"""

from meshlab.simulate.parameters.parameter import Parameter
from meshlab.simulate.parameters.table import Parameters

__all__ = ["Parameter", "Parameters"]
