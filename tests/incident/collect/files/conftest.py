from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from meshlab.incident.collect.files import EVIDENCE, Source, opened
from meshlab.model.parsing import Limits


class Read(NamedTuple):
    """What came of some evidence: the texts by their names, why others are none, and the sources themselves."""

    texts: dict[str, str]
    why: dict[str, str]
    sources: list[Source]


@pytest.fixture
def read(tmp_path: Path) -> Callable[..., Read]:
    """Reads paths into the folder ``incident`` beside them."""

    def read(*paths: Path | str, limits: Limits = EVIDENCE) -> Read:
        found = opened(paths, tmp_path / "incident", limits)
        sources = list(found)
        texts = {source.name: source.path.read_bytes().decode(errors="surrogateescape") for source in sources}
        return Read(texts, dict(found.not_read), sources)

    return read


@pytest.fixture
def case(tmp_path: Path) -> Path:
    """A folder for evidence."""
    folder = tmp_path / "case"
    folder.mkdir()
    return folder
