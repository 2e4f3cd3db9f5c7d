"""The demo emulates the design that it chose, and passes only on evidence."""

from __future__ import annotations

from pathlib import Path

import pandas as pd
import pytest

from meshlab.commands import demo
from meshlab.model import LiveError, Topology


def test_the_recommended_design_is_shown_and_then_emulated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    emulated: list[Topology] = []

    def fail_to_start(topology: Topology, **_: object) -> None:
        emulated.append(topology)
        raise LiveError("no emulator")

    monkeypatch.setattr("meshlab.emulate.lifecycle.up", fail_to_start)
    messages: list[str] = []
    with pytest.raises(LiveError, match="no emulator"):
        demo.run(tmp_path, messages.append)
    [design] = emulated
    [row] = [line for line in messages if "(recommended)" in line]
    assert len(design.workload("tron").machines) == 2
    assert "2 tron" in row


@pytest.mark.parametrize(
    ("statuses", "failed_requests", "matches", "holds"),
    [
        (["passed", "not run"], 240, True, True),
        (["passed", "failed"], 240, True, False),
        (["not run"], 240, True, False),
        ([], 240, True, False),
        (["passed"], 700, False, False),
        (["passed"], None, True, False),
    ],
)
def test_it_passes_only_if_verified_and_as_predicted(
    statuses: list[str], failed_requests: float | None, matches: bool, holds: bool
) -> None:
    replayed = pd.DataFrame({"observed_failed_requests": [failed_requests], "matches": [matches]})
    summary = demo._evaluate(pd.DataFrame({"status": statuses}), replayed)
    assert summary["holds"] is holds
    assert len(summary["not_run"]) == statuses.count("not run")
