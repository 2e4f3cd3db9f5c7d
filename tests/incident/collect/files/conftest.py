"""Fixtures for importing evidence files."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from meshlab.base.parsing import Limits
from meshlab.incident.collect.files import EVIDENCE_LIMITS, EvidenceFile, open_evidence


class FileImportResult(NamedTuple):
    """The imported texts by name, the reasons for skipping other inputs (`why`), and the file records."""

    texts: dict[str, str]
    why: dict[str, str]
    sources: list[EvidenceFile]


@pytest.fixture
def read(tmp_path: Path) -> Callable[..., FileImportResult]:
    """A function that imports paths into ``tmp_path / "incident"``."""

    def read(*paths: Path | str, limits: Limits = EVIDENCE_LIMITS) -> FileImportResult:
        importer = open_evidence(paths, tmp_path / "incident", limits)
        sources = list(importer)
        texts = {source.name: source.path.read_bytes().decode(errors="surrogateescape") for source in sources}
        return FileImportResult(texts, dict(importer.not_read), sources)

    return read


@pytest.fixture
def input_folder(tmp_path: Path) -> Path:
    folder = tmp_path / "case"
    folder.mkdir()
    return folder
