"""A design as one page: the browser's verdicts are the model's, the numbers are those of the what-if panel."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest

from meshlab.model import Topology
from meshlab.model.spec import reference
from meshlab.planning.whatif import Change, Quick
from meshlab.simulate import standing
from meshlab.views.design_page import grid as points
from meshlab.views.design_page import site_page
from meshlab.views.whatif_tables import sections
from support import needs
from support.clock import PATIENCE_S

WORLDS = 500


@pytest.fixture(scope="module")
def cluster() -> Topology:
    return reference()


@pytest.fixture(scope="module")
def page(cluster: Topology) -> str:
    few = {"growth": (1, 2), "months": (24,), "load": (0,), "distance": (1,), "workers": (0, 1)}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(points, "AXES", few)
        patch.setattr("meshlab.views.design_page.page.AXES", few)
        return site_page(cluster, "a <design>.yaml", worlds=WORLDS)


def data(page: str) -> dict[str, Any]:
    found = re.search(r'<script type="application/json" id="data">(.*?)</script>', page, re.DOTALL)
    assert found
    return dict(json.loads(found[1]))


def test_each_answer_is_that_of_the_panel_at_that_point(cluster: Topology, page: str) -> None:
    quick = Quick(cluster, worlds=WORLDS)
    base = quick(Change(), 24 * points.MONTH)
    turned = quick(Change(growth=2, workers=1), 24 * points.MONTH)
    found = data(page)["grid"]
    assert found["room"]["1,1,0"] == sections(turned, base)["room"]
    assert found["cost"]["1"] == sections(turned, base)["cost"] != found["cost"]["0"]


def test_the_page_needs_nothing_and_asks_nobody(page: str) -> None:
    assert "a &lt;design&gt;.yaml" in page and "<design>" not in page
    assert not re.search(r'(?:src|href)="(?!data:)', page)
    assert "default-src 'none'" in page


@pytest.mark.browser
def test_the_browser_says_what_the_model_says(cluster: Topology, page: str, tmp_path: Path) -> None:
    play = needs.package("playwright.sync_api", "playwright")
    browser = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
    if browser is None:
        needs.skip("Chromium")
    (tmp_path / "site.html").write_text(page, encoding="utf-8")
    with play.sync_playwright() as started:
        opened = started.chromium.launch(executable_path=browser, args=["--no-sandbox", "--disable-gpu"])
        shown = opened.new_page(viewport={"width": 390, "height": 844})
        shown.set_default_timeout(1000 * PATIENCE_S)
        problems: list[str] = []
        shown.on("pageerror", lambda error: problems.append(str(error)))
        shown.goto((tmp_path / "site.html").as_uri())
        for lost in (
            (),
            ("master-1",),
            ("master-1", "master-2"),
            ("us-east-1b", "worker-2"),
            ("us-east-1a--us-east-1b", "master-3"),
        ):
            for part in lost:
                shown.locator(f"[data-part='{part}']").click()
            rows = shown.locator("#services tbody tr").all()
            told = {row.locator("th").inner_text(): " available" in row.inner_text() for row in rows}
            assert told == {name: standing(cluster, lost)[name].serving for name in told}, lost
            shown.get_by_role("button", name="Clear all failures").click()
        assert set(told) == set(cluster.service_names)
        assert shown.evaluate("document.documentElement.scrollWidth") <= 390
        before = shown.locator("#cost").inner_text()
        shown.get_by_role("slider", name="extra workers").press("ArrowRight")
        assert shown.locator("#cost").inner_text() != before
        opened.close()
    assert problems == []
