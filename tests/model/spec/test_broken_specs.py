"""Each spec in tests/data/broken reports exactly the errors in its ``.problems`` file.

``MESHLAB_REWRITE=1`` regenerates those files; review the diff before committing it.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from meshlab.model import InputError
from meshlab.model.spec import parse

BROKEN = sorted((Path(__file__).parents[2] / "data" / "broken").glob("*.yaml"))


@pytest.mark.parametrize("file", BROKEN, ids=lambda file: file.stem)
def test_broken_spec_reports_all_problems(file: Path) -> None:
    expected = file.with_suffix(".problems")

    with pytest.raises(InputError) as caught:
        parse(file.read_text(encoding="utf-8"), file.name)

    message = f"{caught.value}\n"
    if os.environ.get("MESHLAB_REWRITE"):
        expected.write_text(message, encoding="utf-8")
    assert message == expected.read_text(encoding="utf-8")
    assert caught.value.exit_code == 2
    assert all(problem.line > 0 for problem in caught.value.problems)


def test_there_are_enough_broken_specs() -> None:
    assert len(BROKEN) >= 40
