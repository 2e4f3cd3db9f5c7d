"""The model must reproduce published incidents, or each difference must be explained."""

from __future__ import annotations

import importlib.util
from functools import cache
from pathlib import Path

import pytest

from meshlab.model.spec import data_file, reference

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(Path(__file__).parents[2] / "scripts")
    from literature.incidents import HISTORY, Lasted, Published, predicted, published

ROOT = Path(__file__).parents[2]
ALL = published()


@cache
def said(incident: Published) -> tuple[tuple[float, float], ...]:
    return predicted(incident, reference())


def test_every_scenario_has_its_history_and_its_source() -> None:
    files = {file.stem for file in data_file("published").glob("*.yaml") if file.name != HISTORY}
    assert {incident.name for incident in ALL} == files
    assert len(files) >= 12
    assert all(incident.source.startswith("http") and incident.held for incident in ALL)


@pytest.mark.parametrize("incident", ALL, ids=lambda incident: incident.name)
def test_the_model_meets_what_is_known_or_it_is_said_why_not(incident: Published) -> None:
    for observation, (low, high) in zip(incident.held, said(incident), strict=True):
        agrees = observation.agrees(low, high)
        assert agrees is not False or observation.because, f"{observation.what}: {low:.0f} to {high:.0f} s"
        assert agrees is not True or not observation.because, (
            f"{observation.what}: the model does not say otherwise any more"
        )
        assert agrees is None or observation.known or observation.because, (
            f"{observation.what}: how well is that known?"
        )


def test_what_a_source_does_not_say_is_held_against_nothing() -> None:
    open_ended = Lasted("", "etcd", "away", 60.0, None)
    assert open_ended.agrees(30.0, 70.0) and not open_ended.agrees(10.0, 59.0)
    assert Lasted("", "etcd", "away", None, None).agrees(0.0, 1e9) is None


def test_the_page_has_what_the_model_says_today() -> None:
    """If this fails, regenerate the page with ``python scripts/incidents.py``."""
    spec = importlib.util.spec_from_file_location("incidents_script", ROOT / "scripts" / "incidents.py")
    assert spec is not None and spec.loader is not None
    script = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(script)
    assert script.PAGE.read_text(encoding="utf-8") == script.page(
        [(incident, said(incident)) for incident in ALL]
    )
