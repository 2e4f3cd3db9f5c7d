"""Fixtures of the provisioning tests."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from fakes.fake_operations import FakeCloud, make_fast_target
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import reference
from meshlab.provision.plan.builder import PlanBuilder
from support.provision.crash_points import get_fake_runner


@pytest.fixture(autouse=True)
def _declare_each_planned_step() -> Iterator[None]:
    """Read the declaration of every step that a test plans. Otherwise only a summary or a guard would read it."""
    add = PlanBuilder.add

    def add_and_declare(builder: PlanBuilder, *arguments: Any, **fields: Any) -> str:
        step_id = add(builder, *arguments, **fields)
        declared = builder.steps[-1].declaration
        assert all(
            isinstance(name, str) for name in (*declared.machines, *declared.restarts, *declared.erases)
        )
        return step_id

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(PlanBuilder, "add", add_and_declare)
        yield


@pytest.fixture
def fake_cloud(tmp_path: Path) -> FakeCloud:
    """A fake live system that records resource creations on disk."""
    return FakeCloud(tmp_path / "world")


@pytest.fixture
def target(tmp_path: Path) -> Target:
    return make_fast_target(tmp_path / "state")


@pytest.fixture
def without_aws_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    """Retry at once. A plan asks `target`'s AWS endpoint who owns its resources, and nothing listens there."""
    monkeypatch.setattr("botocore.retries.standard.ExponentialBackoff.delay_amount", lambda *_: 0)


@pytest.fixture(scope="session")
def cluster() -> Topology:
    return reference()


@pytest.fixture
def fake_runner() -> tuple[str, ...]:
    return get_fake_runner()
