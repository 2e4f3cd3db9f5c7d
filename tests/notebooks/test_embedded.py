"""Bring-up and post-mortem on one embedded cluster: by a person in a browser, then headless from top to bottom.

The cluster is brought up once: in the browser where there is one, else by notebook 02 itself.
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
    """What a person saw in the browser on the way to a cluster."""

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
    """A folder with the notebooks, and a state directory of its own for the embedded cluster."""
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
    """A JupyterLab where there is a browser for it."""
    lab = Lab(place, place.parent.parent) if chromium() else None
    yield lab
    if lab:
        lab.stop()


@pytest.fixture(scope="module")
def cluster(
    place: Path, server: Lab | None, script: ModuleType, tmp_path_factory: pytest.TempPathFactory
) -> Seen:
    seen = Seen(place, tmp_path_factory.mktemp("pictures"))
    if server:
        by_hand(server, seen)
    else:
        execute(script, BRING_UP, place)
    return seen


def taken() -> bool:
    """Whether another embedded cluster has the addresses of the reference cluster."""
    with socket.socket() as probe:
        probe.settimeout(1.0)
        return probe.connect_ex(("127.20.1.11", 50000)) == 0 or probe.connect_ex(("127.40.0.11", 50000)) == 0


def execute(script: ModuleType, name: str, place: Path, parameter: tuple[str, str] | None = None) -> Any:
    """Runs a notebook with the approval from outside; its widgets' state is kept for the search for secrets."""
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
    """Gives how many calls changed something in the emulated cloud so far."""
    lines = (lifecycle.state_dir() / "aws-requests.jsonl").read_text().splitlines()
    return sum(call["mutating"] and not call["dry_run"] for call in map(json.loads, lines))


def by_hand(server: Lab, seen: Seen) -> None:
    """Approve notebook 02's plan, step through it, kill the kernel during a pause, then finish the run."""
    with page(server, f"{BRING_UP}.ipynb", width=1440, file_browser=True) as shown:
        run_all(shown)
        panel = shown.locator(".meshlab-bringup-panel")
        (seen.gate,) = errors(shown)
        panel.scroll_into_view_if_needed()
        panel.get_by_role("option", name="Initialise Vault").click()
        panel.get_by_text("This step cannot be undone").wait_for()
        steps = panel.get_by_role("listbox")
        steps.focus()
        shown.keyboard.press("Home")
        panel.locator(".meshlab-preview", has_text="Check the AWS account").wait_for()
        seen.unnamed = unnamed(shown, ".meshlab-bringup-panel")
        seen.inaccessible = inaccessible(shown, OUTPUT)
        seen.too_wide = too_wide(shown, ".meshlab-bringup-panel")
        look(shown, ".meshlab-bringup-panel", seen.pictures / "plan.png")

        field_ = panel.get_by_label("approval")
        apply = panel.get_by_role("button", name="Next step")
        field_.fill("go")
        apply.click()
        panel.get_by_role("alert").filter(has_text="type exactly").wait_for()
        seen.alert = panel.get_by_role("alert").filter(has_text="type exactly").text_content()
        controls = PlanPanel(shown)
        seen.destination = controls.destination()
        seen.hold_at.append(top_of(panel, "Pause"))
        seen.stops.append(controls.approve_and_step())
        seen.first_step = controls.row("aws/preflight").text_content()
        seen.stops += [controls.run_to("aws/gateway"), controls.press("Run all"), controls.press("Run all")]
        seen.hold_at.append(top_of(panel, "Pause"))
        seen.followed = steps.evaluate("list => list.scrollTop")
        seen.layout = controls.layout_problems()
        look(shown, ".meshlab-bringup-panel", seen.pictures / "held.png")
        seen.held = panel.locator(".meshlab-status").text_content()

        (kernel,) = server.kernel_pids()
        os.kill(kernel, signal.SIGKILL)
        panel.get_by_text("kernel is not responding").wait_for()
        seen.dead = panel.locator(".meshlab-notice").text_content()
        look(shown, ".meshlab-bringup-panel", seen.pictures / "dead.png")
        until(lambda: server.kernel_pids() not in ([], [kernel]), PATIENCE_S, "the kernel's restart")
        dialog = shown.get_by_role("dialog")
        if dialog.count():
            shown.keyboard.press("Escape")
        wait_for_kernel(shown)

        run_all(shown)
        panel = shown.locator(".meshlab-bringup-panel")
        seen.reattached = controls.status()
        controls.run_and_pause()
        controls.press("Run all")
        seen.status = controls.status()
        seen.steps = panel.locator(".meshlab-step-list").text_content()
        look(shown, ".meshlab-bringup-panel", seen.pictures / "done.png")

        def all_seen() -> bool:
            """A busy host may let a look go unanswered; the notebook then says to look again."""
            run_all(shown)
            return not any("could not be verified" in error for error in errors(shown))

        before = mutating_calls()
        until(all_seen, 2 * PATIENCE_S, "an answer to every look", lambda: str(errors(shown)))
        seen.calls = (before, mutating_calls())
        assert errors(shown) == []
        tables = [str(o.get("data", {}).get("text/html", "")) for o in outputs(shown)]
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
    with page(server, f"{name}.ipynb") as shown:
        run_all(shown)
        assert {output["ename"] for output in outputs(shown) if "ename" in output} <= {"NotYet"}
        PlanPanel(shown).destination()
        assert hindrances(shown, tmp_path) == []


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
    """Comes after the post-mortem: its incident is recorded, so nothing is broken again."""
    assert (by_browser.folder.parent / "out" / "incident-notebook" / "incident.json").exists()
    with page(server, f"{POST_MORTEM}.ipynb") as shown:
        run_all(shown)
        panel = shown.locator(".meshlab-incident-panel")
        panel.scroll_into_view_if_needed()
        moment = panel.locator("table.meshlab-moment")
        until(lambda: unnamed(shown, ".meshlab-incident-panel") == [], PATIENCE_S, "a name of each control")
        handle = panel.get_by_role("slider", name="time (s)")
        handle.focus()
        # At 0 s the first probe may not have been answered. Each key press is 2.5 s; the fault starts at 10 s.
        for _ in range(3):
            shown.keyboard.press("PageUp")
        moment.filter(has_text=re.compile(r"master-1\s*● up")).wait_for()
        for _ in range(3):
            shown.keyboard.press("PageUp")
        moved = lambda: "● up" not in row(moment.text_content())  # noqa: E731
        until(moved, PATIENCE_S, "the table of another moment", moment.text_content)
        look(shown, ".meshlab-incident-panel", by_browser.pictures / "incident.png")
        look(shown, ".meshlab-break-panel", by_browser.pictures / "break.png")
        assert smallest_text(shown, ".meshlab-incident-panel") >= 9.0
        assert hindrances(shown, tmp_path) == []


def top_of(panel: Any, name: str) -> float:
    """Gives how far below the panel's top a button stands."""
    box = panel.bounding_box()
    button = panel.get_by_role("button", name=name).bounding_box()
    return round(button["y"] - box["y"], 1)


def smallest_text(shown: Any, selector: str) -> float:
    """Gives the height in pixels of a text of 6.5 points, the smallest there is, in the pictures of a panel."""
    found: float = shown.locator(selector).first.evaluate(
        """node => Math.min(...[...node.querySelectorAll("img")].map(
            img => 6.5 * img.clientWidth / (img.naturalWidth * 72 / 96)))"""
    )
    return found


def row(text: str) -> str:
    """Gives what the table says was observed of master-1."""
    found = re.search(r"master-1([●◐▷△◇✚■✖▼–] \S+?)(?=[●◐▷△◇✚■✖▼–])", text)
    return found.group(1) if found else "● up"


def secrets_in(notebook: Any) -> list[str]:
    """Gives the names of the strongbox's secrets of which a piece stands anywhere in a notebook."""
    workspace = Workspace.of(Target.embedded(), "hybrid")
    box = Strongbox(workspace.strongbox, workspace.strongbox_key)
    text = json.dumps(notebook)
    assert box.names() and "hybrid" in text
    found = []
    for name in sorted(set(box.names()) - {"ownership"}):  # resource ids are not secret
        pieces = re.findall(r"[A-Za-z0-9+/=_]{20,}", box.need(name).reveal_bytes().decode(errors="replace"))
        if any(piece in text for piece in pieces):
            found.append(name)
    return found
