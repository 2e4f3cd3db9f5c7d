"""Tests that the standalone incident page works offline and matches the incident panel."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from meshlab.model import Timeline
from meshlab.model.spec import data_file, reference
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import load_scenario
from meshlab.views.incident_page import render_incident_page
from meshlab.views.panels.incident import IncidentPanel
from support import needs


@pytest.fixture(scope="module")
def panel() -> IncidentPanel:
    cluster = reference()
    scenario = load_scenario(data_file("scenarios/lose-master.yaml"), cluster)
    predicted = simulate(cluster, scenario, replicates=3).typical()
    return IncidentPanel(cluster, Timeline("observed", predicted.horizon, predicted.intervals), predicted)


@pytest.fixture(scope="module")
def page(panel: IncidentPanel) -> str:
    return render_incident_page(panel, "A <master> is lost", "It lost its power.")


def parse_frames(page: str) -> dict[str, Any]:
    match = re.search(r'<script type="application/json" id="frames">(.*?)</script>', page, re.DOTALL)
    assert match
    return dict(json.loads(match.group(1)))


def test_page_has_frame_for_every_state_change(panel: IncidentPanel, page: str) -> None:
    data = parse_frames(page)
    assert data["times"] == [0.0, *(time for _, time in panel.list_state_changes())]
    assert data["words"] == [panel.describe(time) for time in data["times"]]
    assert data["tables"] == [panel.table(time) for time in data["times"]]
    assert len(set(data["maps"])) == len(data["maps"]) > 1
    assert all(0 <= index < len(data["maps"]) for index in data["map"])


def test_page_is_self_contained_and_escaped(page: str) -> None:
    assert "A &lt;master&gt; is lost" in page and "<master>" not in page
    assert not re.search(r'(?:src|href)="(?!data:)', page)
    assert "default-src 'none'" in page


@pytest.mark.browser
def test_slider_works_without_kernel(panel: IncidentPanel, page: str, tmp_path: Path) -> None:
    sync_api = needs.package("playwright.sync_api", "playwright")
    import shutil

    browser = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
    if browser is None:
        needs.skip("Chromium")
    (tmp_path / "incident.html").write_text(page, encoding="utf-8")
    with sync_api.sync_playwright() as playwright:
        chromium = playwright.chromium.launch(executable_path=browser, args=["--no-sandbox", "--disable-gpu"])
        tab = chromium.new_page(viewport={"width": 1400, "height": 1000})
        problems: list[str] = []
        tab.on("pageerror", lambda error: problems.append(str(error)))
        tab.goto((tmp_path / "incident.html").as_uri())
        tab.get_by_role("slider", name="time").focus()
        tab.keyboard.press("Home")
        assert tab.locator("#words").inner_text() == panel.describe(0.0)
        for time in parse_frames(page)["times"][1:4]:
            tab.get_by_role("button", name="next change").press("Enter")
            assert tab.locator("#words").inner_text() == panel.describe(time)
            assert tab.locator("#map").get_attribute("alt") == panel.describe(time)
        tab.screenshot(path=str(tmp_path / "page.png"))
        chromium.close()
    assert problems == []


def test_example_page_in_docs_is_current(page: str) -> None:
    """If this fails, run `make demo` and copy out/incident.html to docs/."""
    recorded = (Path(__file__).parents[2] / "docs" / "incident.html").read_text(encoding="utf-8")
    assert parse_frames(recorded).keys() == parse_frames(page).keys()
    asset_pattern = re.compile(r"<style>.*?</style>|<script>.*?</script>", re.DOTALL)
    assert asset_pattern.findall(recorded) == asset_pattern.findall(page)
