"""Browser tests of the design editor and the interactive diagram, in JupyterLab at 1440 by 900 pixels."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import nbformat
import pytest
from accessibility_checks import OUTPUT, choose_theme, find_horizontal_overflow, find_unreachable_controls
from notebook_lab import (
    JupyterLabServer,
    find_axe_violations,
    find_unlabelled_controls,
    get_outputs,
    get_tracebacks,
    open_notebook,
    run_all,
    save_and_reopen,
    wait_until,
)

import meshlab
from support.clock import WAIT_TIMEOUT_S

pytestmark = [
    pytest.mark.long,
    pytest.mark.browser,
    pytest.mark.filterwarnings("default::ResourceWarning"),
]
CELLS = (
    "import meshlab\nmeshlab.starter().widget(file='fixed.yaml')",
    "meshlab.load('hardened').widget()",
    "meshlab.new_cluster('large', workers=97).fail().widget()",
    "meshlab.starter().simulate(fail='us-east-1a', duration='20m', replicates=2).widget()",
    "c = meshlab.starter().add_site('colo').add_link('cloud', 'colo', latency='4ms')\n"
    "c = c.add_link('on-prem', 'colo', latency='4ms').update('worker-2', site='colo')\n"
    "c.update('db', software='cloudnative-pg', leader='worker-1').widget()",
    "outage = c.simulate(fail='on-prem', duration='20m', replicates=2).widget()\noutage",
    "from meshlab.views.panels.incident import IncidentPanel\n"
    "IncidentPanel(c.topology, outage.prediction.typical())",
    "meshlab.load_incident(cluster=meshlab.reference()).widget('logs')",
)
EDITOR = ".meshlab-editor-panel"


@pytest.fixture(scope="module")
def tab(lab: JupyterLabServer) -> Iterator[Any]:
    cells = [nbformat.v4.new_code_cell(source) for source in CELLS]
    metadata = {"kernelspec": {"name": "python3", "display_name": "Python 3"}}
    nbformat.write(nbformat.v4.new_notebook(cells=cells, metadata=metadata), lab.root / "diagram.ipynb")
    with open_notebook(lab, "diagram.ipynb", width=1440, height=900, file_browser=True) as page:
        run_all(page)
        assert get_tracebacks(page) == []
        yield page


def expect(locator: Any) -> Any:
    """Return Playwright's assertions, which wait. It is imported here because the tests skip without it."""
    from playwright import sync_api

    sync_api.expect.set_options(timeout=1000 * WAIT_TIMEOUT_S)
    return sync_api.expect(locator)


def find_component(panel: Any, name: str) -> Any:
    return panel.locator(f'[role="button"][data-name="{name}"]')


def get_focused_name(tab: Any) -> str:
    return str(tab.evaluate("document.activeElement.dataset.name"))


def test_zone_is_failed_and_the_design_fixed_and_saved(lab: JupyterLabServer, tab: Any) -> None:
    panel = tab.locator(EDITOR).first
    verdicts = panel.locator("table.meshlab-verdicts")
    comparison = panel.locator("table.meshlab-comparison")
    find_component(panel, "us-east-1a").click()
    expect(verdicts.get_by_role("row", name=re.compile("^etcd"))).to_contain_text("degraded")
    expect(find_component(panel, "us-east-1a")).to_have_attribute("aria-pressed", "true")
    find_component(panel, "cp-1").hover()
    expect(panel.get_by_role("tooltip")).to_contain_text(re.compile("cp-1.*down.*m6i.2xlarge"))

    panel.get_by_role("button", name="Click to edit").click()
    find_component(panel, "worker-2").click()
    expect(panel.locator("select option:checked")).to_contain_text("worker-2")
    panel.get_by_role("button", name="Add a copy").click()
    expect(comparison.get_by_role("row", name="N+1")).to_contain_text(re.compile("ends on.*holds", re.DOTALL))
    panel.get_by_label("memory").fill("1GiB")
    panel.get_by_role("button", name="Apply").click()
    expect(comparison.get_by_role("row", name="N+1")).not_to_contain_text("holds")
    panel.get_by_role("button", name="Undo").click()
    expect(panel.get_by_label("memory")).to_have_value("64 GiB")
    panel.get_by_role("button", name="Save").click()
    panel.get_by_role("link", name="fixed.yaml").wait_for()
    assert meshlab.load(lab.root / "fixed.yaml") == meshlab.starter().add_machine("worker-3", like="worker-2")

    expect(panel.locator(".meshlab-stale")).to_have_count(0)
    assert find_unlabelled_controls(tab, EDITOR) == []
    assert find_unreachable_controls(tab, panel) == []
    assert find_horizontal_overflow(tab, ".meshlab-panel") == []
    for theme in ("Dark", "Light"):
        choose_theme(tab, theme)
        assert find_axe_violations(tab, OUTPUT) == []


@pytest.mark.nightly
def test_a_double_click_only_asks_and_ctrl_s_saves_the_notebook(lab: JupyterLabServer, tab: Any) -> None:
    panel = tab.locator(EDITOR).first
    (taken := lab.root / "taken.yaml").write_text("# mine\n")
    panel.get_by_label("file").fill(taken.name)
    panel.get_by_role("button", name="Save").dblclick(delay=150)
    expect(panel.get_by_role("button", name="Confirm")).to_be_visible()
    assert taken.read_text() == "# mine\n"
    panel.get_by_role("button", name="Confirm").dblclick(delay=150)
    expect(panel.get_by_role("link", name=taken.name)).to_be_visible()

    notebook = lab.root / "diagram.ipynb"
    saved_ns = notebook.stat().st_mtime_ns
    find_component(panel, "cp-2").click(modifiers=["Shift"])
    find_component(panel, "cp-2").press("Control+s")
    wait_until(lambda: notebook.stat().st_mtime_ns > saved_ns, 30, "saving the notebook")


def test_the_effect_of_a_click_is_beside_the_diagram_and_in_view(tab: Any) -> None:
    panel = tab.locator(EDITOR).nth(1)
    chains, verdicts = panel.locator("table.meshlab-chains"), panel.locator("table.meshlab-verdicts")
    chains.evaluate("table => table.scrollIntoView()")
    find_component(panel, "worker-2").click()
    expect(verdicts.get_by_role("row", name=re.compile("^ethereum"))).to_contain_text("1 of 2 pods ready")
    for table in (chains, verdicts):
        expect(table).to_be_in_viewport(ratio=0.95)
    box = verdicts.bounding_box()
    assert box["x"] + box["width"] <= panel.locator(".meshlab-stage").bounding_box()["x"]


def test_pool_is_operated_by_keyboard(tab: Any) -> None:
    panel = tab.locator(".meshlab-failure-panel")
    svg = panel.locator(".meshlab-stage > svg")
    search = panel.get_by_label("Find a component")
    search.fill("worker-76")
    expect(search).to_have_value("worker-76")
    search.press("Enter")
    expect(find_component(panel, "worker-76")).to_be_focused()
    tab.keyboard.press("ArrowRight")
    assert get_focused_name(tab) == "worker-77"
    tab.keyboard.press("Enter")
    expect(svg).to_contain_text("worker-77: down")
    assert get_focused_name(tab) == "worker-77"

    def measure_cell() -> float:
        return float(find_component(panel, "worker-1").evaluate("node => node.getScreenCTM().a"))

    width = measure_cell()
    tab.keyboard.press("+")
    assert measure_cell() == pytest.approx(1.5 * width, rel=0.01)
    tab.keyboard.press("0")
    assert measure_cell() == pytest.approx(width, rel=0.01)
    tab.keyboard.press("Space")
    expect(svg).not_to_contain_text("worker-77: down")


def test_arrow_keys_reach_every_component(tab: Any) -> None:
    unreached = tab.locator(f"{EDITOR} .meshlab-stage").first.evaluate(
        """stage => {
            const reached = new Set([stage.querySelector('[tabindex="0"]')]);
            for (const node of reached) {
                for (const key of ["ArrowLeft", "ArrowRight", "ArrowUp", "ArrowDown"]) {
                    node.focus();
                    node.dispatchEvent(new KeyboardEvent("keydown", {key, bubbles: true}));
                    reached.add(document.activeElement);
                }
            }
            return [...stage.querySelectorAll("[role=button]")].filter(n => !reached.has(n)).map(n => n.dataset.name);
        }"""
    )
    assert unreached == []


def test_time_slider_moves_through_a_simulation(tab: Any) -> None:
    panel = tab.locator(".meshlab-scenario-panel").first
    machine = find_component(panel, "cp-1")
    expect(machine).to_have_attribute("aria-label", re.compile("▼ down"))
    panel.get_by_role("button", name="Previous change").press("Enter")
    expect(machine).to_have_attribute("aria-label", re.compile("● up"))
    slider = panel.get_by_role("slider", name="time")
    slider.fill(str(round(float(slider.get_attribute("max")) / 3)))  # the outage is 8 % of the time
    expect(machine).to_have_attribute("aria-label", re.compile("▼ down"))
    tab.keyboard.press("End")
    expect(machine).to_have_attribute("aria-label", re.compile("● up"))
    panel.get_by_role("button", name="Play").click()
    expect(machine).to_have_attribute("aria-label", re.compile("▼ down"))
    slider.press("End")
    expect(panel.get_by_role("button", name="Play")).to_be_visible()


def test_three_sites_are_readable_with_the_dependencies_of_a_workload(tab: Any) -> None:
    panel = tab.locator(EDITOR).last
    find_component(panel, "db").click(modifiers=["Shift"])
    expect(panel.locator(".meshlab-inspector")).to_contain_text("no path from worker-2")
    sizes_px = panel.locator(".meshlab-stage text").evaluate_all(
        "labels => labels.map(label => parseFloat(getComputedStyle(label).fontSize) * label.getScreenCTM().a)"
    )
    assert min(sizes_px) >= 8


def test_verdict_of_a_click_is_in_view_with_three_sites(tab: Any) -> None:
    panel = tab.locator(EDITOR).last
    verdict = panel.locator(".meshlab-verdict")
    for name, position in (("cp-1", "end"), ("cp-3", "center")):
        machine = find_component(panel, name)
        machine.evaluate("(node, block) => node.scrollIntoView({block})", position)
        machine.click()
        expect(verdict).to_contain_text(name)
        expect(verdict).to_be_in_viewport(ratio=0.95)
    expect(verdict).to_contain_text(re.compile("etcd.* unavailable"))


def test_play_and_the_service_states_are_in_view_with_three_sites(tab: Any) -> None:
    panel = tab.locator(".meshlab-scenario-panel").last
    play, verdict = panel.get_by_role("button", name="Play"), panel.locator(".meshlab-verdict")
    for position in ("start", "end"):
        panel.locator(".meshlab-stage").evaluate("(node, block) => node.scrollIntoView({block})", position)
        expect(play).to_be_in_viewport(ratio=0.95)
        expect(verdict).to_be_in_viewport(ratio=0.95)
    expect(verdict).not_to_contain_text("db degraded")
    panel.get_by_role("button", name="Next change").click()
    expect(verdict).to_contain_text("db degraded")


def test_reopened_notebook_shows_the_last_pictures(tab: Any) -> None:
    """This restarts the kernel, so it must come last."""
    pictures = tab.locator(".meshlab-saved img:visible")
    expect(pictures).to_have_count(0)
    find_component(tab.locator(".meshlab-failure-panel"), "worker-42").click()
    wait_until(lambda: "worker-42 down" in str(get_outputs(tab)), WAIT_TIMEOUT_S, "the new picture")
    save_and_reopen(tab)
    saved_views = tab.locator(".meshlab-saved:visible")
    expect(saved_views).to_have_count(len(CELLS))
    expect(saved_views.filter(has_text="run the cells above")).to_have_count(len(CELLS))
    expect(saved_views.filter(has=tab.locator("img"))).to_have_count(len(CELLS) - 1)  # all but the log viewer
    expect(pictures.nth(2)).to_have_attribute("alt", re.compile("worker-42 down"))
    placeholders = tab.get_by_text(re.compile("Loading widget|model not found"))
    expect(placeholders).to_have_count(len(CELLS))
    expect(placeholders.locator("visible=true")).to_have_count(0)
