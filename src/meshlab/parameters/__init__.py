"""Model parameters, each with its unit, bounds and source."""

from __future__ import annotations

from meshlab.parameters.table import Parameter, Parameters

__all__ = ["Parameter", "Parameters"]
