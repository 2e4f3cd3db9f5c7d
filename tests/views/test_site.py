"""Tests that the design page agrees with the model and the what-if panel."""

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
    small_axes = {"growth": (1, 2), "months": (24,), "load": (0,), "distance": (1,), "workers": (0, 1)}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(points, "AXES", small_axes)
        patch.setattr("meshlab.views.design_page.page.AXES", small_axes)
        return site_page(cluster, "a <design>.yaml", worlds=WORLDS)


def data(page: str) -> dict[str, Any]:
    match = re.search(r'<script type="application/json" id="data">(.*?)</script>', page, re.DOTALL)
    assert match
    return dict(json.loads(match[1]))


def test_each_answer_is_that_of_the_panel_at_that_point(cluster: Topology, page: str) -> None:
    quick = Quick(cluster, worlds=WORLDS)
    base = quick(Change(), 24 * points.MONTH)
    changed = quick(Change(growth=2, workers=1), 24 * points.MONTH)
    grid = data(page)["grid"]
    assert grid["room"]["1,1,0"] == sections(changed, base)["room"]
    assert grid["cost"]["1"] == sections(changed, base)["cost"] != grid["cost"]["0"]


def test_the_page_needs_nothing_and_asks_nobody(page: str) -> None:
    assert "a &lt;design&gt;.yaml" in page and "<design>" not in page
    assert not re.search(r'(?:src|href)="(?!data:)', page)
    assert "default-src 'none'" in page


@pytest.mark.browser
def test_the_browser_says_what_the_model_says(cluster: Topology, page: str, tmp_path: Path) -> None:
    sync_api = needs.package("playwright.sync_api", "playwright")
    browser = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
    if browser is None:
        needs.skip("Chromium")
    (tmp_path / "site.html").write_text(page, encoding="utf-8")
    with sync_api.sync_playwright() as playwright:
        chromium = playwright.chromium.launch(executable_path=browser, args=["--no-sandbox", "--disable-gpu"])
        tab = chromium.new_page(viewport={"width": 390, "height": 844})
        tab.set_default_timeout(1000 * PATIENCE_S)
        problems: list[str] = []
        tab.on("pageerror", lambda error: problems.append(str(error)))
        tab.goto((tmp_path / "site.html").as_uri())
        for lost in (
            (),
            ("master-1",),
            ("master-1", "master-2"),
            ("us-east-1b", "worker-2"),
            ("us-east-1a--us-east-1b", "master-3"),
        ):
            for part in lost:
                tab.locator(f"[data-part='{part}']").click()
            rows = tab.locator("#services tbody tr").all()
            available = {row.locator("th").inner_text(): " available" in row.inner_text() for row in rows}
            assert available == {name: standing(cluster, lost)[name].serving for name in available}, lost
            tab.get_by_role("button", name="Clear all failures").click()
        assert set(available) == set(cluster.service_names)
        assert tab.evaluate("document.documentElement.scrollWidth") <= 390
        before = tab.locator("#cost").inner_text()
        tab.get_by_role("slider", name="extra workers").press("ArrowRight")
        assert tab.locator("#cost").inner_text() != before
        chromium.close()
    assert problems == []
