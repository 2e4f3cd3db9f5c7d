"""Regression test over the published incidents that `field` evaluates."""

from __future__ import annotations

from pathlib import Path

import pytest
from field import CASES, judge

from support.needs import skip


def cases() -> list[Path]:
    return sorted(path for path in CASES.glob("*") if path.is_dir())


@pytest.mark.parametrize("case", cases() or [None], ids=lambda case: case.name if case else "none")
def test_a_public_incident_is_read_as_it_was(case: Path | None, tmp_path: Path) -> None:
    if case is None:
        skip("shared data")
    verdict = judge(case, tmp_path / "incident")
    assert verdict.as_known, verdict
