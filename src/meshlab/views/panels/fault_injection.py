"""A panel that injects a fault into the emulated cluster and records the resulting incident."""

from __future__ import annotations

import json
import math
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict
from datetime import UTC, datetime
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.base.units import humanize_duration
from meshlab.incident.collect.files.store import LOGS_FOLDER, STATEMENT_FILE
from meshlab.incident.edits.model import EpisodeEdits
from meshlab.incident.edits.statement import dump_statement
from meshlab.incident.record import HEADER_FILE, TIMELINE_FILE
from meshlab.model import MeshlabError, Timeline, Topology
from meshlab.views.panels.components.fault_options import FaultOption, list_fault_options
from meshlab.views.panels.components.gate import NotYet, is_preapproved
from meshlab.views.panels.components.panel import Panel, set_if_changed, synchronized
from meshlab.views.state_badges import render_image, render_png, render_status

if TYPE_CHECKING:
    import ipywidgets as widgets

    from meshlab.emulate.traffic import Callers
    from meshlab.live.target import Target

BASELINE_S, RECORDING_S = 10.0, 75.0
"""Recording time before the fault, and in total."""
REQUESTS_FILE = "requests.json"
_MAX_DRAIN_S = 600.0
"""How long the last requests may take, with all their retries."""


class BreakPanel(Panel):
    """Inject a fault into the emulated cluster and record the incident.

    Meanwhile it sends requests to each chain. The recording has their counters, and a statement of the fault.

    Each recording gets its own directory and is never deleted. The panel shows the latest one. ``fault_options`` holds
    the selectable faults, and ``fault`` the selected one.

    Parameters
    ----------
    machine
        The machine to power off or restart. Real targets are refused.
    folder
        The directory for the first incident; the next one goes beside it (``incident-2``).
    seconds
        The total length of a recording.
    baseline_s
        Seconds of healthy baseline to record before the fault is injected.
    """

    name = "meshlab-break-panel"

    def __init__(
        self,
        topology: Topology,
        target: Target,
        folder: Path,
        machine: str = "master-1",
        *,
        seconds: float = RECORDING_S,
        baseline_s: float = BASELINE_S,
    ) -> None:
        if target.real:
            raise MeshlabError(
                f"{target.name} is a real cluster; faults can only be injected into the emulator"
            )
        super().__init__()
        self.topology = topology
        self.target = target
        self.machine = machine
        self.fault_options: tuple[FaultOption, ...] = list_fault_options(topology, machine)
        self.fault = self.fault_options[0]
        self.seconds = seconds
        self.baseline_s = baseline_s
        self._first_folder = Path(folder)
        self._elapsed_s = 0.0
        self._injected_at: float | None = None
        self._unresponsive = self._message = self._error = ""
        self._worker: threading.Thread | None = None

    @property
    def watching(self) -> bool:
        """Whether a recording is in progress."""
        return self._worker is not None and self._worker.is_alive()

    @property
    def folder(self) -> Path:
        """The directory of the latest recording, or where the first will be written."""
        return next(
            (path for path in reversed(self._list_folders()) if (path / HEADER_FILE).exists()),
            self._first_folder,
        )

    @property
    def recorded(self) -> bool:
        """Whether a finished recording exists."""
        return not self.watching and (self.folder / HEADER_FILE).exists()

    def _list_folders(self) -> list[Path]:
        """Return the recording directories, including unfinished ones, oldest first."""
        folders = []
        path = self._first_folder
        while path.exists():
            folders.append(path)
            path = self._first_folder.with_name(f"{self._first_folder.name}-{len(folders) + 1}")
        return folders

    def _get_next_folder(self) -> Path:
        count = len(self._list_folders())  # the first folder has no suffix; the second ends in -2
        return (
            self._first_folder.with_name(f"{self._first_folder.name}-{count + 1}")
            if count
            else self._first_folder
        )

    @synchronized
    def start(self) -> None:
        """Start recording in the background and inject the selected fault after `baseline_s` seconds."""
        if self.watching:
            return
        self._error = self._message = ""
        self._elapsed_s = 0.0
        self._injected_at = None
        worker = threading.Thread(
            target=self._run_recording,
            args=(self._get_next_folder(), self.fault),
            name="meshlab-break-panel",
            daemon=True,
        )
        self._worker = worker
        worker.start()

    def record(self, progress: Callable[[int, int], None] | None = None) -> Path:
        """Record a new incident in the calling thread and return its folder.

        `progress` receives the elapsed and the total seconds.
        """
        with self._lock:
            if self.watching:
                raise MeshlabError("a recording is already in progress: wait for it to finish")
            self._error = self._message = ""
            self._elapsed_s = 0.0
            self._injected_at = None
            self._worker, folder = threading.current_thread(), self._get_next_folder()
        try:
            self._run_recording(folder, self.fault, progress)
        finally:
            self._worker = None
        if self._error:
            raise MeshlabError(self._error)
        return folder

    def inject(self) -> None:
        """Inject the selected fault now, without a recording."""
        self._post_fault(dict(self.fault.body))

    def replace_hardware(self) -> None:
        """Swap the bare-metal machine, which must be powered off, for a new server with empty disks, and boot that.

        Raises
        ------
        MeshlabError
            The machine is running, or is an EC2 instance.
        """
        self._post_fault({"fault": "replace-hardware", "component": self.machine})
        self._post_fault({"fault": "heal", "component": self.machine})

    @synchronized
    def heal(self) -> None:
        """Remove all injected faults and power the machine back on. That is refused during a recording."""
        if self.watching:
            raise MeshlabError("a recording is in progress: heal the cluster when it has finished")
        self._error = ""
        self._message = f"● {self._post_fault({'fault': 'heal'})}"
        if self._machine_needs_unseal:
            self._message += (
                ". A Vault pod that lost power is now sealed and needs its unseal keys: "
                "`meshlab drift` shows it, and `meshlab apply` unseals it."
            )

    @property
    def _machine_needs_unseal(self) -> bool:
        vaults = [workload for workload in self.topology.workloads if workload.role == "vault"]
        return any(workload.seal != "awskms" and self.machine in workload.machines for workload in vaults)

    def result(self) -> Path:
        """Return the recording's directory. With ``MESHLAB_APPROVE`` set, record the incident first.

        Raises
        ------
        NotYet
            No incident has been recorded yet.
        """
        if not self.recorded and not self.watching and is_preapproved(self.target):
            self.start()
        if self._worker is not None and is_preapproved(self.target):
            self._worker.join()
        if self._error:
            raise MeshlabError(self._error)
        if not self.recorded:
            instruction = (
                "wait for the recording"
                if self.watching
                else f"press `{self._get_button_label()}` in the panel"
            )
            raise NotYet(f"no incident recorded yet: {instruction}, then rerun from this cell")
        return self.folder

    def _get_button_label(self) -> str:
        return f"Record and {self.fault.button_label}"

    def _run_recording(
        self, folder: Path, fault: FaultOption, report: Callable[[int, int], None] | None = None
    ) -> None:
        from meshlab.emulate.traffic import list_callers, use_new_connections
        from meshlab.incident.watch import watch

        def progress(now: float, end: float, unresponsive: str) -> None:
            self._elapsed_s = now
            self._unresponsive = unresponsive
            if now >= self.baseline_s and self._injected_at is None:
                self._injected_at = time.time()
                self._post_fault(dict(fault.body))
            if report:
                report(int(now), int(end))
            self._refresh()

        try:
            self._replace_traffic(list_callers(self.topology))
            watch(
                use_new_connections(self.topology),
                self.target,
                folder,
                seconds=self.seconds,
                baseline_s=self.baseline_s,
                progress=progress,
                on_end=lambda start, end: self._save_drill(folder, fault, start, end),
            )
            self._elapsed_s = self.seconds
        except (MeshlabError, OSError) as error:
            self._error = str(error)
            with suppress(MeshlabError):
                self._replace_traffic(())
        self._worker = None
        self._refresh()

    def _save_drill(self, folder: Path, fault: FaultOption, start: float, end: float) -> None:
        """Add the counted requests to a recording, and state the fault if it was injected."""
        counters = self._replace_traffic(())
        if counters["data"]["result"]:
            (folder / LOGS_FOLDER).mkdir(exist_ok=True)
            (folder / LOGS_FOLDER / REQUESTS_FILE).write_text(json.dumps(counters), encoding="utf-8")
        if self._injected_at and self._injected_at < math.floor(end):
            first, last, at = (
                datetime.fromtimestamp(time_s, UTC).isoformat()
                for time_s in (math.ceil(start), math.floor(end), math.floor(self._injected_at))
            )
            statement = EpisodeEdits(first, last, is_stated=True, faults=({"at": at, **fault.entry},))
            (folder / STATEMENT_FILE).write_text(dump_statement(statement), encoding="utf-8")

    def _replace_traffic(self, all_callers: Sequence[Callers]) -> dict[str, Any]:
        """Send the requests of these callers from now on. Return the counters of the earlier ones."""
        from meshlab.emulate.control import SupervisorClient

        body = {"callers": list(map(asdict, all_callers))}
        return SupervisorClient.load(self.target.directory).call("/traffic", body, _MAX_DRAIN_S)

    def _post_fault(self, body: dict[str, Any]) -> str:
        from meshlab.emulate.control import SupervisorClient

        return str(SupervisorClient.load(self.target.directory).call("/fault", body)["text"])

    def status(self) -> str:
        """Return the recording's status in one line."""
        if self._error:
            return f"✖ {self._error}"
        if self.watching:
            phase = self.fault.status_label if self._injected_at else "no fault injected yet"
            unresponsive = f"; unresponsive: {self._unresponsive}" if self._unresponsive else ""
            elapsed, total = map(humanize_duration, (round(self._elapsed_s), self.seconds))
            return f"▶ recording, {elapsed} of {total}: {phase}{unresponsive}"
        if self.recorded:
            recorded_at = time.strftime("%H:%M", time.localtime((self.folder / HEADER_FILE).stat().st_mtime))
            return (
                f"● incident recorded in {self.folder.name} ({recorded_at}): run the cells below, or press the button "
                f"to record another in {self._get_next_folder().name}"
            )
        return f"○ no incident recorded yet; recording takes {humanize_duration(self.seconds)}"

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        if not self.recorded:
            return f"<p>○ {escape(self._get_button_label())}: no incident recorded yet</p>"
        from meshlab.views.plots.timeline import plot_timeline

        observed = Timeline.from_dict(json.loads((self.folder / TIMELINE_FILE).read_text(encoding="utf-8")))
        title = "Component states observed by external probes"
        figure = plot_timeline(observed, topology=self.topology, title=title, zoom=True)
        timeline_image = render_image(render_png(figure, dpi=100), "Timeline of observed states", width=1100)
        return f"<p>● {escape(self.fault.title)}: incident recorded</p>{timeline_image}"

    def _build(self) -> Sequence[widgets.Widget]:
        import ipywidgets as widgets

        auto_width = widgets.Layout(width="auto")
        self._choice = widgets.Dropdown(
            options=[(fault.title, fault) for fault in self.fault_options],
            value=self.fault,
            description="fault",
            layout=auto_width,
        )
        self._choice.observe(
            lambda change: self._run_action(lambda: self._select_fault(change["new"])), names="value"
        )
        self._button = widgets.Button(
            description=self._get_button_label(), icon="bolt", button_style="danger", layout=auto_width
        )
        self._heal_button = widgets.Button(
            description="Heal", icon="medkit", tooltip="remove all injected faults", layout=auto_width
        )
        self._button.on_click(lambda _: self._run_action(self.start))
        self._heal_button.on_click(lambda _: self._run_action(self.heal))
        self._bar = widgets.FloatProgress(
            max=self.seconds, description="watched", layout=widgets.Layout(width="98%")
        )
        self._status = widgets.HTML()
        buttons = widgets.HBox(
            [self._choice, self._button, self._heal_button], layout=widgets.Layout(flex_flow="row wrap")
        )
        return [buttons, self._bar, self._status]

    @synchronized
    def _select_fault(self, fault: FaultOption) -> None:
        self.fault = fault

    def _run_action(self, action: Callable[[], None]) -> None:
        try:
            action()
        except MeshlabError as error:
            self._error = str(error)
        self._refresh()

    @synchronized
    def _refresh(self) -> None:
        if self._container is None:
            return
        self._choice.disabled = self._button.disabled = self._heal_button.disabled = self.watching
        self._button.description = self._get_button_label()
        self._button.tooltip = (
            f"record the emulated cluster for {humanize_duration(self.seconds)};"
            f" after {humanize_duration(self.baseline_s)} {self.fault.title}"
        )
        self._bar.value = self.seconds if self.recorded else self._elapsed_s
        markup = "<br>".join(escape(text) for text in (self.status(), self._message) if text)
        set_if_changed(self._status, render_status(markup, is_error=bool(self._error)))

    def __repr__(self) -> str:
        outcome = f": recorded {self.fault.title}" if self.recorded else ""
        return f"BreakPanel for {self.machine} of {self.topology.name}{outcome}"
