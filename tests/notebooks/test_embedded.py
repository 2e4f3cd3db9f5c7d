"""End-to-end notebook tests on a shared emulated cluster, both in a browser and headless.

The cluster is provisioned once: through the browser if available, otherwise by executing notebook 06. The notebooks
are those of `meshlab init --from hardened`, unchanged.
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

import nbformat
import pytest
from accessibility_checks import OUTPUT, audit_accessibility, find_horizontal_overflow
from notebook_lab import (
    JupyterLabServer,
    find_axe_violations,
    find_chromium,
    find_unlabelled_controls,
    get_outputs,
    get_tracebacks,
    open_notebook,
    run_all,
    save_and_reopen,
    take_screenshot,
    wait_for_kernel,
    wait_until,
)
from plan_panel import PlanPanel

import meshlab
from meshlab.api.scaffold import init_project
from meshlab.emulate import lifecycle
from meshlab.live.target import Target
from meshlab.provision.state.lease import is_lock_held
from meshlab.provision.state.records import RecordKind
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from support import needs
from support.clock import WAIT_TIMEOUT_S

pytestmark = [
    pytest.mark.long,
    pytest.mark.embedded,
    pytest.mark.filterwarnings("default::ResourceWarning"),
]
BRING_UP = "06-bring-it-up"
CHANGE = "07-change-it"
POST_MORTEM = "08-write-the-post-mortem"
BAD_DAY = "09-a-bad-day"
# A /readyz request that times out counts as "not ready", so its step is pending rather than unverified.
PROBE_TIMED_OUT = re.compile(
    r"could not be verified|“Wait for (the|all) Kubernetes API( servers)?” needs to run"
)


@dataclass
class BringUpObservations:
    """Page contents and measurements captured during the bring-up."""

    folder: Path
    screenshot_dir: Path
    approval_reminder: str = ""
    alert: str = ""
    paused_status: str = ""
    dead_kernel_notice: str = ""
    reopened: str = ""
    reattached: str = ""
    status: str = ""
    steps: str = ""
    verification_html: str = ""
    unnamed: list[str] = field(default_factory=list)
    inaccessible: list[str] = field(default_factory=list)
    too_wide: list[str] = field(default_factory=list)
    pause_button_offsets: list[float] = field(default_factory=list)
    destination: str = ""
    layout: list[str] = field(default_factory=list)
    stops: list[str] = field(default_factory=list)
    first_step: str = ""
    pending_steps: int = 0
    step_list_scroll_px: float = 0.0
    calls: tuple[list[str], list[str]] = ([], [])
    shown: Any = None
    used_browser: bool = False


@pytest.fixture(scope="module")
def notebook_dir(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The notebooks of a new project, with an isolated state directory for the emulated cluster."""
    if are_addresses_in_use():
        needs.skip("free addresses")
    scratch = tmp_path_factory.mktemp("world")
    folder = scratch / "project" / "notebooks"
    init_project(folder.parent, "hardened")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MESHLAB_STATE", str(scratch / "state"))
        patch.delenv("MESHLAB_APPROVE", raising=False)
        yield folder
        lifecycle.down()


@pytest.fixture(scope="module")
def server(notebook_dir: Path) -> Iterator[JupyterLabServer | None]:
    """A JupyterLab server, or None if no browser is installed."""
    lab = JupyterLabServer(notebook_dir, notebook_dir.parent.parent) if find_chromium() else None
    yield lab
    if lab:
        lab.stop()


@pytest.fixture(scope="module")
def cluster(
    notebook_dir: Path,
    server: JupyterLabServer | None,
    script: ModuleType,
    tmp_path_factory: pytest.TempPathFactory,
) -> BringUpObservations:
    observations = BringUpObservations(notebook_dir, tmp_path_factory.mktemp("pictures"))
    if server:
        bring_up_in_browser(server, observations)
    else:
        observations.shown = execute(script, BRING_UP, notebook_dir)
    return observations


def are_addresses_in_use() -> bool:
    """Return whether another emulated cluster is using the example's addresses."""
    with socket.socket() as probe:
        probe.settimeout(1.0)
        return probe.connect_ex(("127.22.1.11", 50000)) == 0 or probe.connect_ex(("127.42.0.11", 50000)) == 0


def execute(script: ModuleType, name: str, folder: Path, skip: str | None = None) -> Any:
    """Run a notebook with pre-approval, saving widget state so that it can be scanned for secrets.

    Cells that contain `skip` are left out.
    """
    notebook = nbformat.read(folder / f"{name}.ipynb", as_version=4)
    notebook.cells = [cell for cell in notebook.cells if skip is None or skip not in cell.source]
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MESHLAB_APPROVE", "embedded")
        return script.execute(notebook, folder, state=True)


def list_mutating_calls() -> list[str]:
    """Return the mutating calls to the AWS emulator, once no run is active."""
    # A runner releases its lease in AWS after it has reported the outcome.
    workspace = Workspace.ensure(Target.embedded(), "hardened")
    wait_until(lambda: not is_lock_held(workspace), WAIT_TIMEOUT_S, "the runner's exit")
    lines = (lifecycle.state_dir() / "aws-requests.jsonl").read_text().splitlines()
    return [call["operation"] for call in map(json.loads, lines) if call["mutating"] and not call["dry_run"]]


def bring_up_in_browser(server: JupyterLabServer, observations: BringUpObservations) -> None:
    """Approve notebook 06's plan, step through it, kill the kernel during a pause, then finish the run."""
    with open_notebook(server, f"{BRING_UP}.ipynb", width=1440, height=900, file_browser=True) as tab:
        run_all(tab)
        panel = tab.locator(".meshlab-bringup-panel")
        (observations.approval_reminder,) = get_tracebacks(tab)
        panel.scroll_into_view_if_needed()
        panel.get_by_role("option", name="Initialise Vault").click()
        panel.get_by_text("This step cannot be undone").wait_for()
        steps = panel.get_by_role("listbox")
        steps.focus()
        tab.keyboard.press("Home")
        panel.locator(".meshlab-preview", has_text="Create the VPC").wait_for()
        observations.unnamed = find_unlabelled_controls(tab, ".meshlab-bringup-panel")
        observations.inaccessible = find_axe_violations(tab, OUTPUT)
        observations.too_wide = find_horizontal_overflow(tab, ".meshlab-bringup-panel")
        take_screenshot(tab, ".meshlab-bringup-panel", observations.screenshot_dir / "plan.png")

        approval_input = panel.get_by_label("approval")
        apply = panel.get_by_role("button", name="Next step")
        approval_input.fill("go")
        apply.click()
        panel.get_by_role("alert").filter(has_text="type exactly").wait_for()
        observations.alert = panel.get_by_role("alert").filter(has_text="type exactly").text_content()
        controls = PlanPanel(tab)
        observations.destination = controls.destination()
        observations.pause_button_offsets.append(measure_button_offset(panel, "Pause"))
        observations.stops.append(controls.approve_and_step())
        panel.get_by_label("Show the unchanged steps").check()
        observations.first_step = controls.row("aws/preflight").text_content()
        observations.stops += [
            controls.run_to("aws/gateway"),
            controls.press("Run all"),
            controls.press("Run all"),
        ]
        observations.pause_button_offsets.append(measure_button_offset(panel, "Pause"))
        observations.step_list_scroll_px = steps.evaluate("list => list.scrollTop")
        wait_until(lambda: "before the latest" not in panel.inner_text(), WAIT_TIMEOUT_S, "a new reading")
        observations.layout = controls.layout_problems()
        take_screenshot(tab, ".meshlab-bringup-panel", observations.screenshot_dir / "held.png")
        observations.paused_status = panel.locator(".meshlab-status").text_content()
        observations.pending_steps = pending = steps.locator(".waiting").count()
        wait_until(lambda: f"{pending} pending" in str(get_outputs(tab)), WAIT_TIMEOUT_S, "the new picture")

        (kernel,) = server.kernel_pids()
        os.kill(kernel, signal.SIGKILL)
        panel.get_by_text("kernel is not responding").wait_for()
        observations.dead_kernel_notice = panel.locator(".meshlab-notice").text_content()
        take_screenshot(tab, ".meshlab-bringup-panel", observations.screenshot_dir / "dead.png")
        wait_until(lambda: server.kernel_pids() not in ([], [kernel]), WAIT_TIMEOUT_S, "the kernel's restart")
        dialog = tab.get_by_role("dialog")
        if dialog.count():
            tab.keyboard.press("Escape")
        wait_for_kernel(tab)

        save_and_reopen(tab)
        saved_view = tab.locator(".meshlab-saved:visible")
        saved_view.locator("img").wait_for()
        observations.reopened = saved_view.inner_text()
        saved_notebook = (server.root / f"{BRING_UP}.ipynb").read_text(encoding="utf-8")
        saved_view.evaluate("node => node.scrollIntoView()")
        tab.screenshot(path=observations.screenshot_dir / "reopened.png")
        wait_for_kernel(tab)

        run_all(tab)
        panel = tab.locator(".meshlab-bringup-panel")
        observations.reattached = controls.status()
        controls.run_and_pause()
        controls.press("Run all")
        observations.status = controls.status()
        observations.steps = panel.locator(".meshlab-step-list").text_content()
        take_screenshot(tab, ".meshlab-bringup-panel", observations.screenshot_dir / "done.png")

        def rerun_and_verify() -> bool:
            """Probes can time out on a busy host, in which case the notebook must be rerun."""
            run_all(tab)
            return not any(PROBE_TIMED_OUT.search(error) for error in get_tracebacks(tab))

        before = list_mutating_calls()
        wait_until(
            rerun_and_verify,
            2 * WAIT_TIMEOUT_S,
            "a response to every probe",
            lambda: str(get_tracebacks(tab)),
        )
        observations.calls = (before, list_mutating_calls())
        assert get_tracebacks(tab) == []
        tables = [str(output.get("data", {}).get("text/html", "")) for output in get_outputs(tab)]
        observations.verification_html = next(
            text for text in tables if "all etcd members follow one leader" in text
        )
        observations.shown = [get_outputs(tab), panel.inner_html(), saved_notebook]
        observations.used_browser = True


@pytest.fixture
def browser_run(cluster: BringUpObservations) -> BringUpObservations:
    if not cluster.used_browser:
        needs.skip("Chromium")
    return cluster


@pytest.mark.browser
def test_panel_requires_correct_approval_phrase(browser_run: BringUpObservations) -> None:
    assert "Nothing has been applied yet: type `apply " in browser_run.approval_reminder
    assert re.search(r"type exactly: apply [0-9a-f]{8}", browser_run.alert)
    assert browser_run.unnamed == []


@pytest.mark.browser
def test_run_stops_at_selected_and_irreversible_steps(browser_run: BringUpObservations) -> None:
    assert browser_run.stops == ["aws/vpc-dns", "aws/routes", "omni/cluster", "vault/init"]
    assert "passed" in browser_run.first_step


@pytest.mark.browser
def test_destination_controls_and_diagram_share_one_screen(browser_run: BringUpObservations) -> None:
    assert re.search(r"Target embedded.*AWS account \d{12}.*Mode omni", browser_run.destination)
    assert browser_run.layout == []


@pytest.mark.browser
def test_paused_run_survives_kernel_restart(browser_run: BringUpObservations) -> None:
    assert browser_run.paused_status.startswith("Paused")
    assert (
        "Reattaching applies nothing twice" in browser_run.dead_kernel_notice
        and "meshlab pause " in browser_run.dead_kernel_notice
    )
    # Preflight checks run only when a run starts.
    assert browser_run.reattached == browser_run.paused_status.partition("Preflight warnings")[0]


@pytest.mark.browser
def test_reopened_notebook_shows_the_paused_run(browser_run: BringUpObservations) -> None:
    assert f"{browser_run.pending_steps} pending" in browser_run.reopened
    assert "run the cells above" in browser_run.reopened


@pytest.mark.browser
def test_browser_run_completes_all_steps(browser_run: BringUpObservations) -> None:
    assert re.search(r"Done; (\d+) of \1 steps", browser_run.status)
    assert "pending" not in browser_run.steps and "✖" not in browser_run.steps
    assert re.search(r"\b(\d+) of \1 checks passed", browser_run.verification_html)


@pytest.mark.browser
def test_panel_is_stable_accessible_and_auto_scrolls(browser_run: BringUpObservations) -> None:
    assert browser_run.inaccessible == []
    assert browser_run.too_wide == []
    assert len(set(browser_run.pause_button_offsets)) == 1
    assert browser_run.step_list_scroll_px > 0


@pytest.mark.browser
def test_rerun_makes_no_mutating_calls(browser_run: BringUpObservations) -> None:
    before, after = browser_run.calls
    assert "RunInstances" in before
    assert after == before


def test_bring_up_shows_no_secret(cluster: BringUpObservations) -> None:
    assert find_leaked_secrets(cluster.shown) == []


def test_a_dead_worker_is_replaced(cluster: BringUpObservations, script: ModuleType) -> None:
    executed = execute(script, BAD_DAY, cluster.folder)
    assert re.search(
        r"--retire worker-6 --lost worker-6.*Erases /dev/sda on worker-6.*"
        r"Irreversible: omni/cluster.*worker-6 is replaced.*resync takes.*\b([1-9]\d*) of \1 checks passed",
        json.dumps([cell.get("outputs") for cell in executed.cells]),
    )
    status = meshlab.load(cluster.folder.parent / "cluster.yaml").emulate().status().to_frame()
    assert list(status.loc[["worker-6", "tron"], "state"]) == ["up", "up"]
    assert find_leaked_secrets(executed) == []


def test_a_client_is_upgraded(cluster: BringUpObservations, script: ModuleType) -> None:
    spec = cluster.folder.parent / "cluster.yaml"
    before = spec.read_bytes()
    # The recording takes 75 seconds, so only a nightly test waits for it.
    executed = execute(script, CHANGE, cluster.folder, skip="drill.incident()")
    assert re.search(
        r"\b[1-9]\d* changes in \d+ steps.*\b([1-9]\d*) of \1 checks passed", json.dumps(executed.cells)
    )
    assert spec.read_bytes() == before
    assert find_leaked_secrets(executed) == []


@pytest.mark.nightly
@pytest.mark.browser
@pytest.mark.parametrize("name", [BRING_UP, CHANGE])
def test_plan_notebooks_are_accessible(
    browser_run: BringUpObservations, server: JupyterLabServer, tmp_path: Path, name: str
) -> None:
    with open_notebook(server, f"{name}.ipynb") as tab:
        run_all(tab)
        assert {output["ename"] for output in get_outputs(tab) if "ename" in output} <= {"NotYet"}
        PlanPanel(tab).destination()
        assert audit_accessibility(tab, tmp_path) == []


def restart_and_run_all(tab: Any) -> str:
    """Run the notebook from the top in a new kernel. Return the message at which it stops, or an empty one."""
    tab.evaluate("() => window.jupyterapp.shell.currentWidget.sessionContext.session.kernel.restart()")
    wait_for_kernel(tab)
    run_all(tab)
    assert {output["ename"] for output in get_outputs(tab) if "ename" in output} <= {"NotYet"}, (
        get_tracebacks(tab)
    )
    return "".join(get_tracebacks(tab))


def list_injected_faults() -> list[str]:
    path = lifecycle.state_dir() / "truth.jsonl"
    entries = map(json.loads, path.read_text().splitlines()) if path.exists() else ()
    return [entry["fault"] for entry in entries if entry["fault"] != "heal"]


def list_irreversible_steps() -> list[str]:
    """Return each step that erases or removes a machine, as often as it was started."""
    with Workspace.ensure(Target.embedded(), "hardened").open_journal() as journal:
        steps = [record.step for record in journal.records() if record.kind is RecordKind.INTENT]
    return [step for step in steps if step.startswith(("omni/cluster", "omni/member-", "kubernetes/node-"))]


def is_verified(tab: Any) -> bool:
    return bool(re.search(r"\b([1-9]\d*) of \1 checks passed", json.dumps(get_outputs(tab))))


@pytest.mark.nightly
@pytest.mark.browser
@pytest.mark.timeout(1500)
def test_the_bad_day_is_rerun_after_each_approval(
    browser_run: BringUpObservations, server: JupyterLabServer, tmp_path: Path
) -> None:
    # A later operation ends the replacement that an earlier test may have made.
    snapshot = meshlab.load(browser_run.folder.parent / "cluster.yaml").emulate().plan(snapshot="etcd")
    snapshot.apply(snapshot.approval, progress=False)
    faults, erasures = list_injected_faults(), list_irreversible_steps()
    with open_notebook(server, f"{BAD_DAY}.ipynb", width=1440, height=900) as tab:
        tab.evaluate("() => { window.jupyterapp.commands.execute('notebook:run-all-cells'); }")
        tab.get_by_role("button", name="Power off worker-6").click()
        tab.get_by_text("Still broken: worker-6 lost power").first.wait_for()
        panel = PlanPanel(tab)
        assert "Nothing has been applied yet" in restart_and_run_all(tab)
        panel.node.get_by_text("Read at").first.wait_for()
        problems = audit_accessibility(tab, tmp_path)
        assert panel.approve_by_keyboard() == "omni/member-worker-6"
        assert "paused before an irreversible step" in restart_and_run_all(tab)
        assert panel.press("Run all") == "kubernetes/node-worker-6"
        panel.button("Abort").click()
        wait_until(panel.button("Abort").is_disabled, WAIT_TIMEOUT_S, "the runner's exit")
        assert panel.press("Run all") == ""

        assert "Nothing has been applied yet" in restart_and_run_all(tab)
        panel.node.get_by_text("Erases /dev/sda on worker-6").first.wait_for()
        take_screenshot(tab, ".meshlab-bringup-panel >> nth=1", tmp_path / "replacement.png")
        assert panel.approve_by_keyboard() == "omni/cluster"
        assert "paused before an irreversible step" in restart_and_run_all(tab)
        panel.run_to("omni/cluster")
        with open_notebook(server, f"{BAD_DAY}.ipynb", tab.context.browser) as other_tab:
            run_all(other_tab)
            assert PlanPanel(other_tab).press("Run all") == ""
        wait_until(lambda: panel.status().startswith("Done"), WAIT_TIMEOUT_S, "the first tab", panel.status)
        assert restart_and_run_all(tab) == "" and is_verified(tab)
    assert list_injected_faults()[len(faults) :] == ["fail", "replace-hardware"]
    expected = ["omni/member-worker-6", "kubernetes/node-worker-6", "omni/cluster"]
    assert list_irreversible_steps()[len(erasures) :] == expected
    assert problems == []


@pytest.mark.nightly
@pytest.mark.browser
@pytest.mark.timeout(1500)
def test_the_upgrade_is_rerun_after_its_approval(
    browser_run: BringUpObservations, server: JupyterLabServer
) -> None:
    faults = list_injected_faults()
    with open_notebook(server, f"{CHANGE}.ipynb") as tab:
        run_all(tab)
        panel = PlanPanel(tab)
        assert "An earlier run" not in panel.status()
        panel.approve_and_step()
        assert "paused" in restart_and_run_all(tab)
        assert panel.press("Run all") == ""
        assert "no incident recorded yet" in restart_and_run_all(tab) and is_verified(tab)
    assert list_injected_faults() == faults


@pytest.mark.nightly
def test_post_mortem_identifies_killed_machine(cluster: BringUpObservations, script: ModuleType) -> None:
    executed = execute(script, CHANGE, cluster.folder)
    assert find_leaked_secrets(executed) == []
    assert find_leaked_secrets(execute(script, POST_MORTEM, cluster.folder)) == []
    recorded = meshlab.load_incident(cluster=cluster.folder.parent / "cluster.yaml")
    assert [fault["fail"] for fault in recorded.statement().faults] == ["worker-6"]
    predicted, measured = map(float, re.findall(r"([\d.]+) %", recorded.replay().conclusion))
    assert measured == pytest.approx(predicted, rel=0.25)
    verdicts = recorded.outages().to_frame()["verdict"]
    assert list(verdicts.index[verdicts.isin(["down", "degraded"])]) == ["tron"]
    assert (cluster.folder.parent / "out" / "post-mortem.html").stat().st_size > 50_000


@pytest.mark.nightly
@pytest.mark.browser
def test_incident_slider_updates_states(
    browser_run: BringUpObservations, server: JupyterLabServer, tmp_path: Path
) -> None:
    """Reuse the incident recorded by the preceding post-mortem test."""
    assert (browser_run.folder.parent / "out" / "drill" / "incident.json").exists()
    with open_notebook(server, f"{POST_MORTEM}.ipynb") as tab:
        run_all(tab)
        panel = tab.locator(".meshlab-incident-panel")
        panel.scroll_into_view_if_needed()
        moment = panel.locator("table.meshlab-moment")
        wait_until(
            lambda: find_unlabelled_controls(tab, ".meshlab-incident-panel") == [],
            WAIT_TIMEOUT_S,
            "a name of each control",
        )
        slider = panel.get_by_role("slider", name="time")
        # At 0 s the first probe may not have been answered. The fault starts at 10 s.
        slider.fill("7.5")
        moment.filter(has_text=re.compile(r"worker-6\s*● up")).wait_for()
        slider.fill("15")
        moved = lambda: "● up" not in parse_observed_state(moment.text_content())  # noqa: E731
        wait_until(moved, WAIT_TIMEOUT_S, "the table of another moment", moment.text_content)
        take_screenshot(tab, ".meshlab-incident-panel", browser_run.screenshot_dir / "incident.png")
        assert measure_smallest_text_px(tab, ".meshlab-incident-panel") >= 9.0
        assert audit_accessibility(tab, tmp_path) == []


def measure_button_offset(panel: Any, name: str) -> float:
    """Return a button's distance from the top of the panel, in pixels."""
    box = panel.bounding_box()
    button = panel.get_by_role("button", name=name).bounding_box()
    return round(button["y"] - box["y"], 1)


def measure_smallest_text_px(tab: Any, selector: str) -> float:
    """Return the rendered height of 6.5 pt text, the smallest used, in a panel's images."""
    height_px: float = tab.locator(selector).first.evaluate(
        """node => Math.min(...[...node.querySelectorAll("img")].map(
            img => 6.5 * img.clientWidth / (img.naturalWidth * 72 / 96)))"""
    )
    return height_px


def parse_observed_state(text: str) -> str:
    """Return the observed state of worker-6 from the table's text."""
    match = re.search(r"worker-6([●◐▷△◇✚■✖▼–] \S+?)(?=[●◐▷△◇✚■✖▼–])", text)
    return match.group(1) if match else "● up"


def find_leaked_secrets(notebook: Any) -> list[str]:
    """Return the names of stored secrets that appear in the notebook, even partially."""
    workspace = Workspace.ensure(Target.embedded(), "hardened")
    store = SecretStore(workspace.secret_store, workspace.secret_store_key)
    text = json.dumps(notebook)
    assert store.names() and "hardened" in text
    leaked = []
    for name in sorted(set(store.names()) - {"ownership"}):  # resource ids are not secret
        pieces = re.findall(
            r"[A-Za-z0-9+/=_]{20,}", store.require(name).reveal_bytes().decode(errors="replace")
        )
        if any(piece in text for piece in pieces):
            leaked.append(name)
    return leaked
