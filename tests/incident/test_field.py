"""Regression test over the published incidents that `field` evaluates."""

from __future__ import annotations

from pathlib import Path

import pytest
from field import CASES_DIR, evaluate_case

from support.needs import skip


def list_cases() -> list[Path]:
    return sorted(path for path in CASES_DIR.glob("*") if path.is_dir())


@pytest.mark.parametrize("case", list_cases() or [None], ids=lambda case: case.name if case else "none")
def test_published_incident_matches_baseline(case: Path | None, tmp_path: Path) -> None:
    if case is None:
        skip("shared data")
    verdict = evaluate_case(case, tmp_path / "incident")
    assert verdict.matches_baseline, verdict
