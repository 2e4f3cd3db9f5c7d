"""The model must reproduce published incidents, or each difference must be explained."""

from __future__ import annotations

import importlib.util
from functools import cache
from pathlib import Path

import pytest

from meshlab.model.spec import data_file, reference

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(Path(__file__).parents[2] / "scripts")
    from literature.incidents import (
        HISTORY,
        PublishedIncident,
        ReportedEffect,
        load_incidents,
        predict_durations,
    )

ROOT = Path(__file__).parents[2]
INCIDENTS = load_incidents()


@cache
def predict_cached(incident: PublishedIncident) -> tuple[tuple[float, float], ...]:
    return predict_durations(incident, reference())


def test_every_scenario_has_history_and_source() -> None:
    files = {file.stem for file in data_file("published").glob("*.yaml") if file.name != HISTORY}
    assert {incident.name for incident in INCIDENTS} == files
    assert len(files) >= 12
    assert all(incident.source.startswith("http") and incident.effects for incident in INCIDENTS)


@pytest.mark.parametrize("incident", INCIDENTS, ids=lambda incident: incident.name)
def test_model_agrees_or_difference_is_explained(incident: PublishedIncident) -> None:
    for observation, (low, high) in zip(incident.effects, predict_cached(incident), strict=True):
        agrees = observation.agrees(low, high)
        assert agrees is not False or observation.mismatch_reason, (
            f"{observation.description}: {low:.0f} to {high:.0f} s"
        )
        assert agrees is not True or not observation.mismatch_reason, (
            f"{observation.description}: the model does not say otherwise any more"
        )
        assert agrees is None or observation.precision_note or observation.mismatch_reason, (
            f"{observation.description}: how well is that known?"
        )


def test_unreported_bounds_are_not_compared() -> None:
    open_ended = ReportedEffect("", "etcd", "away", 60.0, None)
    assert open_ended.agrees(30.0, 70.0) and not open_ended.agrees(10.0, 59.0)
    assert ReportedEffect("", "etcd", "away", None, None).agrees(0.0, 1e9) is None


def test_incident_page_is_up_to_date() -> None:
    """If this fails, regenerate the page with ``python scripts/incidents.py``."""
    spec = importlib.util.spec_from_file_location("incidents_script", ROOT / "scripts" / "incidents.py")
    assert spec is not None and spec.loader is not None
    script = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(script)
    assert script.PAGE.read_text(encoding="utf-8") == script.render_page(
        [(incident, predict_cached(incident)) for incident in INCIDENTS]
    )
