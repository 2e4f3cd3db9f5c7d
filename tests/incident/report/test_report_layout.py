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
from meshlab.incident.post_mortem import post_mortem
from meshlab.model import Topology
from meshlab.parameters import Parameters
from meshlab.views.plots.report_figures import write_report
from support import needs
from support.clock import WAIT_TIMEOUT_S

matplotlib.use("Agg")
pytestmark = [pytest.mark.browser, pytest.mark.long, pytest.mark.usefixtures("shared_simulations")]

PAPER_WIDTHS_PX = {"A4": 687, "Letter": 710}
"""Pixels between the margins."""
LETTER_HEIGHT_PX = 942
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
        incident = analyse_recording(write_leader_failure(directory), cluster, "night")
        result = post_mortem(incident, parameters=Parameters.embedded(), replicates=20)
        return write_report(result.report, tmp_path_factory.mktemp("out")).html
    analyse_files([write_evidence(directory / "saved")], directory / "incident")
    return meshlab.load_incident(directory / "incident").report(directory / "report.html")


@pytest.fixture
def report_page(browser: Any, report: Path) -> Iterator[Any]:
    page = browser.new_page(viewport={"width": 1280, "height": 800})
    page.set_default_timeout(1000 * WAIT_TIMEOUT_S)
    page.goto(report.as_uri())
    yield page
    page.close()


def test_impact_and_actions_are_above_the_fold(report_page: Any) -> None:
    for pattern in (re.compile("error budget|downtime is unknown"), re.compile("^(Now|If it recurs)")):
        box = report_page.locator(".first :is(li, tr)", has_text=pattern).first.bounding_box()
        assert box["y"] + box["height"] <= 800


def test_first_page_fits_one_sheet(report_page: Any) -> None:
    report_page.emulate_media(media="print")
    report_page.set_viewport_size({"width": PAPER_WIDTHS_PX["A4"], "height": 1000})
    titles = report_page.locator(".first h2").all_inner_texts()
    box = report_page.locator(".first").bounding_box()
    assert titles == ["Summary", "Impact", "Timeline", "Cause", "Actions"]
    assert box["y"] + box["height"] <= LETTER_HEIGHT_PX
    assert len(" ".join(report_page.locator("h1, .first").all_inner_texts()).split()) < 400


@pytest.mark.parametrize("paper", PAPER_WIDTHS_PX)
def test_print_layout_is_complete_and_static(report_page: Any, paper: str) -> None:
    collapsed = report_page.locator("details table").first
    assert not collapsed.is_visible()
    report_page.emulate_media(media="print")
    report_page.set_viewport_size({"width": PAPER_WIDTHS_PX[paper], "height": 1000})
    assert collapsed.evaluate("table => table.checkVisibility()")
    assert report_page.evaluate("document.documentElement.scrollWidth") <= PAPER_WIDTHS_PX[paper]
    assert report_page.evaluate(FIND_SPLIT_WORDS_JS) == []
    assert not re.search(r"Drag over|^show$", report_page.locator("main").inner_text(), re.M)
    # A printed link is useful only if its text matches the heading of its target.
    cited, printed = (set(report_page.locator(selector).all_inner_texts()) for selector in (".ev a", "dt"))
    assert cited and cited <= printed
    assert 2 <= len(re.findall(rb"/Type /Page\b", report_page.pdf(format=paper))) <= 14
