"""The report on the first screen and on paper, in a real browser."""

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
    play = needs.package("playwright.sync_api", "playwright")
    found = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
    if found is None:
        needs.skip("Chromium")
    with play.sync_playwright() as started:
        opened = started.chromium.launch(executable_path=found, args=["--no-sandbox", "--disable-gpu"])
        yield opened
        opened.close()


@pytest.fixture(scope="module", params=["watched", "read from files"])
def report(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, cluster: Topology
) -> Path:
    place = tmp_path_factory.mktemp("paper")
    if request.param == "watched":
        incident = of_watch(raw_folder(place), cluster, "night")
        judged = post_mortem(incident, parameters=Parameters.embedded(), replicates=20)
        return write_report(judged.report, tmp_path_factory.mktemp("out")).html
    gather([saved(place / "saved")], place / "incident")
    known = gathered_in(place / "incident")
    assert known is not None
    (place / "report.html").write_text(
        render_log_report(place / "incident", known, place)[0], encoding="utf-8"
    )
    return place / "report.html"


@pytest.fixture
def shown(browser: Any, report: Path) -> Iterator[Any]:
    page = browser.new_page(viewport={"width": 1280, "height": 800})
    page.set_default_timeout(1000 * PATIENCE_S)
    page.goto(report.as_uri())
    yield page
    page.close()


def test_what_it_cost_and_what_to_do_are_both_on_the_first_screen(shown: Any) -> None:
    for theirs in (re.compile("error budget"), re.compile("bring back or|I/O load|unseal")):
        box = shown.locator(".first :is(li, tr)", has_text=theirs).first.bounding_box()
        assert box["y"] + box["height"] <= 800


@pytest.mark.parametrize("paper", WIDTHS)
def test_on_paper_nothing_is_cut_off_folded_away_or_to_be_clicked(shown: Any, paper: str) -> None:
    folded = shown.locator("details table").first
    assert not folded.is_visible()
    shown.emulate_media(media="print")
    shown.set_viewport_size({"width": WIDTHS[paper], "height": 1000})
    assert folded.evaluate("table => table.checkVisibility()")
    assert shown.evaluate("document.documentElement.scrollWidth") <= WIDTHS[paper]
    assert shown.evaluate(BROKEN_WORDS) == []
    assert not re.search(r"Drag over|^show$", shown.locator("main").inner_text(), re.M)
    # A link is of use on paper where its words are the heading of what it leads to.
    cited, printed = (set(shown.locator(what).all_inner_texts()) for what in (".ev a", "dt"))
    assert cited and cited <= printed
    assert 2 <= len(re.findall(rb"/Type /Page\b", shown.pdf(format=paper))) <= 14
