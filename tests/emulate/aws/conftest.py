"""AWS emulator fixtures."""

from __future__ import annotations

from fakes.awslab import lab, make_lab

__all__ = ["lab", "make_lab"]
