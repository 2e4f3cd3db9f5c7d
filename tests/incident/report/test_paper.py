"""Tests of the report's screen and print layout in a real browser."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import matplotlib
import pytest

from fakes.saved_night import saved
from fakes.watching import raw_folder
from meshlab.incident.pipeline import gather, gathered_in, of_watch
from meshlab.incident.post_mortem import post_mortem
from meshlab.model import Topology
from meshlab.parameters import Parameters
from meshlab.views.plots.log_report import render_log_report
from meshlab.views.plots.report_figures import write_report
from support import needs
from support.clock import PATIENCE_S

matplotlib.use("Agg")
pytestmark = [pytest.mark.browser, pytest.mark.long, pytest.mark.usefixtures("shared_simulations")]

WIDTHS = {"A4": 687, "Letter": 710}
"""Pixels between the margins."""
BROKEN_WORDS = """() => [...document.querySelectorAll(':is(td, th):not(.long)')].flatMap(cell =>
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
        incident = of_watch(raw_folder(directory), cluster, "night")
        result = post_mortem(incident, parameters=Parameters.embedded(), replicates=20)
        return write_report(result.report, tmp_path_factory.mktemp("out")).html
    gather([saved(directory / "saved")], directory / "incident")
    summary = gathered_in(directory / "incident")
    assert summary is not None
    (directory / "report.html").write_text(
        render_log_report(directory / "incident", summary, directory)[0], encoding="utf-8"
    )
    return directory / "report.html"


@pytest.fixture
def shown(browser: Any, report: Path) -> Iterator[Any]:
    page = browser.new_page(viewport={"width": 1280, "height": 800})
    page.set_default_timeout(1000 * PATIENCE_S)
    page.goto(report.as_uri())
    yield page
    page.close()


def test_what_it_cost_and_what_to_do_are_both_on_the_first_screen(shown: Any) -> None:
    for pattern in (re.compile("error budget"), re.compile("bring back or|I/O load|unseal")):
        box = shown.locator(".first :is(li, tr)", has_text=pattern).first.bounding_box()
        assert box["y"] + box["height"] <= 800


@pytest.mark.parametrize("paper", WIDTHS)
def test_on_paper_nothing_is_cut_off_folded_away_or_to_be_clicked(shown: Any, paper: str) -> None:
    collapsed = shown.locator("details table").first
    assert not collapsed.is_visible()
    shown.emulate_media(media="print")
    shown.set_viewport_size({"width": WIDTHS[paper], "height": 1000})
    assert collapsed.evaluate("table => table.checkVisibility()")
    assert shown.evaluate("document.documentElement.scrollWidth") <= WIDTHS[paper]
    assert shown.evaluate(BROKEN_WORDS) == []
    assert not re.search(r"Drag over|^show$", shown.locator("main").inner_text(), re.M)
    # A printed link is useful only if its text matches the heading of its target.
    cited, printed = (set(shown.locator(selector).all_inner_texts()) for selector in (".ev a", "dt"))
    assert cited and cited <= printed
    assert 2 <= len(re.findall(rb"/Type /Page\b", shown.pdf(format=paper))) <= 14
