"""End-to-end notebook tests on a shared emulated cluster, both in a browser and headless.

The cluster is provisioned once: through the browser if available, otherwise by executing notebook 02.
"""

from __future__ import annotations

import json
import os
import re
import signal
import socket
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
from every_way import OUTPUT, hindrances, too_wide
from notebook_lab import (
    Lab,
    chromium,
    errors,
    inaccessible,
    look,
    outputs,
    page,
    run_all,
    unnamed,
    until,
    wait_for_kernel,
)
from plan_panel import PlanPanel

import meshlab
from meshlab.emulate import lifecycle
from meshlab.live.target import Target
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace
from support import needs
from support.clock import PATIENCE_S

pytestmark = [
    pytest.mark.long,
    pytest.mark.embedded,
    pytest.mark.filterwarnings("default::ResourceWarning"),
]
BRING_UP = "02-guided-bring-up"
POST_MORTEM = "03-incident-post-mortem"
DAY_TWO = "05-day-two"
DRILL = ("DRILL = False", "DRILL = True")
ROOT = Path(__file__).resolve().parents[2]


@dataclass
class Seen:
    """Page contents and measurements captured during the bring-up."""

    folder: Path
    pictures: Path
    gate: str = ""
    alert: str = ""
    held: str = ""
    dead: str = ""
    reattached: str = ""
    status: str = ""
    steps: str = ""
    claims: str = ""
    unnamed: list[str] = field(default_factory=list)
    inaccessible: list[str] = field(default_factory=list)
    too_wide: list[str] = field(default_factory=list)
    hold_at: list[float] = field(default_factory=list)
    destination: str = ""
    layout: list[str] = field(default_factory=list)
    stops: list[str] = field(default_factory=list)
    first_step: str = ""
    followed: float = 0.0
    calls: tuple[int, int] = (0, 0)
    by_hand: bool = False


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A copy of the notebooks, with an isolated state directory for the emulated cluster."""
    if taken():
        needs.skip("free addresses")
    scratch = tmp_path_factory.mktemp("world")
    folder = scratch / "project" / "notebooks"
    folder.mkdir(parents=True)
    for path in (ROOT / "notebooks").glob("*.ipynb"):
        (folder / path.name).write_text(path.read_text("utf-8").replace(*DRILL), "utf-8")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MESHLAB_STATE", str(scratch / "state"))
        patch.delenv("MESHLAB_APPROVE", raising=False)
        yield folder
        lifecycle.down()


@pytest.fixture(scope="module")
def server(place: Path) -> Iterator[Lab | None]:
    """A JupyterLab server, or None if no browser is installed."""
    lab = Lab(place, place.parent.parent) if chromium() else None
    yield lab
    if lab:
        lab.stop()


@pytest.fixture(scope="module")
def cluster(
    place: Path, server: Lab | None, script: ModuleType, tmp_path_factory: pytest.TempPathFactory
) -> Seen:
    observations = Seen(place, tmp_path_factory.mktemp("pictures"))
    if server:
        by_hand(server, observations)
    else:
        execute(script, BRING_UP, place)
    return observations


def taken() -> bool:
    """Return whether another emulated cluster is using the reference cluster's addresses."""
    with socket.socket() as probe:
        probe.settimeout(1.0)
        return probe.connect_ex(("127.20.1.11", 50000)) == 0 or probe.connect_ex(("127.40.0.11", 50000)) == 0


def execute(script: ModuleType, name: str, place: Path, parameter: tuple[str, str] | None = None) -> Any:
    """Run a notebook with pre-approval, saving widget state so that it can be scanned for secrets."""
    notebook = script.from_source(name)
    (cell,) = (cell for cell in notebook.cells if "parameters" in cell.metadata.get("tags", []))
    default = cell.source
    if parameter:
        assert parameter[0] in default
        cell.source = default.replace(*parameter)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MESHLAB_APPROVE", "embedded")
        script.execute(notebook, place, state=True)
    cell.source = default
    return notebook


def mutating_calls() -> int:
    """Return the number of mutating calls to the AWS emulator so far."""
    lines = (lifecycle.state_dir() / "aws-requests.jsonl").read_text().splitlines()
    return sum(call["mutating"] and not call["dry_run"] for call in map(json.loads, lines))


def by_hand(server: Lab, seen: Seen) -> None:
    """Approve notebook 02's plan, step through it, kill the kernel during a pause, then finish the run."""
    with page(server, f"{BRING_UP}.ipynb", width=1440, file_browser=True) as tab:
        run_all(tab)
        panel = tab.locator(".meshlab-bringup-panel")
        (seen.gate,) = errors(tab)
        panel.scroll_into_view_if_needed()
        panel.get_by_role("option", name="Initialise Vault").click()
        panel.get_by_text("This step cannot be undone").wait_for()
        steps = panel.get_by_role("listbox")
        steps.focus()
        tab.keyboard.press("Home")
        panel.locator(".meshlab-preview", has_text="Check the AWS account").wait_for()
        seen.unnamed = unnamed(tab, ".meshlab-bringup-panel")
        seen.inaccessible = inaccessible(tab, OUTPUT)
        seen.too_wide = too_wide(tab, ".meshlab-bringup-panel")
        look(tab, ".meshlab-bringup-panel", seen.pictures / "plan.png")

        approval_input = panel.get_by_label("approval")
        apply = panel.get_by_role("button", name="Next step")
        approval_input.fill("go")
        apply.click()
        panel.get_by_role("alert").filter(has_text="type exactly").wait_for()
        seen.alert = panel.get_by_role("alert").filter(has_text="type exactly").text_content()
        controls = PlanPanel(tab)
        seen.destination = controls.destination()
        seen.hold_at.append(top_of(panel, "Pause"))
        seen.stops.append(controls.approve_and_step())
        seen.first_step = controls.row("aws/preflight").text_content()
        seen.stops += [controls.run_to("aws/gateway"), controls.press("Run all"), controls.press("Run all")]
        seen.hold_at.append(top_of(panel, "Pause"))
        seen.followed = steps.evaluate("list => list.scrollTop")
        seen.layout = controls.layout_problems()
        look(tab, ".meshlab-bringup-panel", seen.pictures / "held.png")
        seen.held = panel.locator(".meshlab-status").text_content()

        (kernel,) = server.kernel_pids()
        os.kill(kernel, signal.SIGKILL)
        panel.get_by_text("kernel is not responding").wait_for()
        seen.dead = panel.locator(".meshlab-notice").text_content()
        look(tab, ".meshlab-bringup-panel", seen.pictures / "dead.png")
        until(lambda: server.kernel_pids() not in ([], [kernel]), PATIENCE_S, "the kernel's restart")
        dialog = tab.get_by_role("dialog")
        if dialog.count():
            tab.keyboard.press("Escape")
        wait_for_kernel(tab)

        run_all(tab)
        panel = tab.locator(".meshlab-bringup-panel")
        seen.reattached = controls.status()
        controls.run_and_pause()
        controls.press("Run all")
        seen.status = controls.status()
        seen.steps = panel.locator(".meshlab-step-list").text_content()
        look(tab, ".meshlab-bringup-panel", seen.pictures / "done.png")

        def rerun_and_verify() -> bool:
            """Probes can time out on a busy host, in which case the notebook must be rerun."""
            run_all(tab)
            return not any("could not be verified" in error for error in errors(tab))

        before = mutating_calls()
        until(rerun_and_verify, 2 * PATIENCE_S, "an answer to every look", lambda: str(errors(tab)))
        seen.calls = (before, mutating_calls())
        assert errors(tab) == []
        tables = [str(output.get("data", {}).get("text/html", "")) for output in outputs(tab)]
        seen.claims = next(text for text in tables if "all etcd members follow one leader" in text)
        seen.by_hand = True


@pytest.fixture
def by_browser(cluster: Seen) -> Seen:
    if not cluster.by_hand:
        needs.skip("Chromium")
    return cluster


@pytest.mark.browser
def test_the_panel_asks_for_the_words_and_says_so_when_they_are_wrong(by_browser: Seen) -> None:
    assert "Nothing has been applied yet: type `apply " in by_browser.gate
    assert re.search(r"type exactly: apply [0-9a-f]{8}", by_browser.alert)
    assert by_browser.unnamed == []


@pytest.mark.browser
def test_the_run_stops_where_asked_and_before_irreversible_steps(by_browser: Seen) -> None:
    assert by_browser.stops == ["omni/account", "aws/routes", "omni/cluster", "vault/init"]
    assert "passed" in by_browser.first_step


@pytest.mark.browser
def test_destination_controls_and_diagram_share_one_screen(by_browser: Seen) -> None:
    assert re.search(r"Target embedded.*AWS account \d{12}.*Mode omni", by_browser.destination)
    assert by_browser.layout == []


@pytest.mark.browser
def test_a_held_run_survives_its_kernel_and_is_attached_to_again(by_browser: Seen) -> None:
    assert by_browser.held.startswith("Paused")
    assert "Reattaching applies nothing twice" in by_browser.dead and "meshlab pause " in by_browser.dead
    # Preflight checks run only when a run starts.
    assert by_browser.reattached == by_browser.held.partition("Preflight warnings")[0]


@pytest.mark.browser
def test_apply_in_the_browser_brings_every_step_to_done(by_browser: Seen) -> None:
    assert re.search(r"Done; (\d+) of \1 steps", by_browser.status)
    assert "pending" not in by_browser.steps and "✖" not in by_browser.steps
    assert re.search(r"\b(\d+) of \1 checks passed", by_browser.claims)


@pytest.mark.browser
def test_the_panel_stays_still_follows_its_steps_and_needs_no_mouse(by_browser: Seen) -> None:
    assert by_browser.inaccessible == []
    assert by_browser.too_wide == []
    assert len(set(by_browser.hold_at)) == 1
    assert by_browser.followed > 0


@pytest.mark.browser
def test_running_all_cells_again_calls_nothing_that_changes(by_browser: Seen) -> None:
    before, after = by_browser.calls
    assert before == after > 10


def test_bring_up_comes_out_as_it_is_kept_and_changes_nothing_the_second_time(
    cluster: Seen, script: ModuleType
) -> None:
    before = mutating_calls()
    executed = execute(script, BRING_UP, cluster.folder)
    assert mutating_calls() == before
    assert secrets_in(executed) == []
    assert script.differences(script.committed(BRING_UP), script.stripped(executed)) == []


def test_day_two_runs_its_operation_and_matches_the_committed_outputs(
    cluster: Seen, script: ModuleType
) -> None:
    # A snapshot is the quickest of its operations.
    executed = execute(script, DAY_TWO, cluster.folder, ('OPERATION = "reboot"', 'OPERATION = "snapshot"'))
    assert ",done," in (cluster.folder.parent / "out" / "snapshot.csv").read_text()
    assert secrets_in(executed) == []
    assert script.differences(script.committed(DAY_TWO), script.stripped(executed)) == []


@pytest.mark.nightly
@pytest.mark.browser
@pytest.mark.parametrize("name", [BRING_UP, DAY_TWO])
def test_plan_notebooks_are_accessible_in_both_themes_at_any_width(
    by_browser: Seen, server: Lab, tmp_path: Path, name: str
) -> None:
    with page(server, f"{name}.ipynb") as tab:
        run_all(tab)
        assert {output["ename"] for output in outputs(tab) if "ename" in output} <= {"NotYet"}
        PlanPanel(tab).destination()
        assert hindrances(tab, tmp_path) == []


@pytest.mark.nightly
def test_post_mortem_names_the_machine_that_was_killed(cluster: Seen, script: ModuleType) -> None:
    executed = execute(script, POST_MORTEM, cluster.folder, DRILL)
    assert secrets_in(executed) == []
    recorded = meshlab.load_incident(cluster.folder.parent / "out" / "incident-notebook")
    assert recorded.causes().iloc[0].components == "master-1"
    assert (cluster.folder.parent / "out" / "incident-notebook" / "report.html").stat().st_size > 50_000


@pytest.mark.nightly
@pytest.mark.browser
def test_the_slider_shows_another_moment(by_browser: Seen, server: Lab, tmp_path: Path) -> None:
    """Reuse the incident recorded by the preceding post-mortem test."""
    assert (by_browser.folder.parent / "out" / "incident-notebook" / "incident.json").exists()
    with page(server, f"{POST_MORTEM}.ipynb") as tab:
        run_all(tab)
        panel = tab.locator(".meshlab-incident-panel")
        panel.scroll_into_view_if_needed()
        moment = panel.locator("table.meshlab-moment")
        until(lambda: unnamed(tab, ".meshlab-incident-panel") == [], PATIENCE_S, "a name of each control")
        handle = panel.get_by_role("slider", name="time (s)")
        handle.focus()
        # At 0 s the first probe may not have been answered. Each key press is 2.5 s; the fault starts at 10 s.
        for _ in range(3):
            tab.keyboard.press("PageUp")
        moment.filter(has_text=re.compile(r"master-1\s*● up")).wait_for()
        for _ in range(3):
            tab.keyboard.press("PageUp")
        moved = lambda: "● up" not in row(moment.text_content())  # noqa: E731
        until(moved, PATIENCE_S, "the table of another moment", moment.text_content)
        look(tab, ".meshlab-incident-panel", by_browser.pictures / "incident.png")
        look(tab, ".meshlab-break-panel", by_browser.pictures / "break.png")
        assert smallest_text(tab, ".meshlab-incident-panel") >= 9.0
        assert hindrances(tab, tmp_path) == []


def top_of(panel: Any, name: str) -> float:
    """Return a button's distance from the top of the panel, in pixels."""
    box = panel.bounding_box()
    button = panel.get_by_role("button", name=name).bounding_box()
    return round(button["y"] - box["y"], 1)


def smallest_text(shown: Any, selector: str) -> float:
    """Return the rendered height of 6.5 pt text, the smallest used, in a panel's images."""
    height_px: float = shown.locator(selector).first.evaluate(
        """node => Math.min(...[...node.querySelectorAll("img")].map(
            img => 6.5 * img.clientWidth / (img.naturalWidth * 72 / 96)))"""
    )
    return height_px


def row(text: str) -> str:
    """Return the observed state of master-1 from the table's text."""
    match = re.search(r"master-1([●◐▷△◇✚■✖▼–] \S+?)(?=[●◐▷△◇✚■✖▼–])", text)
    return match.group(1) if match else "● up"


def secrets_in(notebook: Any) -> list[str]:
    """Return the names of stored secrets that appear in the notebook, even partially."""
    workspace = Workspace.of(Target.embedded(), "hybrid")
    store = Strongbox(workspace.strongbox, workspace.strongbox_key)
    text = json.dumps(notebook)
    assert store.names() and "hybrid" in text
    leaked = []
    for name in sorted(set(store.names()) - {"ownership"}):  # resource ids are not secret
        pieces = re.findall(r"[A-Za-z0-9+/=_]{20,}", store.need(name).reveal_bytes().decode(errors="replace"))
        if any(piece in text for piece in pieces):
            leaked.append(name)
    return leaked
