"""Browser tests of the failure and model validation notebooks in JupyterLab."""

from __future__ import annotations

import json
import os
import platform
import re
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from accessibility_checks import (
    OUTPUT,
    audit_accessibility,
    choose_theme,
    find_horizontal_overflow,
    find_unreachable_controls,
)
from notebook_lab import (
    JupyterLabServer,
    find_axe_violations,
    find_unlabelled_controls,
    get_tracebacks,
    launch_browser,
    open_notebook,
    run_all,
    take_screenshot,
    wait_until,
)

from meshlab.base.reporting.blocks import Section, Statement
from meshlab.incident.report.blocks import Page
from meshlab.incident.report.html import html
from support.clock import WAIT_TIMEOUT_S
from support.notebook_edits import replace_code

pytestmark = [
    pytest.mark.long,
    pytest.mark.browser,
    pytest.mark.filterwarnings("default::ResourceWarning"),
]
FAILURES = "03-simulate-failures.ipynb"
VALIDATION = "appendix-model-validation.ipynb"
NOTEBOOK_TIMEOUT_S = 2 * WAIT_TIMEOUT_S
"""Enough to run a whole notebook on a busy machine."""


@pytest.fixture(scope="module")
def running_browser(lab: JupyterLabServer) -> Iterator[Any]:
    with launch_browser() as browser:
        yield browser


@pytest.fixture(scope="module")
def failures_page(lab: JupyterLabServer, running_browser: Any) -> Iterator[Any]:
    """Notebook 03, run once and shared. The test that kills its kernel must come last."""
    # A link like that of notebook 05, without the time that its report takes.
    (out := lab.root.parent / "out").mkdir()
    (out / "decision.html").write_text("<p>The decision</p>")
    imports = "import meshlab; from pathlib import Path; from meshlab.views.links import Links"
    link = "display(Links([(Path('../out/decision.html'), 'the plan')]))"
    replace_code(lab.root / FAILURES, {"import meshlab": f"{imports}; {link}"})
    with open_notebook(lab, FAILURES, running_browser, height=1300) as tab:
        run_all(tab, NOTEBOOK_TIMEOUT_S)
        assert get_tracebacks(tab) == []
        yield tab


def test_sliders_update_results_and_plan_exports(
    lab: JupyterLabServer, failures_page: Any, tmp_path: Path
) -> None:
    tab = failures_page
    panel = tab.locator(".meshlab-editor-panel")
    panel.get_by_role("button", name="What if growth or load changes?").click()
    panel.locator(".meshlab-answer").wait_for()
    assert find_unlabelled_controls(tab, ".meshlab-editor-panel") == []
    capacity_table = panel.locator("table.meshlab-runout")
    first, years = _parse_first_exhaustion(capacity_table.inner_text())
    take_screenshot(tab, ".meshlab-editor-panel", tmp_path / "whatif.png")

    panel.get_by_role("slider", name="data growth multiplier").focus()
    for _ in range(10):
        tab.keyboard.press("ArrowRight")
    wait_until(
        lambda: abs(_parse_first_exhaustion(capacity_table.inner_text())[1] - years / 2) < 0.1,
        WAIT_TIMEOUT_S,
        "twice the growth to be answered",
    )
    assert _parse_first_exhaustion(capacity_table.inner_text())[0] == first

    panel.get_by_role("slider", name="extra workers").focus()
    tab.keyboard.press("ArrowRight")
    capacity_table.get_by_text("worker-4, ").first.wait_for()
    assert re.search(r"total.*\+\d{3}", panel.locator("table.meshlab-cost").text_content())
    take_screenshot(tab, ".meshlab-editor-panel", tmp_path / "whatif-turned.png")

    panel.get_by_role("button", name="Export the plan").click()
    panel.get_by_role("link", name="../out/capacity-plan.html").wait_for(timeout=2_000 * WAIT_TIMEOUT_S)
    written = lab.root.parent / "out" / "capacity-plan.html"
    text = re.sub("<[^>]*>", "", written.read_text(encoding="utf-8"))
    assert "cluster.yaml, changed: growth x 2, 1 more worker, horizon 24 months" in text
    assert (written.parent / "capacity-plan.md").exists()
    _check_provenance_links(tab.context.browser, written, tmp_path / "plan.png")

    choose_theme(tab, "Dark")
    take_screenshot(tab, ".meshlab-editor-panel", tmp_path / "whatif-dark.png")
    choose_theme(tab, "Light")

    tab.locator(".meshlab-links a", has_text="decision.html").click()
    current = "() => window.jupyterapp.shell.currentWidget?.context?.path"
    tab.wait_for_function(f"{current} === 'out/decision.html'")
    tab.evaluate("() => window.jupyterapp.commands.execute('application:close')")
    tab.wait_for_function(f"{current} === 'notebooks/{FAILURES}'")


def _parse_first_exhaustion(table: str) -> tuple[str, float]:
    match = re.search(r"^(\S+, [^\t]+)\t([\d.]+) ([dy])", table, re.MULTILINE)
    assert match, table
    return match.group(1), float(match.group(2)) / (365.25 if match.group(3) == "d" else 1)


def _check_provenance_links(browser: Any, written: Path, picture: Path) -> None:
    """Open the exported plan and follow the first downtime value to its method and sources."""
    plan = browser.new_page(viewport={"width": 1280, "height": 1000})
    requested_urls: list[str] = []
    plan.on("request", lambda request: requested_urls.append(request.url))
    plan.goto(written.as_uri())
    plan.screenshot(path=str(picture))
    plan.locator("a.n", has_text="min (").first.click()
    basis = plan.locator(f"[id='{plan.url.split('#')[1]}']")
    assert "Exact availability" in basis.inner_text()
    basis.get_by_role("link", name=re.compile(r"^S\d+$")).first.click()
    assert "failures" in plan.locator("tr:has(:target)").inner_text()
    assert all(url.startswith(("file:", "data:")) for url in requested_urls)
    plan.close()


@pytest.mark.nightly
def test_failure_notebook_is_accessible(failures_page: Any, tmp_path: Path) -> None:
    assert audit_accessibility(failures_page, tmp_path) == []


@pytest.mark.nightly
def test_selected_scenario_is_simulated(failures_page: Any, tmp_path: Path) -> None:
    tab = failures_page
    panel = tab.locator(".meshlab-scenario-panel")
    assert find_unlabelled_controls(tab, ".meshlab-scenario-panel") == []
    panel.get_by_label("scenario").select_option("lose-two-masters")
    panel.get_by_label("replicates").select_option("5")
    panel.get_by_text("lose-two-masters: 5 replicates of 3 h each").wait_for()
    assert re.search(r"etcd\s*3\d min", panel.locator("table").text_content())
    take_screenshot(tab, ".meshlab-scenario-panel", tmp_path / "scenario.png")
    _choose_twice_and_reload(tab)


def _choose_twice_and_reload(tab: Any) -> None:
    """Check overlapping selections, which JupyterLab delivers concurrently through kernel subshells.

    After a reload, consecutive messages may use different subshells. A panel that was busy during the reload
    must also reconnect.
    """
    for reloaded in (False, True):
        panel = tab.locator(".meshlab-scenario-panel")
        panel.get_by_label("replicates").select_option("200")
        panel.get_by_label("scenario").select_option("lose-two-masters")
        panel.get_by_text("simulating lose-two-masters").wait_for()
        if not reloaded:
            tab.evaluate("() => window.jupyterapp.shell.currentWidget.context.save()")
            tab.reload()
            panel = tab.locator(".meshlab-scenario-panel")
            panel.get_by_label("scenario").wait_for(timeout=2_000 * WAIT_TIMEOUT_S)
        panel.get_by_label("scenario").select_option("lose-zone")
        panel.get_by_text("lose-zone simulated").wait_for(timeout=2_000 * WAIT_TIMEOUT_S)
        assert "lose-zone: 200 replicates" in panel.locator("table").inner_text()
        assert "lose-zone" in panel.locator("img").get_attribute("alt")
    assert tab.get_by_text("model not found").count() == 0


def test_toggles_work_and_dead_kernel_is_reported(
    lab: JupyterLabServer, failures_page: Any, tmp_path: Path
) -> None:
    tab = failures_page
    assert find_axe_violations(tab, OUTPUT) == []
    panel = tab.locator(".meshlab-editor-panel")
    verdicts = panel.locator("table.meshlab-verdicts")
    assert "no-quorum" not in verdicts.inner_text()
    assert find_unlabelled_controls(tab, ".meshlab-editor-panel") == []

    panel.get_by_role("button", name="master-1, ").click()
    panel.get_by_role("button", name="master-2, ").click()
    verdicts.get_by_text("no-quorum").first.wait_for()
    assert re.search(r"etcd\s+✖ no-quorum\s+1 of 3 voters, 2 needed", verdicts.inner_text())
    take_screenshot(tab, ".meshlab-editor-panel", tmp_path / "failure.png")

    panel.get_by_role("button", name="master-1, ").focus()
    tab.keyboard.press("Space")
    verdicts.get_by_text("loses quorum").first.wait_for()

    (kernel,) = lab.kernel_pids()
    os.kill(kernel, signal.SIGSTOP)
    try:
        panel.get_by_text("kernel is not responding").wait_for()
        button = panel.get_by_role("button", name="Clear all failures", include_hidden=True)
        assert button.is_disabled()
        assert "Reload the page" in panel.inner_text() and "Run All Above" in panel.inner_text()
        take_screenshot(tab, ".meshlab-editor-panel", tmp_path / "away.png")
    finally:
        os.kill(kernel, signal.SIGCONT)
    panel.get_by_text("kernel is not responding").wait_for(state="detached")
    wait_until(button.is_enabled, WAIT_TIMEOUT_S, "the button to come back")
    verdicts.locator("xpath=../..").evaluate(
        "box => [box, ...box.querySelectorAll('summary')].at(-1).focus()"
    )
    tab.keyboard.press("Tab")
    ring = "() => getComputedStyle(document.activeElement).outlineWidth"
    assert button.evaluate("node => node === document.activeElement") and tab.evaluate(ring) == "3px"
    button.click()
    verdicts.get_by_text("With nothing down").wait_for()

    os.kill(kernel, signal.SIGKILL)
    panel.get_by_text("kernel is not responding").wait_for()
    tab.locator(".meshlab-scenario-panel").get_by_text("kernel is not responding").wait_for()
    assert panel.get_by_role("button", name="Export the plan", include_hidden=True).is_disabled()


def test_opening_notebook_does_not_modify_it(lab: JupyterLabServer, running_browser: Any) -> None:
    """The saved Python version must match, because JupyterLab otherwise updates it and marks the file dirty."""
    saved = json.loads((Path(__file__).parents[2] / "notebooks" / VALIDATION).read_text())
    saved["metadata"]["language_info"]["version"] = platform.python_version()
    (lab.root / VALIDATION).write_text(json.dumps(saved))
    with open_notebook(lab, VALIDATION, running_browser) as tab:
        assert not tab.evaluate("() => window.jupyterapp.shell.currentWidget.context.model.dirty")
        tab.locator(".jp-RenderedMarkdown a", has_text="simulating failures").click()
        tab.wait_for_function(
            f"() => window.jupyterapp.shell.currentWidget?.context?.path === 'notebooks/{FAILURES}'"
        )


def test_links_of_a_post_mortem_work_inside_the_viewer(lab: JupyterLabServer, running_browser: Any) -> None:
    from playwright.sync_api import expect

    cause = Section("Cause", (Statement("The disk was full.", ("geth.log:7",)),))
    findings = Section("Findings", (Statement("It is far down the page."),) * 100)
    page = Page("Night", "", (cause, findings), quotes={"geth.log:7": "no space left"}, main_count=1)
    (lab.root / "post-mortem.html").write_text(html(page, {}))
    with running_browser.new_page() as tab:
        tab.set_default_timeout(WAIT_TIMEOUT_S * 1000)
        tab.goto(lab.url("post-mortem.html"))
        viewer = tab.frame_locator(".jp-HTMLViewer iframe")
        viewer.get_by_role("button", name="geth.log:7").click()
        assert "no space left" in viewer.locator(":popover-open").inner_text()
        tab.keyboard.press("Escape")
        viewer.get_by_role("link", name="Cited evidence").click()
        expect(viewer.locator("#evidence h2")).to_be_in_viewport()


def test_checks_detect_unreachable_control_and_overflow(running_browser: Any) -> None:
    tab = running_browser.new_page()
    tab.set_content(
        "<div style='width: 200px; overflow-x: auto'><button>one</button><button tabindex=-1>two</button>"
        "<button>three</button><table width=900><tr><td>wide</table></div><button>outside</button>"
    )
    assert find_unreachable_controls(tab, tab.locator("div")) == ['<button tabindex="-1">two</button>']
    assert [problem.split(":")[0] for problem in find_horizontal_overflow(tab, "div")] == ["900 px in 200"]
    tab.close()


@pytest.mark.nightly
def test_validation_panel_redraws_on_selection(
    lab: JupyterLabServer, running_browser: Any, tmp_path: Path
) -> None:
    with open_notebook(lab, VALIDATION, running_browser) as tab:
        run_all(tab, NOTEBOOK_TIMEOUT_S)
        assert get_tracebacks(tab) == []
        assert audit_accessibility(tab, tmp_path) == []
        panel = tab.locator(".meshlab-validation-panel")
        assert find_unlabelled_controls(tab, ".meshlab-validation-panel") == []
        status = panel.get_by_role("status").last
        assert "time to a new leader" in status.inner_text()
        before = panel.locator("img").get_attribute("src")

        panel.get_by_label("metric").select_option("time to an active Vault pod")
        panel.get_by_text("kill, 3 members: time to an active Vault pod").wait_for()
        other = panel.locator("img").get_attribute("src")
        assert other != before
        take_screenshot(tab, ".meshlab-validation-panel", tmp_path / "vault.png")

        panel.get_by_label("experiment").select_option("WireGuard: partition for 200 to 210 s")
        panel.get_by_text("partition for 200 to 210 s: time from link repair to two-way traffic").wait_for()
        assert panel.locator("img").get_attribute("src") not in (before, other)
        assert "from the fault to two-way traffic" in panel.locator("table").inner_text()
        take_screenshot(tab, ".meshlab-validation-panel", tmp_path / "mesh.png")
        table = tab.locator("table", has_text="every kill was followed by a new leader").first
        assert table.inner_text().count("True") == 5
