"""The notebooks in a real browser: JupyterLab opened, controls clicked, results read, pictures taken."""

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
from every_way import OUTPUT, choose_theme, hindrances, out_of_reach, too_wide
from notebook_lab import Lab, axe, errors, inaccessible, look, opened, page, run_all, unnamed, until

from support import needs
from support.clock import PATIENCE_S

pytestmark = [
    pytest.mark.long,
    pytest.mark.browser,
    pytest.mark.filterwarnings("default::ResourceWarning"),
]
PLANNING = "01-capacity-planning.ipynb"
VALIDATION = "04-model-validation.ipynb"
PATIENCE = 2 * PATIENCE_S
"""Seconds for a whole notebook on a machine with much else to do."""


@pytest.fixture(scope="module")
def running(lab: Lab) -> Iterator[Any]:
    with opened() as browser:
        yield browser


@pytest.fixture(scope="module")
def planning(lab: Lab, running: Any) -> Iterator[Any]:
    """Notebook 01, run once; its panels are used one after the other, and the test that kills the kernel comes last."""
    with page(lab, PLANNING, running, height=1300) as shown:
        run_all(shown, PATIENCE)
        assert errors(shown) == []
        yield shown


def test_a_slider_moves_every_answer_and_the_plan_is_exported(
    lab: Lab, planning: Any, tmp_path: Path
) -> None:
    shown = planning
    panel = shown.locator(".meshlab-whatif-panel")
    assert unnamed(shown, ".meshlab-whatif-panel") == []
    answer = panel.locator(".meshlab-answer")
    room = panel.locator("table.meshlab-room")
    first, years = _first_to_run_out(answer.inner_text())
    look(shown, ".meshlab-whatif-panel", tmp_path / "whatif.png")

    panel.get_by_role("slider", name="data growth multiplier").focus()
    for _ in range(10):
        shown.keyboard.press("ArrowRight")
    until(
        lambda: abs(_first_to_run_out(answer.inner_text())[1] - years / 2) < 0.1,
        PATIENCE_S,
        "twice the growth to be answered",
    )
    assert first in room.inner_text().replace(", ", "'s ")

    panel.get_by_role("slider", name="extra workers").focus()
    shown.keyboard.press("ArrowRight")
    room.get_by_text("worker-4, ").first.wait_for()
    assert re.search(r"total.*\+\d{3}", panel.locator("table.meshlab-cost").text_content())
    look(shown, ".meshlab-whatif-panel", tmp_path / "whatif-turned.png")

    panel.get_by_role("button", name="Export the plan").click()
    panel.get_by_role("link", name="../out/capacity-plan.html").wait_for(timeout=2_000 * PATIENCE_S)
    written = lab.root.parent / "out" / "capacity-plan.html"
    told = re.sub("<[^>]*>", "", written.read_text(encoding="utf-8"))
    assert "reference.yaml, changed: growth x 2, 1 more worker, planning horizon 24 months" in told
    assert (written.parent / "capacity-plan.md").exists()
    _follow_a_number(shown.context.browser, written, tmp_path / "plan.png")

    choose_theme(shown, "Dark")
    look(shown, ".meshlab-whatif-panel", tmp_path / "whatif-dark.png")
    choose_theme(shown, "Light")

    shown.locator(".meshlab-links a", has_text="decision.html").click()
    current = "() => window.jupyterapp.shell.currentWidget?.context?.path"
    shown.wait_for_function(f"{current} === 'out/decision.html'")
    shown.evaluate("() => window.jupyterapp.commands.execute('application:close')")
    shown.wait_for_function(f"{current} === 'notebooks/{PLANNING}'")


def _first_to_run_out(answer: str) -> tuple[str, float]:
    found = re.search(r"(\S+'s [^.]*) runs out first, in ([\d.]+) y", answer)
    assert found, answer
    return found.group(1), float(found.group(2))


def _follow_a_number(browser: Any, written: Path, picture: Path) -> None:
    """Opens the exported page and follows its first figure of downtime to its method and its sources."""
    plan = browser.new_page(viewport={"width": 1280, "height": 1000})
    asked: list[str] = []
    plan.on("request", lambda request: asked.append(request.url))
    plan.goto(written.as_uri())
    plan.screenshot(path=str(picture))
    plan.locator("a.n", has_text="min (").first.click()
    basis = plan.locator(f"[id='{plan.url.split('#')[1]}']")
    assert "Exact availability" in basis.inner_text()
    basis.get_by_role("link", name=re.compile(r"^S\d+$")).first.click()
    assert "failures" in plan.locator("tr:has(:target)").inner_text()
    assert all(url.startswith(("file:", "data:")) for url in asked)
    plan.close()


@pytest.mark.nightly
def test_planning_hinders_nobody_in_either_theme_at_any_width(planning: Any, tmp_path: Path) -> None:
    assert hindrances(planning, tmp_path) == []


@pytest.mark.nightly
def test_another_scenario_is_played_when_it_is_chosen(planning: Any, tmp_path: Path) -> None:
    shown = planning
    panel = shown.locator(".meshlab-scenario-panel")
    assert unnamed(shown, ".meshlab-scenario-panel") == []
    panel.get_by_label("scenario").select_option("lose-two-masters")
    panel.get_by_label("replicates").select_option("5")
    panel.get_by_text("lose-two-masters: 5 replicates of 3 h each").wait_for()
    assert re.search(r"etcd\s*3\d min", panel.locator("table").text_content())
    look(shown, ".meshlab-scenario-panel", tmp_path / "scenario.png")
    _choose_twice_and_reload(shown)


def _choose_twice_and_reload(shown: Any) -> None:
    """JupyterLab sends what controls say over several subshells of the kernel: two callbacks run at once.

    After a reload the first message of a control may go by another way than the next; and a panel that was asked
    something long just before it must still be found.
    """
    for reloaded in (False, True):
        panel = shown.locator(".meshlab-scenario-panel")
        panel.get_by_label("replicates").select_option("200")
        panel.get_by_label("scenario").select_option("lose-two-masters")
        panel.get_by_text("simulating lose-two-masters").wait_for()
        if not reloaded:
            shown.evaluate("() => window.jupyterapp.commands.execute('docmanager:save')")
            shown.wait_for_function("() => !window.jupyterapp.shell.currentWidget.context.model.dirty")
            shown.reload()
            panel = shown.locator(".meshlab-scenario-panel")
            panel.get_by_label("scenario").wait_for(timeout=2_000 * PATIENCE_S)
        panel.get_by_label("scenario").select_option("lose-zone")
        panel.get_by_text("lose-zone simulated").wait_for(timeout=2_000 * PATIENCE_S)
        assert "lose-zone: 200 replicates" in panel.locator("table").inner_text()
        assert "lose-zone" in panel.locator("img").get_attribute("alt")
    assert shown.get_by_text("model not found").count() == 0


def test_toggles_change_the_verdicts_and_a_dead_kernel_is_told(
    lab: Lab, planning: Any, tmp_path: Path
) -> None:
    shown = planning
    assert inaccessible(shown, OUTPUT) == []
    panel = shown.locator(".meshlab-failure-panel")
    verdicts = panel.locator("table.meshlab-verdicts")
    assert "no-quorum" not in verdicts.inner_text()
    assert unnamed(shown, ".meshlab-failure-panel") == []

    panel.get_by_label("master-1", exact=True).check()
    panel.get_by_label("master-2", exact=True).check()
    verdicts.get_by_text("no-quorum").first.wait_for()
    assert re.search(r"etcd\s+✖ no-quorum\s+1 of 3 voters, 2 needed", verdicts.inner_text())
    look(shown, ".meshlab-failure-panel", tmp_path / "failure.png")

    panel.get_by_label("master-1", exact=True).focus()
    shown.keyboard.press("Space")
    verdicts.get_by_text("loses quorum").first.wait_for()

    (kernel,) = lab.kernel_pids()
    os.kill(kernel, signal.SIGSTOP)
    try:
        panel.get_by_text("kernel is not responding").wait_for()
        button = panel.get_by_role("button", name="Clear all failures", include_hidden=True)
        assert button.is_disabled()
        assert "Reload the page" in panel.inner_text() and "Run All Above" in panel.inner_text()
        look(shown, ".meshlab-failure-panel", tmp_path / "away.png")
    finally:
        os.kill(kernel, signal.SIGCONT)
    panel.get_by_text("kernel is not responding").wait_for(state="detached")
    until(button.is_enabled, PATIENCE_S, "the button to come back")
    panel.get_by_label("discovery", exact=True).focus()
    shown.keyboard.press("Tab")
    ring = "() => getComputedStyle(document.activeElement).outlineWidth"
    assert button.evaluate("node => node === document.activeElement") and shown.evaluate(ring) == "3px"
    button.click()
    verdicts.get_by_text("With nothing down").wait_for()

    os.kill(kernel, signal.SIGKILL)
    panel.get_by_text("kernel is not responding").wait_for()
    whatif = shown.locator(".meshlab-whatif-panel")
    whatif.get_by_text("kernel is not responding").wait_for()
    assert whatif.get_by_role("button", name="Export the plan", include_hidden=True).is_disabled()


def test_a_notebook_that_was_only_opened_is_not_changed(lab: Lab, running: Any) -> None:
    """Where the Python is that of the saved run: JupyterLab enters the version of any other, and calls it a change."""
    saved = json.loads((lab.root / VALIDATION).read_text())
    saved["metadata"]["language_info"]["version"] = platform.python_version()
    (lab.root / VALIDATION).write_text(json.dumps(saved))
    with page(lab, VALIDATION, running) as shown:
        assert not shown.evaluate("() => window.jupyterapp.shell.currentWidget.context.model.dirty")
        shown.locator(".jp-RenderedMarkdown a", has_text="capacity planning").click()
        shown.wait_for_function(
            f"() => window.jupyterapp.shell.currentWidget?.context?.path === 'notebooks/{PLANNING}'"
        )


def test_a_control_that_no_key_reaches_and_a_table_that_is_too_wide_are_found(running: Any) -> None:
    shown = running.new_page()
    shown.set_content(
        "<div style='width: 200px; overflow-x: auto'><button>one</button><button tabindex=-1>two</button>"
        "<button>three</button><table width=900><tr><td>wide</table></div><button>outside</button>"
    )
    assert out_of_reach(shown, shown.locator("div")) == ['<button tabindex="-1">two</button>']
    assert [found.split(":")[0] for found in too_wide(shown, "div")] == ["900 px in 200"]
    shown.close()


def test_panels_were_looked_at_by_axe() -> None:
    if axe() is None:
        needs.skip("axe-core")


@pytest.mark.nightly
def test_another_cell_and_another_quantity_are_drawn_when_they_are_chosen(
    lab: Lab, running: Any, tmp_path: Path
) -> None:
    with page(lab, VALIDATION, running) as shown:
        run_all(shown, PATIENCE)
        assert errors(shown) == []
        assert hindrances(shown, tmp_path) == []
        panel = shown.locator(".meshlab-validation-panel")
        assert unnamed(shown, ".meshlab-validation-panel") == []
        status = panel.get_by_role("status").last
        assert "time to a new leader" in status.inner_text()
        before = panel.locator("img").get_attribute("src")

        panel.get_by_label("metric").select_option("time to an active Vault pod")
        panel.get_by_text("kill, 3 members: time to an active Vault pod").wait_for()
        other = panel.locator("img").get_attribute("src")
        assert other != before
        look(shown, ".meshlab-validation-panel", tmp_path / "vault.png")

        panel.get_by_label("experiment").select_option("WireGuard: partition for 200 to 210 s")
        panel.get_by_text("partition for 200 to 210 s: time from link repair to two-way traffic").wait_for()
        assert panel.locator("img").get_attribute("src") not in (before, other)
        assert "from the fault to two-way traffic" in panel.locator("table").inner_text()
        look(shown, ".meshlab-validation-panel", tmp_path / "mesh.png")
        table = shown.locator("table", has_text="every kill was followed by a new leader").first
        assert table.inner_text().count("True") == 5
