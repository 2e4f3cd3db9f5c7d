"""Fixtures for the third-party reference data of the availability tests."""

from __future__ import annotations

from pathlib import Path

import pytest

from support import needs
from support.needs import SHARED_DATA

ARALIA = SHARED_DATA / "aralia"


@pytest.fixture
def aralia() -> Path:
    """The folder of the Aralia fault trees."""
    if not ARALIA.is_dir():
        needs.skip("shared data", "aralia")
    return ARALIA
