"""The demo records a healthy baseline first, so that its incident reflects the fault rather than a busy host."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.fake_world import quick_target
from meshlab import demo, reference


@pytest.mark.parametrize("failed_probes", [0, 2])
def test_it_breaks_once_after_the_calm_and_says_once_that_it_waits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failed_probes: int
) -> None:
    injected: list[object] = []

    def watch(*_: object, calm_s: float, progress: Any, **__: object) -> int:
        assert calm_s == demo.CALM_S
        for _try in range(failed_probes):
            progress(3.0, 60.0, "machine of master-2")
        for now in range(60):
            progress(float(now), 60.0, "machine of master-1" * len(injected))
        return 1

    control = SimpleNamespace(call=lambda _, body: injected.append(body) or {"text": "lost power"})
    monkeypatch.setattr("meshlab.incident.watch.watch", watch)
    monkeypatch.setattr("meshlab.emulate.control.Control.of", lambda _: control)
    monkeypatch.setattr("meshlab.live.omni.reach.management_call", lambda _: None)
    messages: list[str] = []
    _, at = demo._break(reference(), quick_target(tmp_path), tmp_path, tmp_path, messages.append)
    assert (at, injected) == (demo.CALM_S, [{"fault": "fail", "component": "master-1"}])
    assert sum("too busy" in line for line in messages) == bool(failed_probes)
