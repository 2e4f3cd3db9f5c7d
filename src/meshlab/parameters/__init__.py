"""Model parameters, each with its unit, bounds and source.

Start with `table.Parameters`. `calibration` fits parameters to measurements, and `overrides` loads values from
a file.
"""

from __future__ import annotations

from meshlab.parameters.table import Parameter, Parameters

__all__ = ["Parameter", "Parameters"]
