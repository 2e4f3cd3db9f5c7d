"""Capacity checks on machine sizes that were assumed during import."""

from pathlib import Path

from meshlab.importers import import_design
from meshlab.planning import fits
from meshlab.planning.assumed import assumed
from meshlab.planning.capacity import room


def test_what_an_import_had_to_assume_is_no_ground_to_say_that_everything_fits(tmp_path: Path) -> None:
    file = tmp_path / "design.mmd"
    file.write_text('flowchart TD\nm["master-1<br/>8 cores, 32 GB RAM"] --> w["worker-1<br/>Solana"]\n')
    design = import_design(file).topology
    summary = room(fits(design), ())
    assert summary.verdict != "everything fits"
    assert any(text.startswith("worker-1:") and "`cores`" in text for text in summary.unknown)
    assert not any("master-1" in text and "cores" in text for text in summary.unknown)
    assert not any("worker-1" in text for text in summary.scarce)
    assert any("worker-1" in text for text in assumed(design, "the size", "cores"))
