"""Tests of the report's screen and print layout in a real browser."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import matplotlib
import pytest

import meshlab
from fakes.probe_samples import write_leader_failure
from fakes.sample_evidence import write_evidence
from meshlab.incident.pipeline import analyse_files, analyse_recording
from meshlab.model import Topology
from support import needs
from support.busy_incident import write_busy_incident
from support.clock import WAIT_TIMEOUT_S

matplotlib.use("Agg")
pytestmark = [pytest.mark.browser, pytest.mark.long]

PAPER_WIDTHS_PX = {"A4": 687, "Letter": 710}
"""Pixels between the margins."""
FIND_SPLIT_WORDS_JS = """() => [...document.querySelectorAll(':is(td, th):not(.long)')].flatMap(cell =>
  [...cell.childNodes].filter(node => node.nodeType === Node.TEXT_NODE).flatMap(node =>
    [...node.data.matchAll(/\\w+/g)].filter(word => {
      const range = new Range();
      range.setStart(node, word.index);
      range.setEnd(node, word.index + word[0].length);
      return range.getClientRects().length > 1;
    }).map(word => word[0])))"""


@pytest.fixture(scope="module")
def browser() -> Iterator[Any]:
    sync_api = needs.package("playwright.sync_api", "playwright")
    executable = next(
        filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None
    )
    if executable is None:
        needs.skip("Chromium")
    with sync_api.sync_playwright() as playwright:
        chromium = playwright.chromium.launch(
            executable_path=executable, args=["--no-sandbox", "--disable-gpu"]
        )
        yield chromium
        chromium.close()


@pytest.fixture(scope="module", params=["watched", "read from files"])
def report(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, cluster: Topology
) -> Path:
    directory = tmp_path_factory.mktemp("paper")
    if request.param == "watched":
        analyse_recording(write_leader_failure(directory), cluster, "night", about={"profile": "embedded"})
        return meshlab.load_incident(directory).report(tmp_path_factory.mktemp("out") / "report.html")
    analyse_files([write_evidence(directory / "saved")], directory / "incident")
    return meshlab.load_incident(directory / "incident").report(directory / "report.html")


@pytest.fixture
def tab(browser: Any) -> Iterator[Any]:
    page = browser.new_page(viewport={"width": 1280, "height": 800})
    page.set_default_timeout(1000 * WAIT_TIMEOUT_S)
    yield page
    page.close()


def count_pages(tab: Any, file: Path) -> int:
    """Return the most pages that a file has on any paper."""
    tab.goto(file.as_uri())
    return max(len(re.findall(rb"/Type /Page\b", tab.pdf(format=paper))) for paper in PAPER_WIDTHS_PX)


def test_report_has_two_pages_and_cites_its_appendix(tab: Any, report: Path) -> None:
    assert count_pages(tab, report) <= 2
    citation = tab.locator(".ev button").first
    location = citation.inner_text()
    citation.click()
    assert tab.locator(":popover-open dt").inner_text() == location


@pytest.mark.parametrize("texts", ["long", "many", "wide"])
def test_busy_incident_has_two_pages(tab: Any, tmp_path: Path, texts: str) -> None:
    incident = meshlab.load_incident(write_busy_incident(tmp_path / "evidence", repeats=6), "hardened")
    if texts != "long":
        text = "Short" if texts == "many" else "WE MUST WATCH MORE " * 6
        incident = incident.with_cause(text).with_details(
            title=text, trigger=text, resolution=text, impact=text
        )
        incident = incident.with_lessons(*(f"{text} {number}" for number in range(50)))
        incident = incident.with_actions(
            *({"text": f"{text} {number}", "owner": text} for number in range(50))
        )
    assert count_pages(tab, incident.report(tmp_path / "report.html")) == 2


@pytest.mark.parametrize("paper", PAPER_WIDTHS_PX)
def test_printed_appendix_is_complete_and_static(tab: Any, report: Path, paper: str) -> None:
    tab.goto(report.as_uri())
    tab.get_by_label("Print the appendix too").check()
    collapsed = tab.locator("details table").first
    assert not collapsed.is_visible()
    tab.emulate_media(media="print")
    tab.set_viewport_size({"width": PAPER_WIDTHS_PX[paper], "height": 1000})
    assert collapsed.evaluate("table => table.checkVisibility()")
    assert tab.evaluate("document.documentElement.scrollWidth") <= PAPER_WIDTHS_PX[paper]
    assert tab.evaluate(FIND_SPLIT_WORDS_JS) == []
    assert not re.search(r"Drag over|^show$", tab.locator("main").inner_text(), re.M)
    # A printed link is useful only if its text matches the heading of its target.
    cited, printed = (set(tab.locator(selector).all_inner_texts()) for selector in (".ev button", "dt"))
    assert cited and cited <= printed
    assert 2 <= len(re.findall(rb"/Type /Page\b", tab.pdf(format=paper))) <= 16
