"""Tests that panel updates avoid full garbage collections."""

from __future__ import annotations

import gc
import weakref
from collections.abc import Iterator

import pytest
from ipywidgets import Widget

from meshlab.model.spec import reference
from meshlab.views.panels import failures as failure_panel
from meshlab.views.panels.components.heap import freeze_heap
from meshlab.views.panels.failures import FailurePanel


@pytest.fixture(autouse=True)
def unfrozen_heap() -> Iterator[None]:
    """Undo the heap freeze from test collection, to match a normal program."""
    gc.unfreeze()
    yield
    Widget.close_all()
    gc.freeze()


def count_tracked_objects() -> int:
    """Return the number of objects that a full collection would visit."""
    return len(gc.get_objects())


def test_only_new_objects_are_tracked_while_frozen() -> None:
    before = count_tracked_objects()
    assert before > 10_000
    with freeze_heap():
        new_objects = [[k] for k in range(500)]
        assert len(new_objects) <= count_tracked_objects() < 5_000
    assert count_tracked_objects() > 0.9 * before


def test_frozen_cycles_are_collected_afterwards() -> None:
    class Ring:
        pass

    cycle = Ring()
    cycle.itself = cycle  # type: ignore[attr-defined]
    get_cycle = weakref.ref(cycle)
    with freeze_heap():
        del cycle
        gc.collect()
        assert get_cycle() is not None
    gc.collect()
    assert get_cycle() is None


def test_heap_is_unfrozen_after_error() -> None:
    with pytest.raises(ZeroDivisionError), freeze_heap():
        1 / 0  # noqa: B018
    assert gc.get_freeze_count() == 0


def test_already_frozen_heap_stays_frozen() -> None:
    gc.freeze()
    try:
        with freeze_heap():
            pass
        assert gc.get_freeze_count() > 0
    finally:
        gc.unfreeze()


def test_a_click_freezes_the_heap(monkeypatch: pytest.MonkeyPatch) -> None:
    counts: list[int] = []
    evaluate = failure_panel.build_headline

    def toggle(*args: object) -> object:
        counts.append(count_tracked_objects())
        return evaluate(*args)  # type: ignore[arg-type]

    failures = FailurePanel(reference())
    monkeypatch.setattr(failure_panel, "build_headline", toggle)
    total = count_tracked_objects()
    failures.set("master-1", True)
    assert max(counts) < total / 4, (counts, total)
