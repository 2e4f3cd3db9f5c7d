"""Capacity checks on machine sizes that were assumed during import."""

from pathlib import Path

from meshlab.capacity.assumptions import describe_assumed_fields
from meshlab.capacity.forecast import fits, summarise_capacity
from meshlab.importers import import_design


def test_assumed_sizes_make_verdict_unknown(tmp_path: Path) -> None:
    file = tmp_path / "design.mmd"
    file.write_text('flowchart TD\nm["master-1<br/>8 cores, 32 GB RAM"] --> w["worker-1<br/>Solana"]\n')
    design = import_design(file).topology
    summary = summarise_capacity(fits(design), ())
    assert summary.verdict != "everything fits"
    assert any(text.startswith("worker-1:") and "`cores`" in text for text in summary.unknown)
    assert not any("master-1" in text and "cores" in text for text in summary.unknown)
    assert not any("worker-1" in text for text in summary.scarce)
    assert any("worker-1" in text for text in describe_assumed_fields(design, "the size", "cores"))
