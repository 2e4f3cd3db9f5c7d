"""Fixtures of the provisioning tests."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from fakes import fake_operations
from fakes.fake_operations import FakeCloud, make_fast_target
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import reference


@pytest.fixture
def fake_cloud(tmp_path: Path) -> FakeCloud:
    """A fake live system that records resource creations on disk."""
    return FakeCloud(tmp_path / "world")


@pytest.fixture
def target(tmp_path: Path) -> Target:
    return make_fast_target(tmp_path / "state")


@pytest.fixture(scope="session")
def cluster() -> Topology:
    return reference()


@pytest.fixture
def fake_runner() -> tuple[str, str]:
    return (sys.executable, str(Path(fake_operations.__file__).parents[1] / "fake_runner.py"))
