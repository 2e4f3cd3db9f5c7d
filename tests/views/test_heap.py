"""Tests that panel updates avoid full garbage collections."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest
from ipywidgets import Widget

from meshlab.model.spec import reference
from meshlab.views.panels import failures as failure_panel
from meshlab.views.panels import whatif as whatif_panel
from meshlab.views.panels.components.heap import set_aside
from meshlab.views.panels.failures import FailurePanel
from meshlab.views.panels.whatif import WhatIfPanel


@pytest.fixture(autouse=True)
def alone() -> Iterator[None]:
    """Undo the heap freeze from test collection, to match a normal program."""
    gc.unfreeze()
    yield
    Widget.close_all()
    gc.freeze()


def walked() -> int:
    """Return the number of objects that a full collection would visit."""
    return len(gc.get_objects())


def test_a_collection_meanwhile_walks_only_what_is_made_meanwhile() -> None:
    before = walked()
    assert before > 10_000
    with set_aside():
        new_objects = [[k] for k in range(500)]
        assert len(new_objects) <= walked() < 5_000
    assert walked() > 0.9 * before


def test_what_was_set_aside_is_still_collected_afterwards() -> None:
    class Ring:
        pass

    cycle = Ring()
    cycle.itself = cycle  # type: ignore[attr-defined]
    with set_aside():
        del cycle
        assert not any(isinstance(x, Ring) for x in gc.get_objects())
    gc.collect()
    assert not any(isinstance(x, Ring) for x in gc.get_objects())


def test_an_error_meanwhile_gives_the_heap_back() -> None:
    with pytest.raises(ZeroDivisionError), set_aside():
        1 / 0  # noqa: B018
    assert gc.get_freeze_count() == 0


def test_a_heap_that_the_program_has_frozen_stays_frozen() -> None:
    gc.freeze()
    try:
        with set_aside():
            pass
        assert gc.get_freeze_count() > 0
    finally:
        gc.unfreeze()


def test_a_slider_and_a_toggle_are_answered_with_the_heap_set_aside(monkeypatch: pytest.MonkeyPatch) -> None:
    counts: dict[str, int] = {}
    answer_html = whatif_panel.answer_html
    evaluate = failure_panel.standing_with_stopped

    def slider(*args: object, **named: object) -> str:
        counts["slider"] = walked()
        return answer_html(*args, **named)  # type: ignore[arg-type]

    def toggle(*args: object) -> object:
        counts["toggle"] = walked()
        return evaluate(*args)  # type: ignore[arg-type]

    panel = WhatIfPanel(reference())
    failures = FailurePanel(reference())
    panel.widget()
    monkeypatch.setattr(whatif_panel, "answer_html", slider)
    monkeypatch.setattr(failure_panel, "standing_with_stopped", toggle)
    total = walked()
    panel._sliders[2].value = 100.0
    failures.set("master-1", True)
    assert max(counts.values()) < total / 4, (counts, total)
