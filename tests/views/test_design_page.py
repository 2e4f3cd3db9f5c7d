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
from meshlab.planning.whatif import Change, WhatIfEvaluator
from meshlab.simulate import compute_steady_state
from meshlab.views.design_page import grid as points
from meshlab.views.design_page import site_page
from meshlab.views.whatif_tables import render_sections
from support import needs
from support.clock import WAIT_TIMEOUT_S

SAMPLES = 500


@pytest.fixture(scope="module")
def cluster() -> Topology:
    return reference()


@pytest.fixture(scope="module")
def page(cluster: Topology) -> str:
    small_axes = {"growth": (1, 2), "months": (24,), "load": (0,), "distance": (1,), "workers": (0, 1)}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(points, "SLIDER_VALUES", small_axes)
        patch.setattr("meshlab.views.design_page.page.SLIDER_VALUES", small_axes)
        return site_page(cluster, "a <design>.yaml", samples=SAMPLES)


def parse_page_data(page: str) -> dict[str, Any]:
    match = re.search(r'<script type="application/json" id="data">(.*?)</script>', page, re.DOTALL)
    assert match
    return dict(json.loads(match[1]))


def test_grid_matches_whatif_results(cluster: Topology, page: str) -> None:
    quick = WhatIfEvaluator(cluster, samples=SAMPLES)
    base = quick(Change(), 24 * points.SECONDS_PER_MONTH)
    changed = quick(Change(growth=2, workers=1), 24 * points.SECONDS_PER_MONTH)
    grid = parse_page_data(page)["grid"]
    assert grid["room"]["1,1,0"] == render_sections(changed, base)["room"]
    assert grid["cost"]["1"] == render_sections(changed, base)["cost"] != grid["cost"]["0"]


def test_page_is_self_contained_and_escaped(page: str) -> None:
    assert "a &lt;design&gt;.yaml" in page and "<design>" not in page
    assert not re.search(r'(?:src|href)="(?!data:)', page)
    assert "default-src 'none'" in page


@pytest.mark.browser
def test_browser_verdicts_match_model(cluster: Topology, page: str, tmp_path: Path) -> None:
    sync_api = needs.package("playwright.sync_api", "playwright")
    browser = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
    if browser is None:
        needs.skip("Chromium")
    (tmp_path / "site.html").write_text(page, encoding="utf-8")
    with sync_api.sync_playwright() as playwright:
        chromium = playwright.chromium.launch(executable_path=browser, args=["--no-sandbox", "--disable-gpu"])
        tab = chromium.new_page(viewport={"width": 390, "height": 844})
        tab.set_default_timeout(1000 * WAIT_TIMEOUT_S)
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
            assert available == {
                name: compute_steady_state(cluster, lost)[name].serving for name in available
            }, lost
            tab.get_by_role("button", name="Clear all failures").click()
        assert set(available) == set(cluster.service_names)
        assert tab.evaluate("document.documentElement.scrollWidth") <= 390
        before = tab.locator("#cost").inner_text()
        tab.get_by_role("slider", name="extra workers").press("ArrowRight")
        assert tab.locator("#cost").inner_text() != before
        chromium.close()
    assert problems == []
