"""The demo emulates the design that it chose, and passes only on evidence."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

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


def make_incident(component: str, *, known: bool) -> Any:
    causes = pd.DataFrame({"cause": ["it is down"], "components": [component if known else ""]})
    return SimpleNamespace(causes=lambda: causes, outages=lambda: SimpleNamespace(to_frame=pd.DataFrame))


@pytest.mark.parametrize(
    ("statuses", "suspect", "known", "holds"),
    [
        (["passed", "not run"], "worker-3", True, True),
        (["passed", "failed"], "worker-3", True, False),
        (["not run"], "worker-3", True, False),
        ([], "worker-3", True, False),
        (["passed"], "master-1", True, False),
        (["passed"], "worker-3", False, False),
    ],
)
def test_it_passes_only_if_verified_and_diagnosed(
    statuses: list[str], suspect: str, known: bool, holds: bool
) -> None:
    checks = pd.DataFrame({"status": statuses})
    summary = demo._judge(checks, make_incident(suspect, known=known), "worker-3")
    assert summary["holds"] is holds
    assert len(summary["not_run"]) == statuses.count("not run")
