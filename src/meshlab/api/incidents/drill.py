"""Inject a fault into the emulated cluster and record it as an incident."""

from __future__ import annotations

from pathlib import Path

from meshlab.api.arguments import Duration, explain_call_errors, parse_duration
from meshlab.api.incidents.incident import Incident
from meshlab.api.incidents.inputs import PathArgument
from meshlab.api.incidents.loading import load_incident
from meshlab.live.target import Target
from meshlab.model import InputError, MeshlabError, Topology
from meshlab.model.topology import UnknownComponent
from meshlab.views.panels.fault_injection import BreakPanel
from meshlab.views.progress_bar import NotebookProgressBar


class Drill(BreakPanel):
    """A prepared fault. Display it and press its button, or call `run`. The fault lasts until `heal`.

    The recording has a statement of that fault, and counts 10 requests a second to each chain.
    """

    def run(self) -> Incident:
        """Start a new recording, inject the fault and return the incident. An interrupt ends the recording early.

        Raises
        ------
        MeshlabError
            The embedded cluster is not running or not provisioned, or a recording is in progress.
        """
        with NotebookProgressBar("Recording (seconds)") as bar:
            folder = self.record(bar.update)
        return load_incident(folder)

    def incident(self) -> Incident:
        """Return the latest recording. With ``MESHLAB_APPROVE=embedded``, make one first if there is none.

        Raises
        ------
        MeshlabError
            Nothing has been recorded yet, or the recording failed.
        """
        return load_incident(self.result())

    def __repr__(self) -> str:
        recording = f"; recorded for {self.seconds:g} s by .run()" if self.seconds else ""
        return f"Drill on {self.topology.name}: {self.fault.title}{recording}"


@explain_call_errors
def drill(
    topology: Topology,
    target: Target | None,
    *,
    machine: str | None = None,
    fault: str = "fail",
    folder: PathArgument = "incident",
    duration: Duration | None = "75s",
    baseline: Duration = "10s",
) -> Drill:
    """Prepare a fault for a provisioned emulated cluster. Nothing happens until the drill is run.

    Parameters
    ----------
    machine
        A machine name, or a role (``"control-plane"``, the default, or ``"worker"``) for its first machine.
    fault
        ``"fail"`` (power loss) or ``"restart"`` of that machine; or ``"partition"`` or ``"degrade"`` of the first
        link between two sites. The widget offers every link.
    folder
        Where the recording is written. Later ones get a numeric suffix; none is overwritten.
    duration, baseline
        The length of the whole recording, and of its part before the fault, such as ``"2m"``.
        With ``duration=None``, the button injects the fault without a recording.

    Raises
    ------
    MeshlabError
        The target is not an embedded cluster, or an argument is invalid.
    """
    if target is None or target.real:
        raise MeshlabError("a drill runs only on the embedded cluster: use cluster.emulate().drill()")
    duration_s = 0.0 if duration is None else parse_duration("duration", duration)
    baseline_s = parse_duration("baseline", baseline)
    if duration is not None and baseline_s >= duration_s:
        message = f"must be shorter than duration ({duration_s:g} s), got {baseline_s:g} s"
        raise InputError.single("baseline", message)
    machine_name = _resolve_machine(topology, machine or "control-plane")
    panel = Drill(
        topology,
        target,
        Path(folder).expanduser().absolute(),
        machine_name,
        seconds=duration_s,
        baseline_s=baseline_s,
    )
    # Reversed, so that the first of each kind wins.
    faults = {str(option.body["fault"]): option for option in reversed(panel.fault_options)}
    if fault not in faults:
        raise UnknownComponent(fault, sorted(faults), "fault")
    panel.fault = faults[fault]
    return panel


def _resolve_machine(topology: Topology, name_or_role: str) -> str:
    choices: dict[str, str] = {machine.role: machine.name for machine in reversed(topology.machines)}
    choices |= {machine.name: machine.name for machine in topology.machines}
    if name_or_role not in choices:
        raise UnknownComponent(name_or_role, choices, "machine or role")
    return choices[name_or_role]
