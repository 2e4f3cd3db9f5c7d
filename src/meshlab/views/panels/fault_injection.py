"""A panel that injects a fault into the emulated cluster and records the resulting incident."""

import json
import math
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict
from datetime import UTC, datetime
from html import escape
from itertools import count, takewhile
from pathlib import Path
from typing import Any

import ipywidgets as widgets
from filelock import FileLock
from IPython.display import display

from meshlab.base.units import humanize_duration
from meshlab.emulate.control import SupervisorClient
from meshlab.emulate.traffic import Callers, is_drill_recording, list_callers, lock_drill, use_new_connections
from meshlab.incident.collect.files.store import LOGS_FOLDER, STATEMENT_FILE
from meshlab.incident.edits.model import EpisodeEdits
from meshlab.incident.edits.statement import dump_statement
from meshlab.incident.record import HEADER_FILE, TIMELINE_FILE
from meshlab.incident.recording_folder import is_interrupted
from meshlab.live.target import Target
from meshlab.model import MeshlabError, Timeline, Topology
from meshlab.views.images import render_image, render_png
from meshlab.views.panels.components.fault_options import FaultOption, list_fault_options
from meshlab.views.panels.components.gate import NotYet, is_preapproved
from meshlab.views.panels.components.panel import Panel, synchronized
from meshlab.views.plots.timeline import plot_timeline
from meshlab.views.state_badges import render_status

BASELINE_S, RECORDING_S = 10.0, 75.0
"""Recording time before the fault, and in total."""
POLL_S = 1.0
REQUESTS_FILE = "requests.json"
_MAX_DRAIN_S = 600.0
"""How long the last requests may take, with all their retries."""


class BreakPanel(Panel):
    """Inject a fault into the emulated cluster and record the incident.

    Meanwhile it sends requests to each chain. The recording has their counters, and a statement of the fault.
    The faults that the panel names are read from the emulator.

    Each recording gets its own directory and is never deleted. The panel shows the latest one. ``fault_options`` holds
    the selectable faults, and ``fault`` the selected one.

    Parameters
    ----------
    machine
        The machine to power off or restart. Real targets are refused.
    folder
        The directory for the first incident; the next one goes beside it (``incident-2``).
    seconds
        The total length of a recording. With 0, the button injects the fault without one.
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
        self._shown_state: object = None
        self._shown_faults: list[str] | None = None
        self._worker: threading.Thread | None = None

    @property
    def watching(self) -> bool:
        """Whether a recording is in progress, of this panel or another."""
        return self._worker is not None or is_drill_recording(self.target.directory)

    @property
    def faults(self) -> list[str]:
        """The emulator's active faults, such as ``worker-6 lost power``."""
        return [entry["text"] for entry in self._call("/fault")["faults"]]

    @property
    def folder(self) -> Path:
        """The directory of the latest recording, or where the first will be written."""
        return next(filter(_is_finished, reversed(self._list_folders())), self._first_folder)

    @property
    def recorded(self) -> bool:
        """Whether a finished recording exists."""
        return not self.watching and _is_finished(self.folder)

    def _list_folders(self) -> list[Path]:
        """Return the recording directories, including unfinished ones, oldest first."""
        return list(takewhile(Path.exists, map(self._name_folder, count(1))))

    def _get_next_folder(self) -> Path:
        return self._name_folder(len(self._list_folders()) + 1)

    def _name_folder(self, number: int) -> Path:
        first = self._first_folder
        return first if number == 1 else first.with_name(f"{first.name}-{number}")

    @synchronized
    def start(self) -> None:
        """Start recording in the background and inject the selected fault after `baseline_s` seconds."""
        if self.watching:
            return
        arguments = (lock_drill(self.target.directory), self._get_next_folder(), self.fault)
        self._begin(
            threading.Thread(target=self._run_recording, args=arguments, name=self.name, daemon=True)
        ).start()

    def _begin(self, worker: threading.Thread) -> threading.Thread:
        self._error = self._message = self._unresponsive = ""
        self._elapsed_s = 0.0
        self._injected_at = None
        self._worker = worker
        return worker

    def record(self, progress: Callable[[int, int], None] | None = None) -> Path:
        """Record a new incident in the calling thread and return its folder.

        `progress` receives the elapsed and the total seconds.
        """
        if not self.seconds:
            raise MeshlabError("this drill records nothing: give it a `duration`, or call inject()")
        with self._lock:
            lock, folder = lock_drill(self.target.directory), self._get_next_folder()
            self._begin(threading.current_thread())
        self._run_recording(lock, folder, self.fault, progress)
        if self._error:
            raise MeshlabError(self._error)
        return folder

    def inject(self) -> None:
        """Inject the selected fault now, without a recording."""
        self._post_fault(dict(self.fault.body))

    def require_fault(self) -> None:
        """Stop the notebook here unless the machine has a fault, or a new server has replaced it.

        With ``MESHLAB_APPROVE`` set, inject the selected fault instead.

        Raises
        ------
        NotYet
            The button has not been pressed.
        """
        if self._has_fault() or self._was_replaced():
            return
        if not is_preapproved(self.target):
            raise NotYet(f"{self.machine} is running: press `{self._get_button_label()}`, then run all cells")
        self.inject()

    def require_no_fault(self) -> None:
        """Stop the notebook here if the emulator has a fault, and show the panel that heals it.

        Raises
        ------
        NotYet
            A fault is active.
        """
        if faults := self.faults:
            display(self)  # type: ignore[no-untyped-call]
            raise NotYet(f"{'; '.join(faults)}: press `Heal`, and run all cells once the cluster is back")

    def replace_hardware(self) -> None:
        """Swap the bare-metal machine, which must be powered off, for a new server with empty disks, and boot that.

        A second call does nothing, unless the new server has a fault too.

        Raises
        ------
        MeshlabError
            The machine is running, or is an EC2 instance.
        """
        if self._has_fault() or not self._was_replaced():
            self._post_fault({"fault": "replace-hardware", "component": self.machine})

    def _has_fault(self) -> bool:
        return any(self.machine in entry["components"] for entry in self._call("/fault")["faults"])

    def _was_replaced(self) -> bool:
        return self.machine in self._call("/fault")["replaced"]

    @synchronized
    def heal(self) -> None:
        """Remove all injected faults and power the machine back on. That is refused during a recording."""
        if self.watching:
            raise MeshlabError("a recording is in progress: heal the cluster when it has finished")
        text = self._post_fault({"fault": "heal"})
        self._error = ""
        self._refresh()
        self._message = f"● {text}"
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
        if (worker := self._worker) and is_preapproved(self.target):
            worker.join()
        if self._error:
            raise MeshlabError(self._error)
        if not self.recorded:
            press = f"press `{self._get_button_label()}` in the panel"
            instruction = "wait for the recording" if self.watching else press
            raise NotYet(f"no incident recorded yet: {instruction}, then rerun from this cell")
        return self.folder

    def _get_button_label(self) -> str:
        label = self.fault.button_label
        return f"Record and {label}" if self.seconds else label[0].upper() + label[1:]

    def _run_recording(
        self,
        lock: FileLock,
        folder: Path,
        fault: FaultOption,
        report: Callable[[int, int], None] | None = None,
    ) -> None:
        from meshlab.incident.watch import watch

        def progress(now: float, end: float, unresponsive: str) -> None:
            self._elapsed_s = now
            self._unresponsive = unresponsive
            if now >= self.baseline_s and self._injected_at is None:
                self._injected_at = time.time()
                self._post_fault(dict(fault.body))
            if report:
                report(int(now), int(end))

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
        finally:
            with self._lock:
                lock.release()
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
        return self._call("/traffic", {"callers": list(map(asdict, all_callers))}, _MAX_DRAIN_S)

    def _post_fault(self, body: dict[str, Any]) -> str:
        return str(self._call("/fault", body)["text"])

    def _call(self, path: str, body: dict[str, Any] | None = None, timeout_s: float = 60.0) -> dict[str, Any]:
        return SupervisorClient.load(self.target.directory).call(path, body, timeout_s)

    def status(self) -> str:
        """Return the recording's status in one line."""
        if self._error:
            return f"✖ {self._error}"
        if self._worker is not None:
            phase = "the fault was injected" if self._injected_at else "the fault is yet to come"
            unresponsive = f"; unresponsive: {self._unresponsive}" if self._unresponsive else ""
            elapsed, total = map(humanize_duration, (round(self._elapsed_s), self.seconds))
            return f"▶ recording, {elapsed} of {total}: {phase}{unresponsive}"
        if self.watching:
            return "▶ another panel is recording"
        if not self.seconds:
            return ""
        if (folders := self._list_folders()) and is_interrupted(folders[-1]):
            return f"▲ the recording in {folders[-1].name} was interrupted: heal any fault, and record again"
        if self.recorded:
            recorded_at = time.strftime("%H:%M", time.localtime((self.folder / HEADER_FILE).stat().st_mtime))
            return (
                f"● incident recorded in {self.folder.name} ({recorded_at}): run the cells below, or press the button "
                f"to record another in {self._get_next_folder().name}"
            )
        return f"○ no incident recorded yet; recording takes {humanize_duration(self.seconds)}"

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        if not self.seconds:
            return f"<p>{escape(self._describe_faults())}</p>"
        if not self.recorded:
            return f"<p>○ {escape(self._get_button_label())}: no incident recorded yet</p>"
        observed = Timeline.from_dict(json.loads((self.folder / TIMELINE_FILE).read_text(encoding="utf-8")))
        title = "Component states observed by external probes"
        figure = plot_timeline(observed, topology=self.topology, title=title, zoom=True)
        timeline_image = render_image(render_png(figure, dpi=100), "Timeline of observed states", width=1100)
        return f"<p>● {escape(self.fault.title)}: incident recorded</p>{timeline_image}"

    def _build(self) -> Sequence[widgets.Widget]:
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
        self._button.on_click(lambda _: self._run_action(self._inject_on_click))
        self._heal_button.on_click(lambda _: self._run_action(self.heal))
        self._bar = widgets.FloatProgress(
            max=self.seconds, description="watched", layout=widgets.Layout(width="98%")
        )
        self._status = widgets.HTML()
        buttons = widgets.HBox(
            [self._choice, self._button, self._heal_button], layout=widgets.Layout(flex_flow="row wrap")
        )
        threading.Thread(target=self._poll_emulator, name=self.name, daemon=True).start()
        return [buttons, self._bar, self._status] if self.seconds else [buttons, self._status]

    def _poll_emulator(self) -> None:
        """Follow the faults and the recording until the widget is closed. Anyone may inject or heal a fault."""
        while self._heartbeat.comm is not None:
            time.sleep(POLL_S)
            self._refresh()

    def _inject_on_click(self) -> None:
        self._refresh()  # A double click, or another panel, may have disabled the button.
        if self._button.disabled:
            return
        if self.seconds:
            self.start()
        else:
            self.inject()

    @synchronized
    def _select_fault(self, fault: FaultOption) -> None:
        self.fault = fault

    @synchronized
    def _run_action(self, action: Callable[[], None]) -> None:
        self._error = self._message = ""
        try:
            action()
        except MeshlabError as error:
            self._refresh()
            self._message = f"✖ {error}"
        self._refresh()

    def _describe_faults(self) -> str:
        """Read the active faults from the emulator, and say what is still broken."""
        try:
            self._shown_faults = self.faults
        except MeshlabError as error:
            self._shown_faults = None
            return f"? The faults are unknown: {error}"
        if not self._shown_faults:
            return "● No fault is active."
        return f"▲ Still broken: {'; '.join(self._shown_faults)}."

    @synchronized
    def _refresh(self) -> None:
        if self._container is None:
            return
        faults, is_watching = self._describe_faults(), self.watching
        if (faults, is_watching) != self._shown_state:  # A message is about the state in which it appeared.
            self._shown_state, self._message = (faults, is_watching), ""
        self._choice.disabled = self._heal_button.disabled = is_watching
        # A recording needs a healthy baseline.
        self._button.disabled = is_watching or bool(self._shown_faults)
        self._button.description = self._get_button_label()
        if self.seconds:
            self._button.tooltip = (
                f"record the emulated cluster for {humanize_duration(self.seconds)};"
                f" after {humanize_duration(self.baseline_s)} {self.fault.title}"
            )
        self._bar.value = self.seconds if self.recorded else self._elapsed_s
        markup = "<br>".join(escape(text) for text in (self.status(), faults, self._message) if text)
        self._status.value = render_status(markup, is_error="✖" in markup)

    def __repr__(self) -> str:
        outcome = f": recorded {self.fault.title}" if self.recorded else ""
        return f"BreakPanel for {self.machine} of {self.topology.name}{outcome}"


def _is_finished(folder: Path) -> bool:
    return (folder / HEADER_FILE).exists() and not is_interrupted(folder)
