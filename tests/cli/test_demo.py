"""The demo breaks a cluster that was seen to be whole, so that its incident is of the fault and not of the host."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fake_world import quick_target
from meshlab import demo, reference


@pytest.mark.parametrize(("busy", "watches"), [(0, 1), (2, 3), (99, demo.TRIES)])
def test_a_watch_that_begins_with_silence_is_begun_anew(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, busy: int, watches: int
) -> None:
    begun: list[int] = []
    struck: list[int] = []

    def watch(*_: object, progress: Any, **__: object) -> int:
        begun.append(len(begun) + 1)
        for now in range(60):
            silent = now < 3 or now > 10 or len(begun) <= busy
            progress(float(now), 60.0, "machine of master-2" * silent)
        return begun[-1]

    control = SimpleNamespace(call=lambda *_: struck.append(begun[-1]) or {"text": "lost power"})
    monkeypatch.setattr("meshlab.incident.watch.watch", watch)
    monkeypatch.setattr("meshlab.emulate.control.Control.of", lambda _: control)
    monkeypatch.setattr("meshlab.live.omni.reach.management_call", lambda _: None)
    said: list[str] = []
    kept = demo._break(reference(), quick_target(tmp_path), tmp_path, tmp_path, said.append)
    assert (kept, struck) == ((watches, demo.CALM_S), [watches])
    assert sum("too busy" in line for line in said) == watches - 1
