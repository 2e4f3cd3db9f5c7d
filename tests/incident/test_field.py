"""Public incidents: every line of what people saved is understood, what must be said is said, and nothing false."""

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
